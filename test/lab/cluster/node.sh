#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
# The first process of a node: containerd, kubelet and kube-proxy. The node shares this machine's files, but has its
# own layer for writes on /etc, /opt and /var.
#
#   node.sh DIR KUBE CLUSTER NUMBER LIKE
set -euo pipefail
dir=$1 kube=$2 cluster=$3 number=$4 like=$5
node=$(basename "$dir")

read -r pid _ </proc/self/stat # as processes outside see it
mount -t proc proc /proc
hostname "$node"
ip link set lo up
# kubeadm requires forwarding. The other values are those of systemd's 50-default.conf.
sysctl -qw net.ipv4.ip_forward=1 net.ipv4.conf.default.{rp_filter=2,accept_source_route=0,promote_secondaries=1}

for part in etc opt var; do
	mkdir -p "$dir/$part" "$dir/$part.work"
	mount -t overlay overlay -o "lowerdir=/$part,upperdir=$dir/$part,workdir=$dir/$part.work" "/$part"
done
# A new node must not inherit the keys of an agent that has run on this machine. This changes only the node's layer.
[ -d "$dir/kubelet" ] || rm -rf /var/lib/picot
mount -t tmpfs tmpfs /run
cni_bin=/opt/cni/bin cni_conf=/etc/cni/net.d kubelet_flags=()
if [ "$like" = k3s ]; then
	cni_bin=/var/lib/rancher/k3s/data/cni cni_conf=/var/lib/rancher/k3s/agent/etc/cni/net.d
	rm -rf /etc/cni /opt/cni
	version=$("$kube/kubelet" --version | cut -d' ' -f2)
	kubelet_flags=("--version=${version%%+*}+k3s1")
fi
# systemd mounts a bpffs, but not in a container, such as a node of kind or k3d.
case $like-$node in
kind-*) mount -o remount,bind,ro /sys ;;
k3s-node1) ;;
*) mount -t bpf bpf /sys/fs/bpf ;;
esac
mkdir -p /var/lib/containerd "$dir/containerd" /var/lib/kubelet "$dir/kubelet" $cni_conf /etc/containerd $cni_bin /run/netns
mount --bind "$dir/containerd" /var/lib/containerd # containerd's overlayfs cannot lie on another overlayfs
mount --bind "$dir/kubelet" /var/lib/kubelet       # the kubelet measures the disk that holds this directory
ln -sf /usr/lib/cni/* $cni_bin/
# The node cannot reach this machine's name servers. The control machine refuses each query at once.
rm -f /etc/resolv.conf
echo "nameserver 10.96.0.1" >/etc/resolv.conf

# A kubelet would set these sysctls for the whole machine. It gets files that already have the values.
tunable() {
	echo "$2" >"$dir/tunable.$(basename "$1")"
	mount --bind "$dir/tunable.$(basename "$1")" "$1"
}
tunable /proc/sys/vm/overcommit_memory 1
tunable /proc/sys/vm/panic_on_oom 0
tunable /proc/sys/kernel/panic 10
tunable /proc/sys/kernel/panic_on_oops 1
tunable /proc/sys/kernel/keys/root_maxkeys 1000000
tunable /proc/sys/kernel/keys/root_maxbytes 25000000
mount --make-rshared /
[ "$like" != k3s ] || mount --make-rprivate /sys # as on Alpine, and in k3d without K3D_FIX_MOUNTS

cgroup=picot-$cluster-$node
if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
	# systemd passes on only the controllers that its units use. The kubelet exits unless its cgroup has each of these
	# that the kernel has. They limit nothing by themselves, and runc enables them in the same way for any container.
	for controller in cpu cpuset memory hugetlb pids; do
		! grep -qw $controller /sys/fs/cgroup/cgroup.controllers || echo +$controller >/sys/fs/cgroup/cgroup.subtree_control
	done
	mkdir -p "/sys/fs/cgroup/$cgroup"
else
	for hierarchy in /sys/fs/cgroup/*/; do
		mkdir -p "$hierarchy$cgroup"
	done
	echo 8192 >/sys/fs/cgroup/cpu/$cgroup/cpu.shares # all pods together would get as much time as one process elsewhere
	for file in cpuset.cpus cpuset.mems; do
		[ ! -e "/sys/fs/cgroup/cpuset/$file" ] || cat "/sys/fs/cgroup/cpuset/$file" >"/sys/fs/cgroup/cpuset/$cgroup/$file"
	done
fi
# The pods get at most 7 CPUs, so that an agent with the default settings has one worker on any machine.
cpus=$(sed -n 's/^Cpus_allowed_list:\s*//p' /proc/self/status | tr , '\n' |
	while IFS=- read -r first last; do seq "$first" "${last:-$first}"; done | sed -n 1,7p | paste -sd,)
for file in /sys/fs/cgroup/{,cpuset/}"$cgroup/cpuset.cpus"; do
	[ ! -e "$file" ] || echo "$cpus" >"$file"
done

# Lowering an OOM score needs CAP_SYS_RESOURCE, which root lacks in some sandboxes. No pod would start there.
restrict_oom_score=false
(echo -999 >/proc/self/oom_score_adj) 2>/dev/null || restrict_oom_score=true

cat >/etc/containerd/config.toml <<TOML
version = 3
state = "${CONTAINERD_ADDRESS%/*}"
[grpc]
  address = "$CONTAINERD_ADDRESS"
[plugins."io.containerd.cri.v1.images".pinned_images]
  sandbox = "localhost/pause:1"
[plugins."io.containerd.cri.v1.runtime"]
  restrict_oom_score_adj = $restrict_oom_score
  [plugins."io.containerd.cri.v1.runtime".cni]
    bin_dirs = ["$cni_bin"]
    conf_dir = "$cni_conf"
TOML
cat >/var/lib/kubelet/config.yaml <<YAML
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
failCgroupV1: false
cgroupDriver: cgroupfs
cgroupRoot: /$cgroup
containerRuntimeEndpoint: unix://$CONTAINERD_ADDRESS
failSwapOn: false
protectKernelDefaults: true
authentication: {anonymous: {enabled: false}, webhook: {enabled: true}, x509: {clientCAFile: $dir/../control/data/ca.crt}}
authorization: {mode: Webhook}
clusterDNS: [10.96.0.10]
clusterDomain: cluster.local
imageMinimumGCAge: 24h
evictionHard: {}
YAML

echo "$pid" >"$dir/pid"
until [ -s "$dir/addresses" ]; do sleep 0.1; done # "cluster" writes this file when it has connected the node

# Pods get IPv6 addresses if the node has addresses of both families.
ranges="[{\"subnet\": \"10.244.$number.0/24\"}]" routes='{"dst": "0.0.0.0/0"}'
if grep -q , "$dir/addresses"; then
	ranges+=", [{\"subnet\": \"fd00:244:$number::/64\"}]" routes+=', {"dst": "::/0"}'
fi
if [ "$like" = dpu ]; then
	rm -rf /etc/cni /opt/cni
elif [ "$like" = kind ]; then
	# kindnet uses these plugins, and this version.
	cat >$cni_conf/10-kindnet.conflist <<-JSON
		{"cniVersion": "0.3.1", "name": "kindnet", "plugins": [{
		  "type": "ptp", "ipMasq": false, "mtu": 1500,
		  "ipam": {"type": "host-local", "dataDir": "/run/cni-ipam-state", "ranges": [$ranges], "routes": [$routes]}
		}, {
		  "type": "portmap", "capabilities": {"portMappings": true}
		}]}
	JSON
else
	# A new network namespace inherits rp_filter from the machine's first one. On a real node that is the node's, so the
	# plugin "tuning" gives the pods the node's value.
	cat >$cni_conf/10-primary.conflist <<-JSON
		{"cniVersion": "1.0.0", "name": "primary", "plugins": [{
		  "type": "bridge", "bridge": "cni0", "isGateway": true,
		  "ipam": {"type": "host-local", "ranges": [$ranges], "routes": [$routes]}
		}, {
		  "type": "tuning", "sysctl": {"net.ipv4.conf.default.rp_filter": "2", "net.ipv4.conf.eth0.rp_filter": "2"}
		}]}
	JSON
fi

# keep NAME: runs the function NAME, and again whenever it ends, as systemd does on a real node.
keep() {
	while true; do
		"$1" >>"$dir/$1.log" 2>&1 &
		echo $! >"$dir/$1.pid" # in this machine's PID namespace
		wait $! || true
		sleep 1
	done
}
containerd() { exec containerd; }
kubelet() {
	exec -a kubelet "$kube/kubelet" --kubeconfig="$dir/../control/$node.kubeconfig" --config=/var/lib/kubelet/config.yaml \
		--node-ip="$(cat "$dir/addresses")" "${kubelet_flags[@]}"
}
# The size of the connection table is the whole machine's, so it stays.
kube-proxy() {
	exec -a kube-proxy "$kube/kube-proxy" --kubeconfig="$dir/../control/kube-proxy.kubeconfig" --proxy-mode=iptables --conntrack-max-per-core=0
}

keep containerd &
until ctr version >/dev/null 2>&1; do sleep 0.2; done
ctr -n k8s.io images import --local "$dir/../pause.tar"
keep kubelet &
keep kube-proxy &
wait
