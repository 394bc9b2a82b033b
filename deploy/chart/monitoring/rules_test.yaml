# promtool test rules: each alert fires when its fault lasts, and clears with it.
rule_files: [rules.yaml]
evaluation_interval: 1m
tests:
- interval: 1m
  input_series:
  - &controller {series: picot_controller_active, values: 1x300}
  - &agent {series: 'picot_ready{instance="node1"}', values: 1x300}
  - {series: 'picot_findings{instance="node1", code="UplinkDown", severity="unready"}', values: _x6 1x10 stale}
  - {series: 'picot_findings{instance="node2", code="NodeSilent", severity="problem"}', values: _x6 1x10 stale}
  - {series: 'picot_findings{instance="node3", code="NodeSilent", severity="problem"}', values: _x6 1x10 stale}
  - {series: 'picot_findings{instance="node3", code="NodeStarting", severity="problem"}', values: 1x20}
  - {series: 'picot_findings{instance="node1", code="ObjectInvalid", severity="problem"}', values: _x6 1x10 stale}
  - {series: 'picot_findings{instance="node2", code="ObjectInvalid", severity="problem"}', values: _x6 1x10 stale}
  - {series: 'picot_findings{instance="node1", code="NativeTrustsLink", severity="note"}', values: 1x20}
  alert_rule_test:
  - {eval_time: 13m, alertname: PicotNotReady, exp_alerts: [{exp_labels: {severity: critical, instance: node1}, exp_annotations: {summary: picot on node1 is not ready., description: '"kubectl picot status" has the cause and the remedy.'}}]}
  promql_expr_test:
  - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 9m}
  - expr: count by (alertname, code) (ALERTS{alertstate="firing"})
    eval_time: 13m
    exp_samples:
    - {labels: '{alertname="PicotNotReady"}', value: 1}
    - {labels: '{alertname="PicotNodeUnreachable"}', value: 1}
    - {labels: '{alertname="PicotHasProblems", code="ObjectInvalid"}', value: 1}
  - {expr: 'count(ALERTS)', eval_time: 18m}
- interval: 1m
  input_series:
  - *controller
  - *agent
  - {series: 'picot_drops_total{instance="node1", network="red", device="v-a", reason="spoofed_ip"}', values: 0+12000x30 360000x30}
  - {series: 'picot_drops_total{instance="node1", network="red", device="v-a", reason="not_flooded_mdns"}', values: 0+12000x60}
  - {series: 'picot_socket_losses_total{instance="node1", network="red", device="v-a", cause="fill_empty"}', values: 0+12000x30 360000x30}
  promql_expr_test:
  - expr: count by (alertname, reason) (ALERTS{alertstate="firing"})
    eval_time: 25m
    exp_samples:
    - {labels: '{alertname="PicotDropsFrames", reason="spoofed_ip"}', value: 1}
    - {labels: '{alertname="PicotLosesFrames"}', value: 1}
  - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 50m}
- interval: 1m
  input_series:
  - *controller
  - *agent
  - {series: 'go_build_info{path="picot.dev/picot", version="v1", instance="node1"}', values: 1x200}
  - {series: 'go_build_info{path="picot.dev/picot", version="v2", instance="node2"}', values: 1x180}
  promql_expr_test:
  - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 170m, exp_samples: [{labels: '{}', value: 1}]}
  - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 200m}
- interval: 1m
  input_series:
  - *controller
  - *agent
  - {series: 'picot_probes_total{instance="node1", result="answered"}', values: 0+99x140}
  - {series: 'picot_probes_total{instance="node1", result="lost"}', values: 0+1x140}
  - {series: 'picot_probes_total{instance="node3", result="answered"}', values: 0+9x140}
  - {series: 'picot_probes_total{instance="node3", result="lost"}', values: 0+1x100 100x40}
  promql_expr_test:
  - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 14m}
  - {expr: 'ALERTS{alertstate="firing"}', eval_time: 60m, exp_samples: [{labels: '{__name__="ALERTS", alertname="PicotProbesLost", alertstate="firing", severity="warning", instance="node3"}', value: 1}]}
  - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 135m}
# The link of node2 loses packets from minute 5 to 40. That raises one alert, which ends with the loss.
- interval: 1m
  input_series:
  - *controller
  - *agent
  - {series: 'picot_peer_loss_ratio{instance="node1", node="node2"}', values: _x5 0.1x35 stale}
  - {series: 'picot_peer_loss_ratio{instance="node3", node="node2"}', values: _x5 0.09x35 stale}
  - {series: 'picot_peer_loss_ratio{instance="node2", node="node1"}', values: _x5 0.12x35 stale}
  - {series: 'picot_peer_loss_ratio{instance="node2", node="node3"}', values: _x5 0.11x35 stale}
  - {series: 'picot_findings{instance="node1", code="PathLossy", severity="problem"}', values: _x5 1x35 stale}
  - {series: 'picot_probes_total{instance="node2", result="answered"}', values: 0+9x80}
  - {series: 'picot_probes_total{instance="node2", result="lost"}', values: 0x4 0+1x35 35x40}
  alert_rule_test:
  - eval_time: 5m
    alertname: PicotUnderlayLosesPackets
    exp_alerts:
    - exp_labels: {severity: warning}
      exp_annotations:
        summary: The underlay loses 10% of the round trips between node2 and node1.
        description: 3 agents report lossy paths. "kubectl picot status" names the nodes. Check their cables, switches and routers.
  promql_expr_test:
  - {expr: 'count(ALERTS)', eval_time: 40m, exp_samples: [{labels: '{}', value: 1}]}
  - {expr: 'count(ALERTS)', eval_time: 42m}
  - {expr: 'count(ALERTS)', eval_time: 72m}
# Links of two members use all their addresses.
- interval: 1m
  input_series:
  - *controller
  - *agent
  - {series: 'picot_pool_addresses{network="link", family="IPv4", state="free"}', values: 0x20}
  - {series: 'picot_pool_addresses{network="link", family="IPv4", state="allocated"}', values: 2x20}
  promql_expr_test:
  - {expr: 'count(ALERTS)', eval_time: 15m}
# The active replica dies at minute 10, and the other one takes over only at minute 20.
- interval: 1m
  input_series:
  - {series: 'picot_controller_active{instance="node1"}', values: 1x9 stale}
  - {series: 'picot_controller_active{instance="node2"}', values: 0x19 1x10}
  alert_rule_test:
  - {eval_time: 9m, alertname: PicotNoController}
  - eval_time: 16m
    alertname: PicotNoController
    exp_alerts:
    - exp_labels: {severity: warning}
      exp_annotations:
        summary: No replica of picot's controller is active.
        description: New Networks and nodes wait, and dead nodes go unnoticed. "kubectl picot status" has the remedy.
  - {eval_time: 21m, alertname: PicotNoController}
# The pool is full from minute 10 to 24. At minute 13 another replica becomes active.
- interval: 1m
  input_series:
  - *controller
  - *agent
  - {series: 'picot_pool_addresses{instance="node1", network="red", family="IPv4", state="free"}', values: 54x9 0x2 stale}
  - {series: 'picot_pool_addresses{instance="node1", network="red", family="IPv4", state="allocated"}', values: 200x9 254x2 stale}
  - {series: 'picot_pool_addresses{instance="node2", network="red", family="IPv4", state="free"}', values: _x13 0x11 13x10}
  - {series: 'picot_pool_addresses{instance="node2", network="red", family="IPv4", state="allocated"}', values: _x13 254x11 241x10}
  promql_expr_test:
  - {expr: 'count(ALERTS)', eval_time: 9m}
  - {expr: 'count by (alertname, network) (ALERTS{alertstate="firing"})', eval_time: 16m, exp_samples: [{labels: '{alertname="PicotAddressPoolLow", network="red"}', value: 1}]}
  - {expr: 'count(ALERTS)', eval_time: 27m}
- interval: 1m
  input_series:
  - *controller
  - *agent
  - {series: 'picot_port_fill_chunks{instance="node1", device="v-a"}', values: 513x5 10x20 513x10}
  - {series: 'picot_api_queued{instance="node1", class="learned"}', values: 0x5 500x20 0x10}
  - {series: 'picot_learning_refreshes_waiting{instance="node2"}', values: 500x35} # normal in a large cluster
  promql_expr_test:
  - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 10m}
  - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 25m, exp_samples: [{labels: '{}', value: 2}]}
  - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 30m}
- interval: 1m
  input_series:
  - *controller
  - *agent
  - {series: 'up{job="picot-system/picot-agent", container="gateway", instance="node1"}', values: 1x10 0x20 1x20}
  promql_expr_test:
  - {expr: 'count(ALERTS{alertname="PicotGatewayDown", alertstate="firing"})', eval_time: 25m, exp_samples: [{labels: '{}', value: 1}]}
  - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 40m}
# The agent of node2 is dead from minute 10 to 30, and that of node3 restarts. node4 has a second pod that does not run.
- interval: 1m
  input_series:
  - *controller
  - *agent
  - {series: 'up{job="picot-system/picot-agent", container="agent", instance="node2"}', values: 1x9 0x20 1x10}
  - {series: 'up{job="picot-system/picot-agent", container="agent", instance="node3"}', values: 1x9 0x2 1x30}
  - {series: 'up{job="picot-system/picot-agent", container="agent", instance="node4", pod="old"}', values: 1x40}
  - {series: 'up{job="picot-system/picot-agent", container="agent", instance="node4", pod="new"}', values: 0x40}
  - {series: 'picot_findings{instance="node1", code="NodeDown", severity="problem"}', values: _x11 1x19 stale}
  - {series: 'picot_findings{instance="node3", code="NodeDown", severity="problem"}', values: _x13 1x17 stale}
  promql_expr_test:
  - {expr: 'count(ALERTS)', eval_time: 9m}
  - expr: count by (alertname, severity, instance) (ALERTS{alertstate="firing"})
    eval_time: 17m
    exp_samples:
    - {labels: '{alertname="PicotAgentDown", severity="critical", instance="node2"}', value: 1}
    - {labels: '{alertname="PicotNodeDown", severity="critical"}', value: 1}
  - {expr: 'count(ALERTS)', eval_time: 35m}
# All agents and their pods are gone from minute 10 to 30.
- interval: 1m
  input_series:
  - *controller
  - {series: 'picot_ready{instance="node1"}', values: 1x9 stale _x19 1x10}
  alert_rule_test:
  - eval_time: 16m
    alertname: PicotAgentDown
    exp_alerts:
    - exp_labels: {severity: critical}
      exp_annotations:
        summary: picot's agent on any node serves no metrics.
        description: If it does not run, the ports of its node drop all frames. "kubectl picot status" has the cause and the remedy.
  - {eval_time: 32m, alertname: PicotAgentDown}
# Lost traffic is critical, and an unready program that forwards is not. Each finding raises one alert.
- interval: 1m
  input_series:
  - *controller
  - *agent
  - {series: 'picot_findings{instance="node1", code="NoNextHop", severity="problem"}', values: 1x10}
  - {series: 'picot_findings{instance="node2", code="ExternalPortUnusable", severity="problem"}', values: 1x10}
  - {series: 'picot_findings{instance="node1", code="LeftoversNotRemoved", severity="unready"}', values: 1x10}
  - {series: 'picot_findings{instance="node2", code="ControllerWithoutLease", severity="unready"}', values: 1x10}
  - {series: 'picot_findings{instance="node1", code="TaskFailed", severity="problem"}', values: 1x10}
  promql_expr_test:
  - expr: count by (severity, code) (ALERTS{alertstate="firing"})
    eval_time: 6m
    exp_samples:
    - {labels: '{severity="critical", code="NoNextHop"}', value: 1}
    - {labels: '{severity="critical", code="ExternalPortUnusable"}', value: 1}
    - {labels: '{severity="warning", code="LeftoversNotRemoved"}', value: 1}
    - {labels: '{severity="warning", code="ControllerWithoutLease"}', value: 1}
    - {labels: '{severity="warning", code="TaskFailed"}', value: 1}
# The agent crashes in minutes 10, 11 and 12, and no scrape fails. TestRepeatedOutagesRaiseAnAlert has more cases.
- interval: 1m
  input_series:
  - *controller
  - *agent
  - {series: 'picot_agent_restarts_total{instance="node1", cause="failure"}', values: 0x9 1 2 3x70}
  alert_rule_test:
  - {eval_time: 11m, alertname: PicotAgentFlapping}
  - eval_time: 15m
    alertname: PicotAgentFlapping
    exp_alerts:
    - exp_labels: {severity: warning, instance: node1}
      exp_annotations:
        summary: picot's agent on node1 was down 3 times in the last hour.
        description: While the agent is down, the ports of its node drop all frames. Read the log of the agent's pod, and the Events of the Node.
  - {eval_time: 71m, alertname: PicotAgentFlapping}
