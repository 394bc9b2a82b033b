apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {name: picot, namespace: picot-system}
spec:
  groups:
  - name: picot
    rules:
    - alert: PicotNotReady
      expr: picot_ready == 0
      for: 5m
      labels: {severity: critical}
      annotations:
        summary: The picot agent on {{ $labels.instance }} is not ready.
        description: New pods on the node get no interface in picot's networks. "kubectl picot status" has the reason and the remedy.
    - alert: PicotNodeUnreachable
      # No next hop, or probes of which none is answered.
      expr: >-
        picot_node_next_hops == 0 or sum without (result) (rate(picot_node_probes_total[5m])) > 0
        unless sum without (result) (rate(picot_node_probes_total{result="answered"}[5m])) > 0
      for: 5m
      labels: {severity: critical}
      annotations:
        summary: "{{ $labels.instance }} does not reach {{ $labels.node }}."
        description: Frames to that node are lost. "kubectl picot show nodes" has the reason; docs/underlay.md describes the routes that picot needs.
    - alert: PicotUnderlayLosesPackets
      expr: >-
        sum without (result) (rate(picot_node_probes_total{result="lost"}[30m]))
        / sum without (result) (rate(picot_node_probes_total[30m])) > 0.05 < 1
      for: 15m
      labels: {severity: warning}
      annotations:
        summary: "{{ $value | humanizePercentage }} of the probes between {{ $labels.instance }} and {{ $labels.node }} are lost."
        description: Workloads lose as many packets. Check the links, switches and routers between the two nodes; one of several paths may be down.
    - alert: PicotTransportFlaps
      expr: changes(picot_node_udp[1h]) > 8
      for: 5m
      labels: {severity: warning}
      annotations:
        summary: "{{ $labels.instance }} keeps changing between native SRv6 and UDP for {{ $labels.node }}."
        description: Each failure of native SRv6 loses packets for about three seconds. "kubectl picot show nodes" has the reason. Repair the underlay, or set --transport udp.
    - alert: PicotAPIWatchFails
      expr: picot_api_watch_failures > 0
      for: 5m
      labels: {severity: warning}
      annotations:
        summary: The picot agent on {{ $labels.instance }} gets no changes from the API server.
        description: It keeps forwarding with what it knows. Check the API server, and the agent's rights in deploy/rbac.
    - alert: PicotDropsFrames
      # Broadcast and multicast that end at the port by design are not a fault, nor are answers to probes
      # and frames that exceed an endpoint's rate limit, or that an external port overhears.
      expr: sum by (instance, network, reason) (rate(picot_drops_total{reason!~"not_flooded_.*|unanswered_.*|egress_rate_limit|ingress_rate_limit|outer_icmp|outer_probe|external_not_for_network|external_resolving|external_rate_limit"}[5m])) > 100
      for: 10m
      labels: {severity: warning}
      annotations:
        summary: picot drops {{ $value | humanize }} frames per second on {{ $labels.instance }}, network {{ $labels.network }}, for {{ $labels.reason }}.
        description: docs/drop-reasons.md explains the reason and what to check.
    - alert: PicotLosesFrames
      expr: sum by (instance, device, cause) (rate(picot_socket_losses_total[5m])) > 100
      for: 10m
      labels: {severity: warning}
      annotations:
        summary: "{{ $labels.device }} on {{ $labels.instance }} loses {{ $value | humanize }} frames per second: {{ $labels.cause }}."
        description: The workload sends faster than the agent's worker forwards. Give the agent more CPU time or more workers.
    - alert: PicotFramePoolLow
      expr: picot_port_fill_chunks < 64
      for: 10m
      labels: {severity: warning}
      annotations:
        summary: "{{ $labels.device }} on {{ $labels.instance }} has memory for only {{ $value }} frames."
        description: Longer bursts are lost. "kubectl picot show workers" shows where the chunks are; a higher --max-ports adds more.
    - alert: PicotAddressPoolLow
      # Only the elected agent has the metric, so the instance is left out.
      expr: >-
        max by (network, family) (picot_pool_addresses{state="free"})
        <= max by (network, family) (picot_pool_addresses{state="allocated"}) / 19
      for: 5m
      labels: {severity: warning}
      annotations:
        summary: Network {{ $labels.network }} has {{ $value }} free {{ $labels.family }} addresses, at most 5 % of its pool.
        description: Pods do not start once it has none. Delete endpoints, or add to the Network's spec.allocation.ranges or spec.prefixes.
    - alert: PicotWritesWait
      expr: sum by (instance) (picot_api_queued) > 100 or sum by (instance) (picot_learning_refreshes_waiting) > 100
      for: 15m
      labels: {severity: warning}
      annotations:
        summary: "{{ $value }} writes of {{ $labels.instance }} wait for the write budget or the API server."
        description: Other nodes learn of new addresses late. Check the API server's load, and "kubectl picot show moves" for addresses that flap.
    - alert: PicotPodsLackInterfaces
      expr: picot_pods_missing_interfaces > 0
      for: 2m
      labels: {severity: warning}
      annotations:
        summary: "{{ $value }} pods on {{ $labels.instance }} run without an interface that they asked for."
        description: '"kubectl picot status" and the Events of each Pod have the cause. Most such pods must be recreated.'
    - alert: PicotNodeFull
      expr: picot_ports_used >= picot_ports_max
      for: 5m
      labels: {severity: warning}
      annotations:
        summary: All ports of {{ $labels.instance }} are in use.
        description: Further pods that ask for picot's networks do not start on the node. Raise --max-ports, or move pods to other nodes.
    - alert: PicotHasProblems
      expr: picot_problems > 0
      for: 30m
      labels: {severity: warning}
      annotations:
        summary: The picot agent on {{ $labels.instance }} reports {{ $value }} problems.
        description: '"kubectl picot status" has each problem with its remedy.'
    - alert: PicotGatewayNotReady
      expr: picot_gateway_ready == 0 or up{container="gateway", job=~".*picot.*"} == 0
      for: 10m
      labels: {severity: warning}
      annotations:
        summary: picot's OVN gateway on {{ $labels.instance }} is not ready.
        description: '"picot show gateway" on the node has the reason. Networks may lose new neighbours outside; the L2 networks are not affected.'
    - alert: PicotVersionsDiffer
      expr: count(count by (version) (go_build_info{path="picot.dev/picot"})) > 1
      for: 2h
      labels: {severity: warning}
      annotations:
        summary: The nodes run {{ $value }} versions of picot.
        description: An upgrade did not finish. "kubectl -n picot-system rollout status daemonset/picot-agent" has the reason.
