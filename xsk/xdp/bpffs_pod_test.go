// SPDX-License-Identifier: Apache-2.0

package xdp

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
)

// nodeWithContainers begins a script that runs as process 1 of a node without a bpffs. Its function "container"
// runs this test binary as process 1 of a container, with the volumes of picot's pods and the given capabilities.
const nodeWithContainers = `
	mount -t sysfs -o ro sysfs /sys
	container() {
		env "$2" unshare --mount --pid --fork sh -ec '
			mount -t tmpfs tmpfs $ROOT
			cd $ROOT
			mkdir -p proc sys host/proc host/sys/fs/bpf usr old
			mount --rbind /usr usr
			ln -s usr/bin usr/lib usr/lib64 .
			touch test
			mount --bind $SELF test
			mount --bind /proc host/proc
			mount --bind /sys/fs/bpf host/sys/fs/bpf
			mount -t proc proc proc
			mount -t sysfs -o ro sysfs sys
			pivot_root . old
			exec setpriv --bounding-set=-all,$0 /test' "$1"
	}
	mount_bpffs() { container ${1:-+sys_admin,+sys_chroot,+sys_ptrace} ` + mountEnv + `=1; }
	agent() { container +sys_admin ` + ensureEnv + `=/sys/fs/bpf/picot; }
	node() { echo "node:" $(grep -c " /sys/fs/bpf bpf " /proc/mounts) $(cd /sys/fs/bpf; find . -mindepth 1 -type d -printf "%f\n" | sort); }
`

// A pod pins only in the node's bpffs, which outlives it. No mount of the node in this test is shared.
func TestPodUsesOnlyTheBPFFSOfItsNode(t *testing.T) {
	testkit.RequireRoot(t)
	testkit.RequireTool(t, "unshare")
	testkit.RequireTool(t, "pivot_root")
	self, err := os.Executable()
	testkit.Must(t, err)
	const mounted = "mount-bpffs: <nil>"
	for name, c := range map[string]struct {
		script string
		want   []string
	}{
		"the agent mounts none": {
			"agent; node",
			[]string{ErrNoNodeBPFFS.Error(), "node: 0"},
		},
		"two pods share the one that the first mounts": {
			"mount_bpffs; agent; node; mount_bpffs; node",
			[]string{mounted, "fine", "node: 1 picot", mounted, "node: 1 picot"},
		},
		"pods that start together mount one": {
			"mount_bpffs & mount_bpffs & mount_bpffs; wait; node",
			[]string{mounted, mounted, mounted, "node: 1"},
		},
		"a node that has one keeps it, and needs no rights": {
			"mount -t bpf bpf /sys/fs/bpf; mkdir /sys/fs/bpf/theirs; mount_bpffs -sys_admin; agent; node",
			[]string{mounted, "fine", "node: 1 picot theirs"},
		},
		"the agent refuses if the mount is forbidden": {
			"mount_bpffs +sys_ptrace; agent; node",
			[]string{"mount-bpffs: enter the node's mount namespace: operation not permitted", ErrNoNodeBPFFS.Error(), "node: 0"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			cmd := exec.Command("unshare", "--mount", "--net", "--pid", "--fork", "--mount-proc", "sh", "-ec", nodeWithContainers+c.script)
			cmd.Env = append(os.Environ(), "SELF="+self, "ROOT="+t.TempDir())
			out, err := cmd.CombinedOutput()
			want := strings.Join(c.want, "\n") + "\n"
			if err != nil || string(out) != want {
				t.Errorf("%s: %v, got\n%swant\n%s", c.script, err, out, want)
			}
		})
	}
}
