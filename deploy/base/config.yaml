# The settings of the agents and the controller, by the names of their flags (docs/cli.md). No setting is required:
# docs/install.md lists the ones that override what the agents find by themselves.
apiVersion: v1
kind: ConfigMap
metadata:
  name: picot
  namespace: picot-system
data:
  agent.yaml: |
    log-level: info
