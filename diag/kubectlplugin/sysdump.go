// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/yaml"

	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/controller/names"
	"picot.dev/picot/k8s/controller/nat"
)

// These constants limit the size of a sysdump. Bytes are counted before compression.
const (
	maxFile    = 10 << 20
	maxDump    = 1 << 30
	maxLines   = 20_000 // the maximum number of lines that a sysdump takes from the end of each log
	maxObjects = 2000   // the maximum number of objects of each kind in a sysdump
)

// nodeFiles maps each per-node file of a sysdump to the picot command that produces it.
var nodeFiles = map[string][]string{
	"version.json":  {"version", "-o", "json"},
	"status.json":   {"show", "status", "-o", "json"},
	"fdb.json":      {"show", "fdb", "-o", "json"},
	"policies.json": {"show", "policies", "-o", "json"},
	"groups.json":   {"show", "groups", "-o", "json"},
	"routes.json":   {"show", "routes", "-o", "json"},
	"neigh.json":    {"show", "neigh", "-o", "json"},
	"moves.json":    {"show", "moves", "-o", "json"},
	"doctor.txt":    {"doctor"},
}

func sysdumpCommand(o *options) *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use:   "sysdump",
		Short: "Collect what is needed to find a fault: state, logs and objects of all nodes",
		Long: `Write a tar.gz with picot's objects, the controllers' logs, and of each node the state of its agent, picot
doctor and the log. It has no Secrets and no captured frames, but names and addresses of workloads. What
could not be read is in errors.txt, as is what was cut: a file has at most 10 MiB, and all 1 GiB.
errors.txt also names each node on which picot doctor found problems.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := connectAny(cmd.Context(), o)
			if err != nil {
				return err
			}
			if file == "" {
				file = "picot-sysdump-" + time.Now().UTC().Format("20060102-150405") + ".tar.gz"
			}
			out, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
			if err != nil {
				return err
			}
			if err := errors.Join(c.dump(cmd.Context(), out, strings.TrimSuffix(path.Base(file), ".tar.gz")), out.Close()); err != nil {
				return errors.Join(err, os.Remove(file))
			}
			fmt.Fprintln(cmd.OutOrStdout(), "wrote", file)
			return nil
		},
	}
	cmd.Flags().StringVarP(&file, "file", "f", "", "`file` to write (default: picot-sysdump-TIME.tar.gz)")
	return cmd
}

// archive writes a sysdump's tar file and collects the errors for errors.txt.
type archive struct {
	dir    string
	tar    *tar.Writer
	now    time.Time
	size   int
	errors strings.Builder
}

// longArgument matches the arguments in a Go stack trace that are too long to be lengths or typical pointers.
// An agent prints stack traces when it crashes, and such an argument may be a part of a key.
var longArgument = regexp.MustCompile(`0x[0-9a-f]{13,}`)

func (a *archive) add(name string, body []byte, err error) error {
	if err != nil {
		fmt.Fprintf(&a.errors, "%s: %v\n", name, err)
	}
	if path.Ext(name) == ".log" {
		body = longArgument.ReplaceAll(body, []byte("(hidden)"))
	}
	if room := min(maxFile, maxDump-a.size); len(body) > room {
		fmt.Fprintf(&a.errors, "%s: only the last %d of %d bytes\n", name, room, len(body))
		body = body[len(body)-room:]
	}
	a.size += len(body)
	return a.write(name, body)
}

func (a *archive) write(name string, body []byte) error {
	if len(body) == 0 {
		return nil
	}
	if err := a.tar.WriteHeader(&tar.Header{Name: path.Join(a.dir, name), Mode: 0o600, Size: int64(len(body)), ModTime: a.now}); err != nil {
		return err
	}
	_, err := a.tar.Write(body)
	return err
}

func (c *cluster) dump(ctx context.Context, out io.Writer, dir string) error {
	zip := gzip.NewWriter(out)
	a := &archive{dir: dir, tar: tar.NewWriter(zip), now: time.Now()}
	for name, list := range map[string]runtime.Object{
		v1alpha1.ResourceNetworks: &v1alpha1.NetworkList{}, v1alpha1.ResourceNetworkEndpoints: &v1alpha1.NetworkEndpointList{},
		v1alpha1.ResourceFDBEntries: &v1alpha1.FDBEntryList{}, v1alpha1.ResourceNeighbors: &v1alpha1.NeighborList{},
		v1alpha1.ResourceSRv6Nodes: &v1alpha1.SRv6NodeList{},
	} {
		err := c.api.List(ctx, client.Resource{Name: name}, metav1.ListOptions{Limit: maxObjects}, list)
		var body []byte
		if err == nil {
			body, err = yaml.Marshal(list)
		}
		if l, ok := list.(metav1.ListInterface); ok && l.GetContinue() != "" {
			err = errors.Join(err, fmt.Errorf("only the first %d objects", maxObjects))
		}
		if err := a.add(path.Join("objects", name+".yaml"), body, err); err != nil {
			return err
		}
	}
	for _, deployment := range []string{controllerName, names.Name, nat.Name} {
		if err := c.dumpController(ctx, a, deployment); err != nil {
			return err
		}
	}
	if err := c.dumpNodes(ctx, a, nodeFiles); err != nil {
		return err
	}
	gatewayFiles := map[string][]string{"gateway.json": {"show", "gateway", "-o", "json"}}
	if err := c.inGateways().dumpNodes(ctx, a, gatewayFiles); err != nil {
		return err
	}
	if err := a.write("errors.txt", []byte(a.errors.String())); err != nil {
		return err
	}
	return errors.Join(a.tar.Close(), zip.Close())
}

// dumpNodes adds the log of each node, and the outputs of the commands in files.
func (c *cluster) dumpNodes(ctx context.Context, a *archive, files map[string][]string) error {
	some := *c
	for some.agents = range slices.Chunk(c.agents, maxParallel) { // query the nodes in batches to limit memory use
		if err := some.dumpBatch(ctx, a, files); err != nil {
			return err
		}
	}
	return nil
}

func (c *cluster) dumpBatch(ctx context.Context, a *archive, files map[string][]string) error {
	for name, args := range files {
		for _, x := range c.everywhere(ctx, args...) {
			if err := a.add(path.Join("nodes", x.node, name), x.out, x.err); err != nil {
				return err
			}
		}
	}
	for _, x := range c.agents {
		if err := c.dumpLog(ctx, a, path.Join("nodes", x.node), x.namespace, x.pod, c.program()); err != nil {
			return err
		}
	}
	return nil
}

// dumpController adds the logs of the replicas of the controller, or of an optional one.
func (c *cluster) dumpController(ctx context.Context, a *archive, deployment string) error {
	container := strings.TrimPrefix(deployment, "picot-")
	pods, err := c.replicasOf(ctx, deployment)
	if err != nil {
		return a.add(container, nil, err)
	}
	for _, p := range pods {
		if err := c.dumpLog(ctx, a, path.Join(container, p.Name), p.Namespace, p.Name, container); err != nil {
			return err
		}
	}
	return nil
}

// dumpLog adds the log of a container to the directory dir, and the log of its previous run.
func (c *cluster) dumpLog(ctx context.Context, a *archive, dir, namespace, pod, container string) error {
	for name, previous := range map[string]bool{container + ".log": false, container + "-previous.log": true} {
		log, err := c.core.PodLog(ctx, namespace, pod, &corev1.PodLogOptions{Container: container, Previous: previous, TailLines: new(int64(maxLines))})
		if previous && err != nil {
			continue // a container that never restarted has no previous log
		}
		if err := a.add(path.Join(dir, name), log, err); err != nil {
			return err
		}
	}
	return nil
}
