// SPDX-License-Identifier: Apache-2.0

package apiserver

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"time"
)

const startTimeout, stopTimeout = 5 * time.Minute, 30 * time.Second

// process is a running program of a Server.
type process struct {
	*os.Process
	program string
	log     string // the path of the file with the program's output
	exited  chan struct{}
}

// launch starts a program that runs until the Server stops or this process exits.
func (s *Server) launch(program string, args ...string) (*process, error) {
	log, err := os.OpenFile(filepath.Join(s.config.Dir, filepath.Base(program)+".log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	cmd := exec.Command(program, args...)
	if s.config.Nice != 0 {
		cmd = exec.Command("nice", append([]string{"-n", fmt.Sprint(s.config.Nice)}, cmd.Args...)...)
	}
	cmd.Stdout = log
	cmd.Stderr = log
	// kube-apiserver's watch cache relies on these notifications. An older etcd ignores the variable, but would refuse a flag.
	cmd.Env = append(os.Environ(), "ETCD_WATCH_PROGRESS_NOTIFY_INTERVAL=5s")
	cmd.Env = append(cmd.Env, s.config.Env...)
	cmd.SysProcAttr = endWithParent()
	started, exited := make(chan error), make(chan struct{})
	go func() {
		// The kernel sends Pdeathsig as soon as the thread that started the process exits, so keep that thread.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		started <- cmd.Start()
		_ = cmd.Wait()
		close(exited)
	}()
	if err := <-started; err != nil {
		return nil, err
	}
	p := &process{Process: cmd.Process, program: program, log: log.Name(), exited: exited}
	s.processes = append(s.processes, p)
	return p, nil
}

// lastOutput returns the end of the program's log.
func (p *process) lastOutput() []byte {
	text, _ := os.ReadFile(p.log)
	return text[max(0, len(text)-2000):]
}

// await waits until each URL answers with the status OK. It fails if the program exits first.
func (p *process) await(client *http.Client, urls ...string) error {
	deadline := time.After(startTimeout)
	for _, url := range urls {
		for err := get(client, url); err != nil; err = get(client, url) {
			select {
			case <-p.exited:
				return fmt.Errorf("%s exited before it was ready:\n%s", p.program, p.lastOutput())
			case <-deadline:
				return fmt.Errorf("%s was not ready after %v: %w\n%s", p.program, startTimeout, err, p.lastOutput())
			case <-time.After(100 * time.Millisecond):
			}
		}
	}
	return nil
}

func get(client *http.Client, url string) error {
	response, err := client.Get(url)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("get %s: %s", url, response.Status)
	}
	return nil
}

// end sends a signal and waits until the program has exited. It kills a program that takes too long.
func (p *process) end(sig syscall.Signal) {
	_ = p.Signal(sig)
	select {
	case <-p.exited:
	case <-time.After(stopTimeout):
		_ = p.Kill()
		<-p.exited
	}
}
