image:
  repository: picot.dev/picot
  tag: dev
# The devices that lead to the other nodes, separated by commas: the same names on all nodes.
uplink: eth0
# Each node gets a /64 of it as its locator (docs/underlay.md): an IPv6 prefix that nothing else uses.
locatorPool: fd70:6963:6f74::/48
# With Multus NetworkAttachmentDefinitions run the CNI plugin. Without it the plugin is chained behind the cluster's own.
multus: false
# What the agent of each node requests, and during an upgrade twice.
cpu: 500m
memory: 450Mi
# Further settings, by the names of the agent's flags (docs/operations.md).
settings:
  log-level: info
