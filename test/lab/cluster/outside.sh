#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
# The first process of the machine "outside", which stands for a server on the internet. It runs no program of its own.
#
#   outside.sh DIR
set -euo pipefail

read -r pid _ </proc/self/stat # as processes of other machines see it
mount -t proc proc /proc
hostname outside
ip link set lo up
echo "$pid" >"$1/pid"
exec sleep infinity
