// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/containernetworking/cni/pkg/skel"
	"github.com/containernetworking/cni/pkg/types"

	"picot.dev/picot/internal/control"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/netconf"
)

// config is the plugin's part of a CNI network configuration.
type config netconf.Config

func (c *config) tap() bool { return c.DeviceType == "tap" }

// invalid converts err to the CNI error for an invalid network configuration.
func invalid(err error) error { return types.NewError(types.ErrInvalidNetworkConfig, err.Error(), "") }

// retryLater returns the CNI error that asks the container runtime to try again later.
func retryLater(format string, args ...any) error {
	return types.NewError(types.ErrTryAgainLater, fmt.Sprintf(format, args...), "")
}

// call holds the configuration and arguments of one invocation of the plugin.
type call struct {
	config
	*skel.CmdArgs
	pod cniapi.Pod
	id  string
	// asked is set only for ADD.
	asked request
	// runDir is the --run-dir of the agent. It comes from the environment of the runtime, which no tenant can change.
	runDir string
	// planner, if set, answers the request for the plan in place of the agent's socket.
	planner Planner
}

// parse reads the plugin's input. With an error, the call still has all fields that are valid.
func parse(args *skel.CmdArgs) (*call, error) {
	conf, err := netconf.Parse(args.StdinData)
	c := &call{config: config(conf), CmdArgs: args}
	env := parseArgs(args.Args)
	c.pod = cniapi.Pod{Namespace: env["K8S_POD_NAMESPACE"], Name: env["K8S_POD_NAME"], UID: env["K8S_POD_UID"]}
	c.id = cniapi.ID(c.Name, args.ContainerID, args.IfName)
	c.DeviceID = cmp.Or(c.RuntimeConfig.DeviceID, c.DeviceID)
	c.runDir = cmp.Or(os.Getenv("PICOT_RUN_DIR"), control.DefaultRunDir)
	if err := cmp.Or(netconf.Check(args.StdinData), err); err != nil {
		return c, undecodable(err)
	}
	return c, nil
}

// undecodable converts err to the CNI error for input that cannot be decoded.
func undecodable(err error) *types.Error {
	return types.NewError(types.ErrDecodingFailure, "decode the network configuration: "+err.Error(), "")
}

// validate returns an error if the configuration's device fields contradict each other.
func (c *call) validate() error {
	switch {
	case c.DeviceType != "" && c.DeviceType != "veth" && !c.tap():
		return fmt.Errorf(`invalid deviceType %q: want "veth" or "tap"`, c.DeviceType)
	case c.MultiQueue && !c.tap():
		return errors.New(`multiQueue is for tap devices: add "deviceType": "tap"`)
	case c.Device != "" && c.DeviceID != "", c.existing() && c.DeviceType != "":
		return errors.New("deviceType, device and deviceID exclude each other: keep one")
	case c.existing() && len(c.asked.Trunk) > 0:
		return errors.New("a trunk needs a veth or tap that picot creates: remove trunk, or device and deviceID")
	case c.DeviceID != "" && c.RawPrevResult == nil:
		return errors.New("picot does not move the virtual function of deviceID into the pod: put the plugin host-device or sriov before it")
	}
	return nil
}

const (
	// agentTimeout is how long the plugin waits for an agent to accept a connection. It is long enough to
	// cover the moment during an upgrade in which no agent listens on the socket.
	agentTimeout = 800 * time.Millisecond
	retryEvery   = 50 * time.Millisecond
	// answerTimeout is how long the plugin waits for the agent's response. It is longer than the agent's own
	// timeouts for attaching a pod, and shorter than the container runtimes' timeout for the plugin.
	answerTimeout = 110 * time.Second
)

// available returns an error if the agent cannot attach pods now.
func (c *call) available() error {
	return askUntilConnected(func(ctx context.Context) error { return c.ask(ctx, cniapi.PathStatus, &cniapi.Request{}, nil) })
}

// askUntilConnected repeats a request while no agent listens. It stops retrying after agentTimeout.
// It returns nil or a CNI error.
func askUntilConnected(ask func(context.Context) error) error {
	for began := time.Now(); ; time.Sleep(retryEvery) {
		ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
		err := ask(ctx)
		cancel()
		if !errors.Is(err, control.ErrNoAgent) || time.Since(began) >= agentTimeout {
			return asCNI(err)
		}
	}
}

// ask sends a request to the agent, and decodes the response into out unless out is nil.
func (c *call) ask(ctx context.Context, path string, r *cniapi.Request, out any) error {
	if r.ID == "" {
		r.ID = c.id
	}
	r.Pod = c.pod
	body, err := control.Send(ctx, c.runDir, path, r, answerTimeout)
	if err != nil {
		var refusal types.Error
		if json.Unmarshal(body, &refusal) == nil && refusal.Code != 0 {
			return &refusal
		}
		return err
	}
	if out == nil {
		return nil
	}
	if err := json.Unmarshal(body, out); err != nil {
		return fmt.Errorf("decode the agent's answer: %w", err)
	}
	return nil
}

// asCNI returns a CNI error unchanged, and converts any other error to the CNI error "try again later".
func asCNI(err error) error {
	var e *types.Error
	if err == nil || errors.As(err, &e) {
		return err
	}
	return types.NewError(types.ErrTryAgainLater, requestFailure(err), "")
}

// requestFailure describes a failed request to the owner of a pod, who cannot use a remedy for picot's commands.
func requestFailure(err error) string {
	if errors.Is(err, control.ErrNoAgent) {
		return "no agent answers on this node: check the node with kubectl picot status"
	}
	return "ask the agent of this node: " + err.Error()
}
