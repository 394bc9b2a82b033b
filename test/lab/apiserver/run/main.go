// SPDX-License-Identifier: Apache-2.0

// Command run runs an API server for a script, until SIGTERM or SIGINT. When the server is ready, it writes the kubeconfig
// files and prints "READY URL". scripts/apiserver.sh builds it, and sets the variables that name the two programs.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"picot.dev/picot/test/lab/apiserver"
)

// user is an identity and the path of its kubeconfig.
type user struct {
	name, path string
	groups     []string
}

func main() {
	c := apiserver.Config{APIServer: os.Getenv("TEST_ASSET_KUBE_APISERVER"), Etcd: os.Getenv("TEST_ASSET_ETCD")}
	admin := user{name: "admin", groups: []string{apiserver.Administrators}}
	var users []user
	flag.StringVar(&admin.path, "kubeconfig", "", "write the administrator's kubeconfig to `PATH` (required)")
	flag.StringVar(&c.Dir, "data-dir", "", "`DIR` for data, keys and logs; a second start continues with them (required)")
	flag.BoolVar(&c.Cluster, "cluster", false, "serve a whole cluster, with kubelets and a controller-manager")
	flag.Func("listen", "`IP:PORT` to listen on (default: a free port on the loopback device)", func(v string) (err error) {
		c.Address, err = net.ResolveTCPAddr("tcp", v)
		return err
	})
	flag.Func("user", "`NAME[,GROUP...]=PATH`: write a further kubeconfig; repeatable", func(v string) error {
		who, path, ok := strings.Cut(v, "=")
		if !ok {
			return errors.New("want NAME[,GROUP...]=PATH")
		}
		names := strings.Split(who, ",")
		users = append(users, user{name: names[0], groups: names[1:], path: path})
		return nil
	})
	flag.Parse()
	c.Args = flag.Args()
	if admin.path == "" || c.Dir == "" {
		flag.Usage()
		os.Exit(2)
	}
	// The administrator's file comes last, so that a script can wait for it.
	if err := run(c, append(users, admin)); err != nil {
		fmt.Fprintln(os.Stderr, "run the API server:", err)
		os.Exit(1)
	}
}

func run(c apiserver.Config, users []user) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	s, err := apiserver.New(c)
	if err != nil {
		return err
	}
	defer s.Close()
	if err := s.Start(); err != nil {
		return err
	}
	for _, u := range users {
		if err := s.WriteKubeconfig(u.path, u.name, u.groups...); err != nil {
			return err
		}
	}
	fmt.Println("READY", s.URL())
	select {
	case <-ctx.Done():
		return nil
	case <-s.Exited():
		return fmt.Errorf("kube-apiserver has ended: see its log in %s", c.Dir)
	}
}
