# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# For the scripts that run an API server (test/lab/apiserver).

# find_prebuilt NAME VARIABLE prints the path of a program: from envtest's variables, or else from the PATH.
# It prints nothing if there is none, and fails if a variable is wrong.
find_prebuilt() {
	local variable=$2 path=${!2:-}
	if [ -z "$path" ] && [ -n "${KUBEBUILDER_ASSETS:-}" ]; then
		variable=KUBEBUILDER_ASSETS
		path=$KUBEBUILDER_ASSETS/$1
	fi
	[ -n "$path" ] || path=$(command -v "$1") || return 0
	if [ ! -f "$path" ] || [ ! -x "$path" ]; then
		echo "find the prebuilt $1: $path is not a program: correct or unset $variable" >&2
		return 1
	fi
	realpath -s "$path"
}

# choose_apiserver sets $apiserver to a build of test/lab/apiserver/run, and exports the paths of the two programs
# that it runs. It builds them if this machine has no kube-apiserver.
# shellcheck disable=SC2034 # the scripts use it
choose_apiserver() {
	local scripts=${BASH_SOURCE[0]%/*}
	TEST_ASSET_KUBE_APISERVER=$(find_prebuilt kube-apiserver TEST_ASSET_KUBE_APISERVER)
	TEST_ASSET_ETCD=$(find_prebuilt etcd TEST_ASSET_ETCD)
	if [ -z "$TEST_ASSET_KUBE_APISERVER" ]; then
		TEST_ASSET_KUBE_APISERVER=$("$scripts/build-apiserver")
		TEST_ASSET_ETCD=$("$scripts/build-apiserver" etcd)
	elif [ -z "$TEST_ASSET_ETCD" ]; then
		"$scripts/install-deps" etcd >&2
		TEST_ASSET_ETCD=$(command -v etcd)
	fi
	export TEST_ASSET_KUBE_APISERVER TEST_ASSET_ETCD
	echo "Using $TEST_ASSET_KUBE_APISERVER and $TEST_ASSET_ETCD." >&2
	apiserver=$(realpath "$scripts/..")/bin/test/apiserver
	(cd "$scripts/.." && scripts/go-build -buildvcs=false -o "$apiserver" ./test/lab/apiserver/run)
}
