# Alert rules for Verbatim. `promtool test rules docs/examples/alerts-test.yml` tests them. The job must have the same
# name here as in Prometheus' scrape_configs.
groups:
  - name: verbatim
    rules:
      - alert: VerbatimDown
        expr: up{job="verbatim"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          remedy: Start the host, gateway or mirror. Its log contains the reason why it ended.

      # Prometheus has no target for a pod that has gone, so VerbatimDown does not fire for it.
      - alert: VerbatimAbsent
        expr: absent(up{job="verbatim"})
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: Prometheus finds no host, gateway or mirror
          remedy: Start the pods. If they run, check the PodMonitor or the scrape_configs.

      - alert: GatewaysAbsent
        expr: >-
          count by (job, namespace) (max_over_time(verbatim_gateway_lease_seconds[1d]))
          unless count by (job, namespace) (verbatim_gateway_lease_seconds)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: all gateways that ran within the last day have gone
          remedy: Start them. If their clients have left, silence this alert for a day.

      - alert: ProblemsReported
        expr: verbatim_problems > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "the status page of {{ $labels.instance }} has reported problems for five minutes: {{ $value }}"
          remedy: The status page lists them with their remedies.

      # Java's producers give a record up after two minutes, so this alert does not wait.
      - alert: RecordsHeldBack
        expr: verbatim_rule_problems{records="held"} > 0 or verbatim_gateway_missing_modules > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} holds valid records back, which producers lose after delivery.timeout.ms"
          remedy: Its status page names the topic, and the command or the repair that lets the records pass.

      - alert: RuleReportsProblem
        expr: verbatim_rule_problems{records="stored"} > 0
        labels: { severity: warning }
        annotations:
          summary: "a rule of {{ $labels.instance }} may store records unchecked, readable, or with too much masked"
          remedy: Its status page names the topic and the remedy.

      - alert: PartitionOffline
        expr: verbatim_partitions_offline > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.instance }} cannot be read or written"
          remedy: The status page lists them with reason and remedy.

      - alert: PartitionUnderReplicated
        expr: verbatim_partitions_under_replicated > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.instance }} have a replica that is missing or not in sync"
          remedy: "`verbatim cluster status` shows the brokers and their lag."

      - alert: MirrorStopped
        expr: >-
          sum by (instance, mirror, state) (verbatim_mirror_partitions{state!~"aligning|mirroring|caught-up|paused|promoted|waiting|source-unreachable|target-unreachable"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions of mirror {{ $labels.mirror }} are stopped: {{ $labels.state }}"
          remedy: The status page lists them with reason and remedy.

      - alert: BrokerUnreachable
        expr: verbatim_mirror_broker_reachable == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.cluster }} {{ $labels.broker }} does not answer mirror {{ $labels.mirror }}"
          remedy: Restart the broker or repair the connection. If the source is lost, fail over to the copy.

      - alert: MirrorLag
        expr: max by (instance, mirror, topic) (verbatim_mirror_lag_seconds) > 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "the copy of {{ $labels.topic }} is {{ $value | humanizeDuration }} behind"
          remedy: Check the rate limit of the mirror and the network.

      - alert: ModuleFails
        expr: >-
          sum by (instance, kind) (rate(verbatim_module_failures_total[5m])) > 0
          or sum by (instance, kind) (rate(verbatim_generation_failures_total[5m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "a module of {{ $labels.instance }} fails: {{ $labels.kind }}"
          remedy: The log contains the reason. `verbatim module rollback NAME` with --data or --gateway restores the previous module.

      - alert: ModuleRolledBack
        expr: increase(verbatim_module_swaps_total{outcome="rolled-back-by-itself"}[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} restored the previous version of module {{ $labels.module }}"
          remedy: "`verbatim module history NAME --data DIR` shows the requests on which the module failed."

      - alert: FilesRunOut
        expr: process_open_fds{job="verbatim"} / process_max_fds > 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has nearly reached its limit of open files"
          remedy: Restart it with a higher limit.

      # A gateway has a lease of 3 seconds while it cannot register, so only 0 is an outage.
      - alert: GatewayStopped
        expr: verbatim_gateway_lease_seconds == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "gateway {{ $labels.instance }} forwards no writes, because it cannot read its rules"
          remedy: Its status page has the reason. If the cluster is lost, follow the runbook "Losing the old cluster".

      # Raise this limit if you raise --hold-ms.
      - alert: SwitchHangs
        expr: verbatim_gateway_hold_seconds > 20
        labels: { severity: critical }
        annotations:
          summary: "gateway {{ $labels.instance }} has held its clients for {{ $value | humanizeDuration }}"
          remedy: Follow the runbook "A switch fails or hangs".

      - alert: SwitchFellBack
        expr: increase(verbatim_gateway_holds_total{outcome="fell-back"}[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "gateway {{ $labels.instance }} has held its clients without switching them"
          remedy: The clients continue at their cluster. The command and the status page show which step took too long.

      - alert: ApplicationFails
        expr: verbatim_gateway_failing_applications > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.application }} fails with {{ $labels.error }} since its switch"
          remedy: The status page of gateway {{ $labels.instance }} has the command that returns it. Follow the runbook "An application fails after its switch".

      - alert: ApplicationAtWrongCluster
        expr: increase(verbatim_gateway_misplaced_requests_total[5m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "gateway {{ $labels.instance }} delays a transaction or a share group that would span both clusters"
          remedy: Its status page names the application, and the command that ends the wait.

      - alert: RuleRefuses
        expr: sum by (module) (rate(verbatim_gateway_refusals_total[5m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "the rule {{ $labels.module }} has been refusing batches for ten minutes"
          remedy: The log of a gateway names the topic and the reason. Correct the producer, or the rule.

      - alert: GatewayRefusesConnections
        expr: increase(verbatim_gateway_refused_connections_total[5m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "gateway {{ $labels.instance }} has refused connections because of a limit"
          remedy: Its log names the limit. Raise it, or add a gateway.

      - alert: UserLacksLogin
        expr: increase(verbatim_gateway_missing_logins_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "gateway {{ $labels.instance }} has refused a user for whom it has no file"
          remedy: Its status page names the user. Add the file to the folder of logins.

      # Java's clients do not repeat a refused login, so a single one counts.
      - alert: LoginsFail
        expr: increase(verbatim_gateway_failed_logins_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "gateway {{ $labels.instance }} has refused logins"
          remedy: Its status page names the users, their hosts and the reasons.

      - alert: HandshakesFail
        expr: increase(verbatim_gateway_failed_handshakes_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "TLS handshakes with gateway {{ $labels.instance }} have failed"
          remedy: Its status page names the hosts and the reasons.

      # Lower this limit if your certificates are renewed later than a week before their end.
      - alert: CertificateExpires
        expr: verbatim_gateway_certificate_end_timestamp_seconds - time() < 7 * 86400
        labels: { severity: critical }
        annotations:
          summary: "a certificate in --{{ $labels.option }} of gateway {{ $labels.instance }} has expired, or will within a week"
          remedy: Follow the runbook "Change a secret".
