# Tests of the alert rules: `promtool test rules alerts-test.yml`. Each alert fires for its own series, and none of the
# healthy ones.
rule_files: [alerts.yml]
evaluation_interval: 1m

tests:
  - name: healthy partitions, and short outages
    interval: 1m
    input_series:
      - { series: 'up{job="verbatim", instance="a"}', values: 1x30 }
      - { series: 'verbatim_problems{instance="a"}', values: 0 1 1 1 0x27 }
      - { series: 'verbatim_rule_problems{instance="a", records="held"}', values: 0x10 1 0x19 }
      - { series: 'verbatim_partitions_offline{instance="a"}', values: 0x30 }
      - { series: 'verbatim_partitions_under_replicated{instance="a"}', values: 0 3x5 0x24 }
      - { series: 'verbatim_mirror_partitions{instance="a", mirror="eu", state="caught-up"}', values: 4x30 }
      - { series: 'verbatim_mirror_partitions{instance="a", mirror="eu", state="diverged"}', values: 0x30 }
      - { series: 'verbatim_mirror_partitions{instance="a", mirror="eu", state="paused"}', values: 1x30 }
      # Temporary states are reported by ProblemsReported, BrokerUnreachable and MirrorLag.
      - { series: 'verbatim_mirror_partitions{instance="a", mirror="eu", state="waiting"}', values: 1x30 }
      - { series: 'verbatim_mirror_broker_reachable{instance="a", mirror="eu", cluster="source", broker="b:1"}', values: 1 0 1x28 }
      - { series: 'verbatim_mirror_lag_seconds{instance="a", mirror="eu", topic="t", partition="0"}', values: 0 90 90 0x27 }
      - { series: 'verbatim_module_failures_total{instance="a", kind="trap"}', values: 7x30 }
      - { series: 'verbatim_module_swaps_total{instance="a", module="m", outcome="rolled-back-by-itself"}', values: 1x30 }
      - { series: 'process_open_fds{job="verbatim", instance="a"}', values: 50x30 }
      - { series: 'process_max_fds{job="verbatim", instance="a"}', values: 100x30 }
      # A switch that succeeds, a provisional lease, and refusals that end.
      - { series: 'verbatim_gateway_lease_seconds{instance="g"}', values: 29x18 2 0 29x10 }
      - { series: 'verbatim_gateway_hold_seconds{instance="g"}', values: 0x19 7 0x10 }
      - { series: 'verbatim_gateway_holds_total{instance="g", outcome="switched"}', values: 0x19 1x11 }
      - { series: 'verbatim_gateway_holds_total{instance="g", outcome="fell-back"}', values: 1x30 }
      - { series: 'verbatim_gateway_refusals_total{instance="g", module="m"}', values: 0x15 5x15 }
      - { series: 'verbatim_gateway_refused_connections_total{instance="g"}', values: 3x30 }
      - { series: 'verbatim_gateway_failed_logins_total{instance="g"}', values: 3x30 }
      - { series: 'verbatim_gateway_certificate_end_timestamp_seconds{instance="g"}', values: 700000x30 }
      # An application that has failed, and was returned.
      - { series: 'verbatim_gateway_failing_applications{instance="g"}', values: 0x30 }
      - { series: 'verbatim_gateway_failing_applications{instance="g", application="a", error="E"}', values: 1x18 stale }
      # A pod that was replaced.
      - { series: 'verbatim_gateway_lease_seconds{instance="f"}', values: 29x5 stale }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 20m, exp_samples: [] }

  - name: every problem
    interval: 1m
    input_series:
      - { series: 'up{job="verbatim", instance="a"}', values: 0x30 }
      - { series: 'verbatim_problems{instance="a"}', values: 1x30 }
      - { series: 'verbatim_rule_problems{instance="a", records="held"}', values: 0x19 1x10 }
      - { series: 'verbatim_rule_problems{instance="a", records="stored"}', values: 0x19 1x10 }
      - { series: 'verbatim_partitions_offline{instance="a"}', values: 2x30 }
      - { series: 'verbatim_partitions_under_replicated{instance="a"}', values: 2x30 }
      - { series: 'verbatim_mirror_partitions{instance="a", mirror="eu", state="diverged"}', values: 3x30 }
      - { series: 'verbatim_mirror_broker_reachable{instance="a", mirror="eu", cluster="source", broker="b:1"}', values: 0x30 }
      - { series: 'verbatim_mirror_lag_seconds{instance="a", mirror="eu", topic="t", partition="0"}', values: 90x30 }
      - { series: 'verbatim_module_failures_total{instance="a", kind="trap"}', values: 0+1x30 }
      - { series: 'verbatim_module_swaps_total{instance="a", module="m", outcome="rolled-back-by-itself"}', values: 0x10 1x20 }
      - { series: 'process_open_fds{job="verbatim", instance="a"}', values: 95x30 }
      - { series: 'process_max_fds{job="verbatim", instance="a"}', values: 100x30 }
      - { series: 'verbatim_gateway_lease_seconds{instance="g"}', values: 0x30 }
      - { series: 'verbatim_gateway_hold_seconds{instance="g"}', values: 0x19 25+60x10 }
      - { series: 'verbatim_gateway_holds_total{instance="g", outcome="fell-back"}', values: 0x10 1x20 }
      - { series: 'verbatim_gateway_refusals_total{instance="g", module="m"}', values: 0+1x30 }
      - { series: 'verbatim_gateway_refused_connections_total{instance="g"}', values: 0x17 1x13 }
      - { series: 'verbatim_gateway_misplaced_requests_total{instance="g"}', values: 0x17 1x13 }
      - { series: 'verbatim_gateway_failing_applications{instance="g", application="ledger", error="UNSUPPORTED_VERSION"}', values: 1x30 }
      - { series: 'verbatim_gateway_failed_handshakes_total{instance="g"}', values: 0x17 1x13 }
      - { series: 'verbatim_gateway_failed_logins_total{instance="g"}', values: 0x17 1x13 }
      - { series: 'verbatim_gateway_missing_logins_total{instance="g"}', values: 0x17 1x13 }
      - { series: 'verbatim_gateway_certificate_end_timestamp_seconds{instance="g"}', values: 600000x30 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="ApplicationAtWrongCluster"}', value: 1 }
          - { labels: '{alertname="ApplicationFails"}', value: 1 }
          - { labels: '{alertname="BrokerUnreachable"}', value: 1 }
          - { labels: '{alertname="CertificateExpires"}', value: 1 }
          - { labels: '{alertname="FilesRunOut"}', value: 1 }
          - { labels: '{alertname="GatewayRefusesConnections"}', value: 1 }
          - { labels: '{alertname="GatewayStopped"}', value: 1 }
          - { labels: '{alertname="HandshakesFail"}', value: 1 }
          - { labels: '{alertname="LoginsFail"}', value: 1 }
          - { labels: '{alertname="MirrorLag"}', value: 1 }
          - { labels: '{alertname="MirrorStopped"}', value: 1 }
          - { labels: '{alertname="ModuleFails"}', value: 1 }
          - { labels: '{alertname="ModuleRolledBack"}', value: 1 }
          - { labels: '{alertname="PartitionOffline"}', value: 1 }
          - { labels: '{alertname="PartitionUnderReplicated"}', value: 1 }
          - { labels: '{alertname="ProblemsReported"}', value: 1 }
          - { labels: '{alertname="RecordsHeldBack"}', value: 1 }
          - { labels: '{alertname="RuleRefuses"}', value: 1 }
          - { labels: '{alertname="RuleReportsProblem"}', value: 1 }
          - { labels: '{alertname="SwitchFellBack"}', value: 1 }
          - { labels: '{alertname="SwitchHangs"}', value: 1 }
          - { labels: '{alertname="UserLacksLogin"}', value: 1 }
          - { labels: '{alertname="VerbatimDown"}', value: 1 }
    alert_rule_test:
      - alertname: ApplicationFails
        eval_time: 0m
        exp_alerts:
          - exp_labels: { severity: critical, instance: g, application: ledger, error: UNSUPPORTED_VERSION }
            exp_annotations:
              summary: ledger fails with UNSUPPORTED_VERSION since its switch
              remedy: The status page of gateway g has the command that returns it. Follow the runbook "An application fails after its switch".
      - alertname: MirrorStopped
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: critical, instance: a, mirror: eu, state: diverged }
            exp_annotations:
              summary: "3 partitions of mirror eu are stopped: diverged"
              remedy: The status page lists them with reason and remedy.

  - name: all pods have gone
    interval: 1m
    input_series:
      - { series: 'up{job="verbatim", instance="g"}', values: 1x10 stale }
      - { series: 'verbatim_gateway_lease_seconds{job="verbatim", instance="g"}', values: 29x10 stale }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="GatewaysAbsent"}', value: 1 }
          - { labels: '{alertname="VerbatimAbsent"}', value: 1 }
