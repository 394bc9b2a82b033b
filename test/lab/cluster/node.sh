#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
# The first process of a node: containerd, kubelet and kube-proxy. The node shares this machine's files, but has its
# own layer for writes on /etc, /opt and /var.
#
#   node.sh DIR KUBE CLUSTER NUMBER
set -euo pipefail
dir=$1 kube=$2 cluster=$3 number=$4
node=$(basename "$dir")

read -r pid _ </proc/self/stat # as processes outside see it
mount -t proc proc /proc
hostname "$node"
ip link set lo up

for part in etc opt var; do
	mkdir -p "$dir/$part" "$dir/$part.work"
	mount -t overlay overlay -o "lowerdir=/$part,upperdir=$dir/$part,workdir=$dir/$part.work" "/$part"
done
mount -t tmpfs tmpfs /run
mount -t bpf bpf /sys/fs/bpf
mkdir -p /var/lib/containerd "$dir/containerd" /var/lib/kubelet /etc/cni/net.d /etc/containerd /opt/cni/bin /run/netns
mount --bind "$dir/containerd" /var/lib/containerd # containerd's overlayfs cannot lie on another overlayfs
ln -sf /usr/lib/cni/* /opt/cni/bin/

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

cgroup=picot-$cluster-$node
if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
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

cat >/etc/containerd/config.toml <<TOML
version = 2
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "localhost/pause:1"
  disable_apparmor = true
  restrict_oom_score_adj = true
  [plugins."io.containerd.grpc.v1.cri".cni]
    bin_dir = "/opt/cni/bin"
    conf_dir = "/etc/cni/net.d"
  [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
    runtime_type = "io.containerd.runc.v2"
TOML
cat >/var/lib/kubelet/config.yaml <<YAML
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
failCgroupV1: false
cgroupDriver: cgroupfs
cgroupRoot: /$cgroup
enforceNodeAllocatable: []
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
resolvConf: ""
makeIPTablesUtilChains: false
localStorageCapacityIsolation: false
failSwapOn: false
protectKernelDefaults: true
authentication: {anonymous: {enabled: false}, webhook: {enabled: true}, x509: {clientCAFile: $dir/../control/data/ca.crt}}
authorization: {mode: Webhook}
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
cat >/etc/cni/net.d/10-primary.conflist <<JSON
{"cniVersion": "1.0.0", "name": "primary", "plugins": [{
  "type": "bridge", "bridge": "cni0", "isGateway": true,
  "ipam": {"type": "host-local", "ranges": [$ranges], "routes": [$routes]}
}]}
JSON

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
		--node-ip="$(cat "$dir/addresses")"
}
# The size of the connection table is the whole machine's, so it stays.
kube-proxy() {
	exec -a kube-proxy "$kube/kube-proxy" --kubeconfig="$dir/../control/admin.kubeconfig" --proxy-mode=iptables --conntrack-max-per-core=0
}

keep containerd &
until ctr version >/dev/null 2>&1; do sleep 0.2; done
ctr -n k8s.io images import "$dir/../pause.tar"
keep kubelet &
keep kube-proxy &
wait
