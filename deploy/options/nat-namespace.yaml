# Use kubectl create, which fails if the namespace exists. Never apply this file (docs/guides/install-without-helm.md#internet-access).
# Generated from deploy/chart by scripts/render-chart. DO NOT EDIT.
---
# Source: picot/templates/options/nat-namespace.yaml
# The routers of the Networks with spec.nat, and nothing else. The agents let its pods join these Networks as routers.
apiVersion: v1
kind: Namespace
metadata:
  name: picot-nat
  labels:
    nat.picot.dev/routers: "true"
    # The routers need NET_ADMIN, which only this Pod Security level allows.
    pod-security.kubernetes.io/enforce: privileged
    pod-security.kubernetes.io/audit: privileged
    pod-security.kubernetes.io/warn: privileged
