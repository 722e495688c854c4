# Alerting rules. Each alert has a row in docs/help/troubleshooting.md and a test in alerts-test.yml.
groups:
  - name: causeway
    rules:
      # Gives each alert the label `cluster`. A node that is down keeps its last cluster for a day.
      - record: instance:cluster:info
        expr: >
          topk by (instance) (1, group by (instance, cluster) (causeway_build_info))
          or on (instance) topk by (instance) (1, group by (instance, cluster) (last_over_time(causeway_build_info[1d])))
          or on (instance) group by (instance) (up)

      - alert: CausewayNodeDown
        # In Kubernetes, a deleted pod is no longer a target. So also fire if all other nodes miss a node and no pod has its ordinal.
        expr: >
          (up{job="causeway"} == 0) * on (instance) group_left (cluster) instance:cluster:info
          or count by (job, namespace, cluster, peer) (
            (causeway_peer_away{job="causeway", pod=~".+-[0-9]+", peer=~"node[0-9]+"} == 1) * on (instance) group_left (cluster) instance:cluster:info)
          == on (job, namespace, cluster) group_left count by (job, namespace, cluster) (
            (up{job="causeway"} == 1) * on (instance) group_left (cluster) instance:cluster:info)
          unless on (job, namespace, cluster, peer) label_replace(
            up{job="causeway"} * on (instance) group_left (cluster) instance:cluster:info, "peer", "node$1", "pod", ".+-([0-9]+)")
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}{{ or $labels.instance $labels.peer }} is unreachable"
          description: "The other nodes accept reads and writes. Writes that only this node has replicate when it is back."
          runbook: docs/help/troubleshooting.md#findings

      - alert: CausewayNotScraped
        expr: absent(up{job="causeway"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus finds no node"
          description: "All nodes are gone, or service discovery does not find them. No other alert can fire for them."
          runbook: docs/help/troubleshooting.md#findings

      - alert: CausewayFinding
        # Leaves out the kinds that have an alert of their own. The severity is that of the finding.
        expr: >
          max by (job, namespace, cluster, kind, severity) (causeway_findings{
            kind!~"read-only|disk-stalled|damage|unreachable|no-majority|concurrent-ordered-writes|double-pops",
            kind!~"lost-updates|duplicate-id|restarts|unordered|two-primaries|wrote-apart|voter-lags|wrong-clock",
            kind!~"clock-skew|disk-low|damage-found|overloaded|limit-refusals|certificate-expires|invalid-file|peers-refused",
            kind!~"log-lines-lost|spans-lost|conflicts"}
            * on (instance) group_left (cluster) instance:cluster:info) > 0
        for: 2m
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}The cluster has the finding {{ $labels.kind }}"
          description: "The console and 'causeway status' name the node and the remedy."
          runbook: docs/help/troubleshooting.md#findings

      - alert: CausewayReadOnly
        expr: >
          (causeway_read_only == 1)
          * on (instance) group_left (cluster) instance:cluster:info
        labels: {severity: critical}
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}{{ $labels.instance }} is read-only"
          description: "A commit failed. The node rejects writes and the ops of its peers until it is restarted."
          runbook: docs/help/troubleshooting.md#findings

      - alert: CausewayDiskStalled
        expr: >
          (causeway_service_state{state="stalled"} == 1)
          * on (instance) group_left (cluster) instance:cluster:info
        labels: {severity: critical}
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}The disk of {{ $labels.instance }} is stalled"
          runbook: docs/help/troubleshooting.md#findings

      - alert: CausewayDamage
        expr: >
          (causeway_damage == 1)
          * on (instance) group_left (cluster) instance:cluster:info
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}{{ $labels.instance }} has damaged records ({{ $labels.part }}) that are not repaired"
          description: "Some reads at the node fail. No peer has sent it an intact copy."
          runbook: docs/help/troubleshooting.md#findings

      - alert: CausewayDamageFound
        expr: >
          (increase(causeway_damaged_records_total[1h]) > 0)
          * on (instance) group_left (cluster) instance:cluster:info
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}{{ $labels.instance }} found damaged records"
          description: "The node repairs them from its peers, but the cause remains. Check its disk."
          runbook: docs/help/troubleshooting.md#findings

      - alert: CausewayTwins
        expr: >
          (causeway_twins > 0)
          * on (instance) group_left (cluster) instance:cluster:info
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}{{ $labels.instance }} reports a duplicate node id ({{ $labels.of }})"
          description: "A copied volume was started, or two nodes were given the same id. The writes of both are kept; stop one."
          runbook: docs/help/troubleshooting.md#findings

      - alert: CausewayRestarts
        expr: >
          (changes(process_start_time_seconds{job="causeway"}[15m]) > 2)
          * on (instance) group_left (cluster) instance:cluster:info
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}{{ $labels.instance }} was started {{ $value }} times in 15 minutes"
          runbook: docs/help/troubleshooting.md#findings

      - alert: CausewayPeerAway
        expr: >
          (causeway_peer_away == 1)
          * on (instance) group_left (cluster) instance:cluster:info
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}{{ $labels.instance }} can't reach {{ $labels.peer }}"
          description: "The node still accepts writes. They reach the peer only later, unless a third node can reach both."
          runbook: docs/help/troubleshooting.md#findings

      - alert: CausewayPushesFail
        expr: >
          (sum by (instance, peer, outcome) (rate(causeway_pushes_total{outcome!="ok"}[5m])) > 0
          unless on (instance, peer) causeway_peer_away == 1)
          * on (instance) group_left (cluster) instance:cluster:info
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}{{ $labels.peer }} responds to {{ $labels.instance }}, but pushes to it fail: {{ $labels.outcome }}"
          runbook: docs/help/troubleshooting.md#findings

      - alert: CausewayOpsWait
        expr: >
          (causeway_peer_to_ship_oldest_seconds > 300 and deriv(causeway_peer_to_ship_ops[10m]) > 0)
          * on (instance) group_left (cluster) instance:cluster:info
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}The backlog from {{ $labels.instance }} to {{ $labels.peer }} is growing"
          description: "The oldest op has waited for {{ humanizeDuration $value }}."
          runbook: docs/help/troubleshooting.md#findings

      - alert: CausewayReplicationSlow
        expr: >
          (histogram_quantile(0.99,
            sum by (instance, peer, le) (rate(causeway_acknowledgement_latency_seconds_bucket[5m]))) > 2)
          * on (instance) group_left (cluster) instance:cluster:info
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}Replication from {{ $labels.instance }} to {{ $labels.peer }} is slow: p99 is {{ humanizeDuration $value }}"
          runbook: docs/help/troubleshooting.md#findings

      - alert: CausewayDeliveryBufferFills
        expr: >
          (causeway_delivery_buffer_ops / causeway_max_delivery_buffer_ops > 0.5
          or causeway_delivery_buffer_bytes / causeway_max_delivery_buffer_bytes > 0.5)
          * on (instance) group_left (cluster) instance:cluster:info
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}{{ $labels.instance }} holds many ops that wait for dependencies: {{ humanizePercentage $value }} of its buffer"
          runbook: docs/help/troubleshooting.md#findings

      - alert: CausewayOverloaded
        expr: >
          (sum by (instance) (rate(causeway_overload_refusals_total[5m])) > 0
          or sum by (instance) (rate(causeway_connections_refused_total[5m])) > 0)
          * on (instance) group_left (cluster) instance:cluster:info
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}{{ $labels.instance }} is overloaded, and rejects requests"
          runbook: docs/help/troubleshooting.md#findings

      - alert: CausewayDiskLow
        # The rule of the finding disk-low.
        expr: >
          (causeway_disk_free_bytes / causeway_disk_size_bytes
          and causeway_disk_free_bytes - causeway_disk_reserve_bytes < causeway_disk_size_bytes / 10
          unless causeway_disk_free_bytes - causeway_disk_reserve_bytes >= causeway_disk_bytes + 2 ^ 30)
          * on (instance) group_left (cluster) instance:cluster:info
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}The disk of {{ $labels.instance }} is almost full: {{ humanizePercentage $value }} are free"
          description: "With less than CAUSEWAY_MIN_FREE_BYTES free, the node rejects writes."
          runbook: docs/help/troubleshooting.md#findings

      - alert: CausewayDiskFills
        expr: >
          (predict_linear(causeway_disk_free_bytes[6h], 24 * 3600) < 0)
          * on (instance) group_left (cluster) instance:cluster:info
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}The disk of {{ $labels.instance }} will be full within a day at this rate"
          runbook: docs/help/troubleshooting.md#findings

      - alert: CausewayCertificateExpires
        expr: >
          ((causeway_tls_certificate_expires_timestamp_seconds > 0) - time() < 7 * 24 * 3600)
          * on (instance) group_left (cluster) instance:cluster:info
        labels: {severity: critical}
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}A certificate of {{ $labels.instance }} expires in {{ humanizeDuration $value }}"
          description: "Clients and peers that verify it will then fail to connect. causeway_tls_first_to_expire names it."
          runbook: docs/help/troubleshooting.md#findings

      - alert: CausewayFileBad
        expr: >
          (causeway_secret_file_bad == 1 or causeway_tokens_file_bad == 1 or causeway_tls_files_bad == 1)
          * on (instance) group_left (cluster) instance:cluster:info
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}{{ $labels.instance }} can't use a file with secrets, tokens or certificates"
          description: "The node keeps the previous content, and would fail to restart. Its log says which file, and why."
          runbook: docs/help/troubleshooting.md#findings

      - alert: CausewayConflictsGrow
        expr: >
          (causeway_conflicts > 0 and delta(causeway_conflicts[30m]) > 0)
          * on (instance) group_left (cluster) instance:cluster:info
        for: 30m
        labels: {severity: info}
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}The number of keys with conflicts keeps growing: {{ $value }}"
          runbook: docs/help/troubleshooting.md#findings

      - alert: CausewayClockSkew
        expr: >
          (max_over_time(causeway_clock_ahead_seconds[5m]) > 1)
          * on (instance) group_left (cluster) instance:cluster:info
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}Clocks differ: an op is {{ humanizeDuration $value }} ahead of the clock of {{ $labels.instance }}"
          runbook: docs/help/troubleshooting.md#findings

      - alert: CausewayClockOffset
        expr: >
          (abs(causeway_clock_offset_seconds) > 60)
          * on (instance) group_left (cluster) instance:cluster:info
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}The clock of {{ $labels.instance }} is {{ humanizeDuration $value }} from the members' median"
          runbook: docs/help/troubleshooting.md#findings

      - alert: CausewayRemovalStalled
        expr: >
          (causeway_horizon_lag_seconds > 3600)
          * on (instance) group_left (cluster) instance:cluster:info
        labels: {severity: info}
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}{{ $labels.instance }} can't remove expired values"
          runbook: docs/help/troubleshooting.md#findings

      - alert: CausewayDoublePops
        expr: >
          (increase(causeway_double_pops_total[15m]) > 0)
          * on (instance) group_left (cluster) instance:cluster:info
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}Consumers at {{ $labels.instance }} and at another node got the same jobs"
          description: "The finding double-pops names the queues. In a partition, only a database that requires a quorum prevents this."
          runbook: docs/help/troubleshooting.md#findings

      - alert: CausewayLostUpdates
        expr: >
          (increase(causeway_lost_updates_total[15m]) > 0)
          * on (instance) group_left (cluster) instance:cluster:info
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}{{ $labels.instance }} has noticed that concurrent updates hide each other"
          description: "The finding lost-updates names the keys. In a partition, only a database that requires a quorum prevents this."
          runbook: docs/help/troubleshooting.md#findings

      - alert: CausewayNoMajority
        expr: >
          (sum without (standing) (causeway_ordered_standing{standing="cut-off"}) > 0)
          * on (instance) group_left (cluster) instance:cluster:info
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}{{ $labels.instance }} has no quorum for its ordered databases"
          description: "The node rejects writes to them."
          runbook: docs/help/troubleshooting.md#findings

      - alert: CausewayWritesApart
        expr: >
          max by (job, namespace, cluster) (causeway_findings{kind="wrote-apart"}
            * on (instance) group_left (cluster) instance:cluster:info) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}A node can't tell whether both sides of a partition have written the same keys"
          description: "Ids, locks and jobs may have repeated. The finding wrote-apart names the node."
          runbook: docs/help/troubleshooting.md#findings

      - alert: CausewayVoterLags
        # Only the primary with a quorum counts: to a partitioned node, all members lag. The alert outlasts a change of the primary.
        expr: >
          max by (job, namespace, cluster, member) (
            (causeway_ordered_lagging == 1 and causeway_ordered_voter == 1
              and on (job, namespace, instance) causeway_primary == 1
              and on (job, namespace, instance) causeway_ordered_standing{standing="led"} == 1)
            * on (job, namespace, instance) group_left (cluster) causeway_build_info)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The voter {{ $labels.member }} of the cluster {{ $labels.cluster }} is unreachable or lags"
          description: "The ordered databases tolerate fewer failures of other voters meanwhile."
          runbook: docs/help/troubleshooting.md#findings

      - alert: CausewayUnordered
        expr: >
          (causeway_ordered_standing{standing="unordered"} == 1)
          * on (instance) group_left (cluster) instance:cluster:info
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}{{ $labels.instance }} is in no Raft group for its ordered databases: {{ $labels.standing }}"
          description: "A peer has no ordered databases, because of its settings or the default of its release. Ids, locks and jobs can repeat."
          runbook: docs/help/troubleshooting.md#findings

      - alert: CausewayTwoPrimaries
        # A side of a partition that writes without a quorum is normal, so its writer does not count.
        expr: >
          sum by (job, namespace, cluster) (causeway_build_info and on (job, namespace, instance) causeway_primary == 1
            unless on (job, namespace, instance) causeway_ordered_standing{standing="apart"} == 1) > 1
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "The cluster {{ $labels.cluster }} has {{ $value }} primaries"
          runbook: docs/help/troubleshooting.md#findings

      - alert: CausewayConcurrentOrderedWrites
        expr: >
          max by (job, namespace, cluster) (causeway_findings{kind="concurrent-ordered-writes"}
            * on (instance) group_left (cluster) instance:cluster:info) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}Both sides of a partition have written the same keys"
          description: "Ids, locks and jobs may have repeated. The finding concurrent-ordered-writes names the keys."
          runbook: docs/help/troubleshooting.md#findings

      - alert: CausewayOrderedSettingsDiffer
        expr: >
          (causeway_ordered_differing_peers > 0)
          * on (instance) group_left (cluster) instance:cluster:info
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}{{ $labels.instance }} and a peer have different settings for ordered databases"
          runbook: docs/help/troubleshooting.md#findings

      - alert: CausewayLimitRefusals
        expr: >
          (increase(causeway_redis_limit_refusals_total[15m]) > 0)
          * on (instance) group_left (cluster) instance:cluster:info
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}A limit of {{ $labels.instance }} rejects Redis commands: {{ $labels.setting }}"
          runbook: docs/help/troubleshooting.md#findings

      - alert: CausewayPeersRefused
        expr: >
          (sum by (instance, reason) (increase(causeway_peer_refusals_total{reason!="other-challenge"}[10m])) > 0)
          * on (instance) group_left (cluster) instance:cluster:info
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}{{ $labels.instance }} rejects unauthenticated peer requests: {{ $labels.reason }}"
          description: "A peer has no secret or a different one, or the sender is not a peer. None of these requests was accepted."
          runbook: docs/help/troubleshooting.md#findings

      - alert: CausewayLogLinesLost
        expr: >
          (increase(causeway_lost_log_lines_total[15m]) > 0)
          * on (instance) group_left (cluster) instance:cluster:info
        labels: {severity: warning}
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}The log of {{ $labels.instance }} has a gap"
          runbook: docs/help/troubleshooting.md#findings

      - alert: CausewaySpansLost
        expr: >
          (sum by (instance, reason) (rate(causeway_spans_lost_total[5m])) > 0)
          * on (instance) group_left (cluster) instance:cluster:info
        for: 10m
        labels: {severity: info}
        annotations:
          summary: "{{ with $labels.cluster }}{{ . }}: {{ end }}Traces of {{ $labels.instance }} have gaps: {{ $labels.reason }}"
          runbook: docs/help/troubleshooting.md#findings
