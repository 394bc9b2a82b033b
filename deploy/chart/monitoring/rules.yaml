apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {name: picot}
spec:
  groups:
  - name: picot
    rules:
    # An alert is critical if the workloads of a whole node or Network have lost their traffic, or are about to.
    - alert: PicotAgentDown
      # A dead agent reports nothing. A node may have two pods, which share the port.
      expr: >-
        max by (instance) (up{container="agent", job=~".*picot.*"}) == 0
        or absent(picot_ready)
      for: 5m
      labels: {severity: critical}
      annotations:
        summary: picot's agent on {{ or $labels.instance "any node" }} serves no metrics.
        description: If it does not run, the ports of its node drop all frames. "kubectl picot status" has the cause and the remedy.
    - alert: PicotAgentFlapping
      # The agents count restarts themselves, because most are shorter than a scrape interval. Their count continues in
      # the next pod, so the subqueries join the pods of a node. An upgrade without surge stops the agent, so three
      # rollouts must stay below the second limit. Failed scrapes reveal outages that no agent counts, such as reboots.
      # They count for each pod, because a takeover can fail a scrape without losing a frame.
      expr: >-
        floor(increase((max by (instance) (picot_agent_restarts_total{cause="failure"}))[1h:15s])) >= 3
        or sum by (instance) (floor(increase((max by (instance, cause) (picot_agent_restarts_total))[1h:15s]))) >= 5
        or max by (instance) (resets(up{container="agent", job=~".*picot.*"}[1h])) >= 5
      for: 2m
      labels: {severity: warning}
      annotations:
        summary: picot's agent on {{ $labels.instance }} was down {{ $value }} times in the last hour.
        description: While the agent is down, the ports of its node drop all frames. Read the log of the agent's pod, and the Events of the Node.
    # The next five alerts only filter findings (docs/reference/findings.md). The others watch rates and trends.
    - alert: PicotNodeDown
      # The other nodes report this, so it also fires if the node has no agent's pod to scrape.
      expr: max(picot_findings{severity="problem", code="NodeDown"}) > 0
      for: 5m
      labels: {severity: critical}
      annotations:
        summary: "{{ $value }} nodes neither renew their Leases nor answer probes."
        description: Their workloads are unreachable. "kubectl picot status" names the nodes.
    - alert: PicotNotReady
      expr: max by (instance) (picot_findings{severity="unready", code!~"LeftoversNotRemoved|ControllerWithoutLease|ControllerWatchFailed"}) > 0
      for: 5m
      labels: {severity: critical}
      annotations:
        summary: picot on {{ $labels.instance }} is not ready.
        description: '"kubectl picot status" has the cause and the remedy.'
    - alert: PicotNodeUnreachable
      # All nodes may report the same one, so the instance is left out.
      expr: count(count by (instance) (picot_findings{severity="problem", code=~"NodeSilent|PathOneWay|PathFiltered|PathUnrouted|PathLoops|NoRouteToNode|RouteAvoidsUplink|UnderlayNextHopSilent|NodeAddressUnusable|NodeKeyMissing|NodeKeyWrong"}))
      for: 5m
      labels: {severity: critical}
      annotations:
        summary: "{{ $value }} agents do not reach some other nodes."
        description: Frames to those nodes are lost. "kubectl picot status" has the cause and the remedy.
    - alert: PicotTrafficLost
      expr: count by (code) (max without (pod) (picot_findings{severity="problem", code=~"NoNextHop|ExternalPortUnusable|UplinkStalled"}))
      for: 5m
      labels: {severity: critical}
      annotations:
        summary: "{{ $value }} instances of picot report {{ $labels.code }}."
        description: A route, an external port or an uplink carries no traffic. "kubectl picot status" has the cause and the remedy.
    - alert: PicotHasProblems
      # Many nodes may report the same object, so the instance is left out.
      expr: >-
        count by (code) (max without (pod) (picot_findings{severity="problem", code!~"NodeSilent|PathOneWay|PathFiltered|PathUnrouted|PathLoops|NoRouteToNode|RouteAvoidsUplink|UnderlayNextHopSilent|NodeAddressUnusable|NodeKeyMissing|NodeKeyWrong|NodeStarting|NodeDown|PathLossy|NoNextHop|ExternalPortUnusable|UplinkStalled"}
        or picot_findings{severity="unready", code=~"LeftoversNotRemoved|ControllerWithoutLease|ControllerWatchFailed"}))
      for: 5m
      labels: {severity: warning}
      annotations:
        summary: "{{ $value }} instances of picot report {{ $labels.code }}."
        description: '"kubectl picot status" has each object with the cause and the remedy.'
    - alert: PicotUnderlayLosesPackets
      # The agents have already confirmed the loss. All nodes may report the same one, so the alert has no labels. Its
      # summary names a path to the node that the most agents report.
      expr: count(count by (instance) (picot_peer_loss_ratio))
      labels: {severity: warning}
      annotations:
        summary: >-
          The underlay loses
          {{ range query "picot_peer_loss_ratio and topk(1, picot_peer_loss_ratio + on (node) group_left count by (node) (picot_peer_loss_ratio))" -}}
          {{ .Value | humanizePercentage }} of the round trips between {{ .Labels.node }} and {{ .Labels.instance }}.{{ else }}packets.{{ end }}
        description: '{{ $value }} agents report lossy paths. "kubectl picot status" names the nodes. Check their cables, switches and routers.'
    - alert: PicotProbesLost
      # This finds the losses that cause no finding: short outages, and full queues. A node with a bad link loses probes
      # to all others, and each of those only a small part of its own.
      expr: >-
        sum without (result) (rate(picot_probes_total{result="lost"}[30m]))
        / sum without (result) (rate(picot_probes_total[30m])) > 0.05
        unless on (instance) last_over_time(picot_peer_loss_ratio[30m])
      for: 15m
      labels: {severity: warning}
      annotations:
        summary: "{{ $value | humanizePercentage }} of the probes from {{ $labels.instance }} are lost."
        description: The node has short outages, an overloaded link or too little CPU time. "kubectl picot show nodes" has the loss of each path.
    - alert: PicotDropsFrames
      # A workload's broadcast and multicast, its requests for absent hosts, and its frames that a rate limit or
      # a policy stops are losses, but not faults. Consumed frames are not in this metric.
      expr: sum by (instance, network, reason) (rate(picot_drops_total{reason!~"not_flooded_.*|group_.*|unanswered_.*|egress_rate_limit|ingress_rate_limit|policy_.*|outer_rate_limit|external_rate_limit"}[5m])) > 100
      for: 10m
      labels: {severity: warning}
      annotations:
        summary: picot drops {{ $value | humanize }} frames per second on {{ $labels.instance }}, network {{ $labels.network }}, for {{ $labels.reason }}.
        description: docs/reference/drop-reasons.md explains the reason and what to check.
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
    - alert: PicotNoController
      # A controller that does not run cannot report this finding itself.
      expr: absent(picot_controller_active == 1)
      for: 5m
      labels: {severity: warning}
      annotations:
        summary: No replica of picot's controller is active.
        description: New Networks and nodes wait, and dead nodes go unnoticed. "kubectl picot status" has the remedy.
    - alert: PicotAddressPoolLow
      # Only the active replica of the controller has the metric, so the instance is left out. 5 % of a pool below 20
      # addresses is less than one, and such a pool is often full by design, as that of a /30 is.
      expr: >-
        max by (network, family) (picot_pool_addresses{state="free"})
        <= max by (network, family) (picot_pool_addresses{state="allocated"}) / 19
        and max by (network, family) (sum without (state) (picot_pool_addresses)) > 19
      for: 5m
      labels: {severity: warning}
      annotations:
        summary: Network {{ $labels.network }} has {{ $value }} free {{ $labels.family }} addresses, at most 5 % of its pool.
        description: Pods do not start once it has none. Delete endpoints, or add to the Network's spec.allocation.ranges or spec.prefixes.
    - alert: PicotWritesWait
      expr: sum by (instance) (picot_api_queued) > 100
      for: 15m
      labels: {severity: warning}
      annotations:
        summary: "{{ $value }} writes of {{ $labels.instance }} wait for the write budget or the API server."
        description: Other nodes learn of new addresses late. Check the API server's load, and "kubectl picot show moves" for addresses that flap.
    - alert: PicotGatewayDown
      # An OVN gateway that has never started cannot report a finding.
      expr: up{container="gateway", job=~".*picot.*"} == 0
      for: 10m
      labels: {severity: warning}
      annotations:
        summary: picot's OVN gateway on {{ $labels.instance }} does not run.
        description: Read the log of its container. The node floods ARP and NDP as without picot, and its static bindings miss new MACs of other nodes. The L2 networks are not affected.
    - alert: PicotVersionsDiffer
      expr: count(count by (version) (go_build_info{path="picot.dev/picot"})) > 1
      for: 2h
      labels: {severity: warning}
      annotations:
        summary: The nodes run {{ $value }} versions of picot.
        description: An upgrade did not finish. "kubectl picot status" has the reason.
