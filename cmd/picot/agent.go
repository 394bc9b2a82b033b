// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"picot.dev/picot/agent"
	"picot.dev/picot/agent/kernel/cpus"
	"picot.dev/picot/agent/lifecycle/supervise"
	"picot.dev/picot/agent/settings"
	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/goruntime"
)

func agentCommand() *cobra.Command {
	s := settings.Default()
	cmd := &cobra.Command{
		Use:   "agent",
		Short: "Run the agent of this node until SIGTERM",
		Long: `Run the agent of this node in the current network namespace, until SIGTERM or SIGINT.
It reads its flags and --config only at its start.
SIGHUP makes it resync with the kernel. It ignores SIGUSR1, SIGUSR2 and SIGPIPE.
SIGQUIT prints all stacks and ends it.

With --in-cluster an agent that a newer one replaced waits for its pod to be deleted:
if it ended, the kubelet would start the old version again, which would take the
node back. If the new agent dies meanwhile, the old one starts in its place. An agent
that crashes or hangs is started again in its container, without the kubelet's growing
pauses; a container whose agent crashes at every start ends.

After it ends, the workload ports stay closed to the node and drop all frames
until an agent runs again. "picot cleanup" removes everything.`,
		Args: refuseAgentArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			err := s.Load(cmd.Flags())
			switch printOnly, _ := cmd.Flags().GetBool("print-config"); {
			case printOnly && err == nil:
				return s.Print(cmd.OutOrStdout())
			case printOnly:
				return err
			// In a cluster, the first process only supervises a child process. The child runs the agent, and
			// reports any invalid settings.
			case s.InCluster && !supervise.IsChild():
				return supervise.Run(cmd.Context(), s.Log)
			}
			if err != nil {
				return err
			}
			return runAgent(cmd.Context(), s)
		},
	}
	cmd.Flags().AddFlagSet(settings.Flags(s))
	cli.SkipValueChecks(cmd.Flags())
	cmd.SetUsageFunc(agentUsage)
	return cmd
}

// runAgent runs the agent. In a pod, the process stays alive without forwarding frames in two cases. One is
// that a newer agent has replaced it. The other is that it replaced an older agent, but then failed in the
// trial period that follows an upgrade.
func runAgent(ctx context.Context, s *settings.Settings) error {
	s.InSync = goruntime.ReduceMemory
	if copies, ok := supervise.SocketCopies(); ok {
		s.HoldSockets = copies.Hold
		s.ReleaseSockets = copies.Release
	}
	supervise.RestoreName()
	s.Pulse = supervise.Pulse()
	s.LastFailure = supervise.LastFailure()
	wasIdle, wasReady := supervise.WasIdle()
	s.Standby = wasIdle
	signals := catchSignals()
	placement := s.PlaceWorkers()
	if err := cpus.Reserve(placement.Workers, placement.CPUs); err != nil {
		return err
	}
	a, err := agent.New(s.Config)
	if err != nil {
		return err
	}
	cpus.AddProcs(a.ExtraWorkers())
	go handleSignals(a, signals, s.Log)
	switch err := a.Run(ctx); {
	case errors.Is(err, agent.ErrTrialFailed):
		return supervise.StandBack(ctx, s.Log, s.RunDir)
	case wasIdle && errors.Is(err, agent.ErrRefused):
		s.Log.Info("another agent has started meanwhile", "result", err)
		return supervise.Idle(ctx, s.Log, s.RunDir, wasReady)
	case err != nil || !s.InCluster || !a.Replaced():
		return err
	}
	return supervise.Idle(ctx, s.Log, s.RunDir, a.WasReady())
}

// catchSignals keeps SIGHUP, SIGUSR1, SIGUSR2 and SIGPIPE from killing the agent, and delivers the first
// three on the returned channel. SIGQUIT keeps Go's default: it prints all stacks and exits.
func catchSignals() <-chan os.Signal {
	// Ignore SIGPIPE, which would kill the agent when the program that reads its log exits.
	signal.Ignore(syscall.SIGPIPE)
	caught := make(chan os.Signal, 1)
	signal.Notify(caught, syscall.SIGHUP, syscall.SIGUSR1, syscall.SIGUSR2)
	return caught
}

// handleSignals makes the agent resync on SIGHUP, and logs the other signals. It runs until the process ends.
func handleSignals(a *agent.Agent, signals <-chan os.Signal, log *slog.Logger) {
	for caught := range signals {
		if caught == syscall.SIGHUP {
			a.Resync()
		} else {
			log.Info("signal ignored", "signal", caught.String())
		}
	}
}

// refuseAgentArgs rejects positional arguments. It explains the common mistake of writing "--takeover auto"
// without the equals sign.
func refuseAgentArgs(cmd *cobra.Command, args []string) error {
	switch {
	case len(args) == 0:
		return nil
	case cmd.Flags().Changed("takeover"):
		return fmt.Errorf("unexpected argument %q: write --takeover=auto, --takeover=always or --takeover=never with the =; --takeover alone means always", args[0])
	}
	return fmt.Errorf("unexpected argument %q: picot agent takes only flags, see picot agent --help", args[0])
}
