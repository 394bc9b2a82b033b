# What differs between clusters.
apiVersion: v1
kind: ConfigMap
metadata:
  name: picot
  namespace: picot-system
data:
  # The devices that lead to the other nodes, separated by commas: the same names on all nodes.
  uplink: eth0
  # Each node gets a /64 of it as its locator (docs/underlay.md): an IPv6 prefix that nothing else uses.
  locatorPool: fd70:6963:6f74::/48
  # Further settings, by the names of the agent's flags (docs/operations.md).
  agent.yaml: |
    log-level: info
