// SPDX-License-Identifier: Apache-2.0

package xdp

// The clang command below needs asm/types.h, which clang does not find by itself when it compiles for BPF.
// The -I options name Debian's directories of that header for two architectures; clang ignores a directory
// that does not exist. bpf2go removes the debug information and this directory's path from the compiled
// object.
//
// The BPF objects are committed, so that "go build" and "make generate" do not need clang. "make generate-bpf" builds
// them with Debian 12's clang-14, and "make check-generated" compares them with the C source. Only little-endian
// objects exist.

//go:generate go run github.com/cilium/ebpf/cmd/bpf2go -target bpfel -strip llvm-strip-14 -cc clang-14 picot bpf/picot.c -- -O2 -Wall -Werror -mcpu=v3 -I/usr/include/x86_64-linux-gnu -I/usr/include/aarch64-linux-gnu
//go:generate go run github.com/cilium/ebpf/cmd/bpf2go -target bpfel -strip llvm-strip-14 -cc clang-14 fanout bpf/fanout.c -- -O2 -Wall -Werror -mcpu=v3 -I/usr/include/x86_64-linux-gnu -I/usr/include/aarch64-linux-gnu
//go:generate go run github.com/cilium/ebpf/cmd/bpf2go -target bpfel -strip llvm-strip-14 -cc clang-14 relay bpf/relay.c -- -O2 -Wall -Werror -mcpu=v3 -I/usr/include/x86_64-linux-gnu -I/usr/include/aarch64-linux-gnu
