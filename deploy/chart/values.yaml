image:
  repository: picot.dev/picot
  tag: dev
  # If this is empty, Kubernetes chooses the policy.
  pullPolicy: ""
# These Secrets must be in the namespace picot-system, for example [{name: registry}].
imagePullSecrets: []

# Pods can use picot's networks only on nodes that run an agent.
nodeSelector: {}
tolerations:
- operator: Exists
# The resources of the agent's container. During an upgrade a node runs two agents. A CPU limit makes the agent lose
# frames.
resources:
  requests: {cpu: 500m, memory: 450Mi}

controller:
  replicas: 2
  # These two are added to the defaults. Root on a replica's node can read the controller's token (docs/security.md).
  nodeSelector: {}
  tolerations: []
  resources:
    requests: {cpu: 20m, memory: 64Mi}

# A second DaemonSet for the nodes that have the label picot.dev/dedicated-cores. Its agents have exclusive CPUs and
# huge pages, and poll (docs/operations.md).
dedicated:
  enabled: false
  # These are both the requests and the limits of the agent's container. Four CPUs give three workers. The huge pages
  # suffice for 256 ports and one uplink.
  resources: {cpu: 4, memory: 2Gi, hugepages-2Mi: 640Mi}

cni:
  # The directories in which the container runtime looks for CNI plugins and for their configuration. docs/install.md
  # lists those of some distributions.
  binDir: /opt/cni/bin
  confDir: /etc/cni/net.d
  # Set this to true if Multus runs picot's plugin. Otherwise picot chains it behind the cluster's own plugin.
  multus: false

metrics:
  # The agents serve Prometheus metrics on port 9415 of each node, and the controller on port 9417.
  enabled: false
  # These two add objects for the Prometheus Operator. The PodMonitor also enables the metrics.
  podMonitor: false
  alerts: false
  # The labels by which your Prometheus selects those objects, for example {release: prometheus}.
  labels: {}

# The settings of the agents and the controller, by the names of their flags (docs/cli.md). No setting is required.
settings:
  log-level: info
