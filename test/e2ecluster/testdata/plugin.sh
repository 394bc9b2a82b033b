#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# Replaces the CNI plugin, so that a test can hold an ADD before and after it.
hold() { [ "$CNI_COMMAND" != ADD ] || /bin/busybox wget -Y off -qO /dev/null --post-data "$CNI_ARGS" "http://172.30.0.1:8099/$1" </dev/null; }
hold before
/opt/cni/bin/picot.real || exit
hold after
