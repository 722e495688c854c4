# Checks that each alert fires on its condition, and not earlier: promtool test rules deploy/prometheus/alerts-test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: three healthy nodes raise no alert
    interval: 1m
    input_series:
      - {series: 'causeway_build_info{instance="a",cluster="shop"}', values: '1'}
      - {series: 'up{job="causeway",instance="a"}', values: '1x120'}
      - {series: 'causeway_read_only{instance="a"}', values: '0x120'}
      - {series: 'causeway_damage{instance="a",part="keys"}', values: '0x50 1 0x70'}
      - {series: 'causeway_damage{instance="a",part="log"}', values: '0x120'}
      - {series: 'causeway_damaged_records_total{instance="a"}', values: '7x120'}
      - {series: 'causeway_twins{instance="a",of="self"}', values: '0x120'}
      - {series: 'causeway_twins{instance="a",of="others"}', values: '0x120'}
      - {series: 'causeway_peer_away{instance="a",peer="node1"}', values: '0x120'}
      - {series: 'causeway_pushes_total{instance="a",peer="node1",outcome="ok"}', values: '0+100x120'}
      - {series: 'causeway_pushes_total{instance="a",peer="node1",outcome="timeout"}', values: '1x120'}
      - {series: 'causeway_peer_to_ship_ops{instance="a",peer="node1"}', values: '5 0 9 0 3 0x115'}
      - {series: 'causeway_peer_to_ship_oldest_seconds{instance="a",peer="node1"}', values: '0.1 0 0.1 0x117'}
      - {series: 'causeway_acknowledgement_latency_seconds_bucket{instance="a",peer="node1",le="0.005"}', values: '0+990x120'}
      - {series: 'causeway_acknowledgement_latency_seconds_bucket{instance="a",peer="node1",le="+Inf"}', values: '0+990x120'}
      - {series: 'causeway_delivery_buffer_ops{instance="a"}', values: '0 10 0x118'}
      - {series: 'causeway_max_delivery_buffer_ops{instance="a"}', values: '1000x120'}
      - {series: 'causeway_overload_refusals_total{instance="a",limit="waiting"}', values: '7x120'}
      - {series: 'causeway_connections_refused_total{instance="a",listener="clients"}', values: '0x120'}
      - {series: 'causeway_disk_free_bytes{instance="a"}', values: '900x120'}
      - {series: 'causeway_disk_size_bytes{instance="a"}', values: '1000x120'}
      - {series: 'causeway_conflicts{instance="a"}', values: '3x120'}
      - {series: 'causeway_clock_ahead_seconds{instance="a"}', values: '0.02x120'}
      - {series: 'causeway_clock_offset_seconds{instance="a"}', values: '-0.5x120'}
      - {series: 'causeway_horizon_lag_seconds{instance="a"}', values: '1x120'}
      - {series: 'causeway_peer_refusals_total{instance="a",reason="wrong-mac"}', values: '3x120'}
      - {series: 'causeway_peer_refusals_total{instance="a",reason="other-challenge"}', values: '0x100 2x20'}
      - {series: 'causeway_ordered_standing{instance="a",standing="led"}', values: '1x50 0 1x70'}
      - {series: 'causeway_ordered_standing{instance="a",standing="searching"}', values: '0x50 1 0x70'}
      - {series: 'causeway_ordered_standing{instance="a",standing="cut-off"}', values: '0x120'}
      - {series: 'causeway_ordered_standing{instance="a",standing="unordered"}', values: '0x120'}
      - {series: 'causeway_ordered_apart_writes_total{instance="a"}', values: '4x120'}
      - {series: 'causeway_secret_file_bad{instance="a"}', values: '0x120'}
      - {series: 'causeway_tokens_file_bad{instance="a"}', values: '0x50 1 0x70'}
      - {series: 'causeway_spans_lost_total{instance="a",reason="collector"}', values: '0x120'}
      - {series: 'process_start_time_seconds{job="causeway",instance="a"}', values: '100x60 200x60'}
    promql_expr_test:
      - {expr: 'count(ALERTS)', eval_time: 2m}
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 119m}
    alert_rule_test: []

  - name: a node that is gone, and one with a failed commit
    interval: 1m
    input_series:
      - {series: 'causeway_build_info{instance="a",cluster="shop"}', values: '1'}
      - {series: 'causeway_build_info{instance="b",cluster="shop"}', values: '1'}
      - {series: 'up{job="causeway",instance="a"}', values: '1 0x10'}
      - {series: 'causeway_read_only{instance="b"}', values: '0 1x10'}
    alert_rule_test:
      - {alertname: CausewayNodeDown, eval_time: 1m}
      - alertname: CausewayNodeDown
        eval_time: 3m
        exp_alerts:
          - exp_labels: {cluster: shop, severity: critical, job: causeway, instance: a}
            exp_annotations:
              summary: "shop: a is unreachable"
              description: "The other nodes accept reads and writes. Writes that only this node has replicate when it is back."
              runbook: docs/help/troubleshooting.md#findings
      - alertname: CausewayReadOnly
        eval_time: 1m
        exp_alerts:
          - exp_labels: {cluster: shop, severity: critical, instance: b}
            exp_annotations:
              summary: "shop: b is read-only"
              description: "A commit failed. The node rejects writes and the ops of its peers until it is restarted."
              runbook: docs/help/troubleshooting.md#findings

  # In Kubernetes, targets are pods. A deleted pod is no longer a target, and a recreated pod has a new address.
  - name: pods that are deleted, recreated, or hung
    interval: 1m
    input_series:
      - {series: 'causeway_build_info{instance="10.0.0.10:8000",cluster="shop"}', values: '1'}
      - {series: 'causeway_build_info{instance="10.0.0.11:8000",cluster="shop"}', values: '1'}
      - {series: 'causeway_build_info{instance="10.0.0.12:8000",cluster="shop"}', values: '1'}
      - {series: 'causeway_build_info{instance="10.0.0.22:8000",cluster="shop"}', values: '1'}
      - {series: 'causeway_build_info{instance="10.0.0.13:8000",cluster="shop"}', values: '1'}
      - {series: 'causeway_build_info{instance="10.0.1.11:8000",cluster="shop"}', values: '1'}
      - {series: 'up{job="causeway",namespace="a",pod="causeway-0",instance="10.0.0.10:8000"}', values: '1x20'}
      - {series: 'up{job="causeway",namespace="a",pod="causeway-1",instance="10.0.0.11:8000"}', values: '1 1 stale'}
      - {series: 'up{job="causeway",namespace="a",pod="causeway-2",instance="10.0.0.12:8000"}', values: '1 1 stale'}
      - {series: 'up{job="causeway",namespace="a",pod="causeway-2",instance="10.0.0.22:8000"}', values: '_ _ _ 1x17'}
      - {series: 'up{job="causeway",namespace="a",pod="causeway-3",instance="10.0.0.13:8000"}', values: '1 1 0x18'}
      - {series: 'causeway_peer_away{job="causeway",namespace="a",pod="causeway-0",instance="10.0.0.10:8000",peer="node1"}', values: '0 0 1x18'}
      - {series: 'causeway_peer_away{job="causeway",namespace="a",pod="causeway-0",instance="10.0.0.10:8000",peer="node2"}', values: '0 0 1 0x17'}
      - {series: 'causeway_peer_away{job="causeway",namespace="a",pod="causeway-0",instance="10.0.0.10:8000",peer="node3"}', values: '0 0 1x18'}
      - {series: 'causeway_peer_away{job="causeway",namespace="a",pod="causeway-2",instance="10.0.0.22:8000",peer="node0"}', values: '_ _ _ 0x17'}
      - {series: 'causeway_peer_away{job="causeway",namespace="a",pod="causeway-2",instance="10.0.0.22:8000",peer="node1"}', values: '_ _ _ 1x17'}
      - {series: 'causeway_peer_away{job="causeway",namespace="a",pod="causeway-2",instance="10.0.0.22:8000",peer="node3"}', values: '_ _ _ 1x17'}
      # Another cluster has a node with the same name.
      - {series: 'up{job="causeway",namespace="b",pod="causeway-1",instance="10.0.1.11:8000"}', values: '1x20'}
    alert_rule_test:
      - {alertname: CausewayNodeDown, eval_time: 2m}
      - alertname: CausewayNodeDown
        eval_time: 10m
        exp_alerts:
          - exp_labels: {cluster: shop, severity: critical, job: causeway, namespace: a, peer: node1}
            exp_annotations:
              summary: "shop: node1 is unreachable"
              description: "The other nodes accept reads and writes. Writes that only this node has replicate when it is back."
              runbook: docs/help/troubleshooting.md#findings
          - exp_labels: {cluster: shop, severity: critical, job: causeway, namespace: a, pod: causeway-3, instance: "10.0.0.13:8000"}
            exp_annotations:
              summary: "shop: 10.0.0.13:8000 is unreachable"
              description: "The other nodes accept reads and writes. Writes that only this node has replicate when it is back."
              runbook: docs/help/troubleshooting.md#findings
      - {alertname: CausewayNotScraped, eval_time: 10m}

  - name: a pod that is cut off from the others, and one that was removed from the list of the first of them
    interval: 1m
    input_series:
      - {series: 'causeway_build_info{instance="10.0.0.10:8000",cluster="shop"}', values: '1'}
      - {series: 'causeway_build_info{instance="10.0.0.11:8000",cluster="shop"}', values: '1'}
      - {series: 'causeway_build_info{instance="10.0.0.12:8000",cluster="shop"}', values: '1'}
      - {series: 'up{job="causeway",namespace="a",pod="causeway-0",instance="10.0.0.10:8000"}', values: '1x20'}
      - {series: 'up{job="causeway",namespace="a",pod="causeway-1",instance="10.0.0.11:8000"}', values: '1x20'}
      - {series: 'up{job="causeway",namespace="a",pod="causeway-2",instance="10.0.0.12:8000"}', values: '1x20'}
      - {series: 'causeway_peer_away{job="causeway",namespace="a",pod="causeway-0",instance="10.0.0.10:8000",peer="node1"}', values: '1x20'}
      - {series: 'causeway_peer_away{job="causeway",namespace="a",pod="causeway-0",instance="10.0.0.10:8000",peer="node2"}', values: '0x20'}
      - {series: 'causeway_peer_away{job="causeway",namespace="a",pod="causeway-0",instance="10.0.0.10:8000",peer="node3"}', values: '1x20'}
      - {series: 'causeway_peer_away{job="causeway",namespace="a",pod="causeway-1",instance="10.0.0.11:8000",peer="node0"}', values: '1x20'}
      - {series: 'causeway_peer_away{job="causeway",namespace="a",pod="causeway-1",instance="10.0.0.11:8000",peer="node2"}', values: '1x20'}
      - {series: 'causeway_peer_away{job="causeway",namespace="a",pod="causeway-1",instance="10.0.0.11:8000",peer="node3"}', values: '1x20'}
      - {series: 'causeway_peer_away{job="causeway",namespace="a",pod="causeway-2",instance="10.0.0.12:8000",peer="node0"}', values: '0x20'}
      - {series: 'causeway_peer_away{job="causeway",namespace="a",pod="causeway-2",instance="10.0.0.12:8000",peer="node1"}', values: '1x20'}
    alert_rule_test:
      - {alertname: CausewayNodeDown, eval_time: 10m}

  - name: targets that are listed, of which one is gone
    interval: 1m
    input_series:
      - {series: 'causeway_build_info{instance="node0:8000",cluster="shop"}', values: '1'}
      - {series: 'causeway_build_info{instance="node1:8000",cluster="shop"}', values: '1'}
      - {series: 'up{job="causeway",instance="node0:8000"}', values: '1x10'}
      - {series: 'up{job="causeway",instance="node1:8000"}', values: '1 1 0x8'}
      - {series: 'causeway_peer_away{job="causeway",instance="node0:8000",peer="node1"}', values: '0 0 1x8'}
    alert_rule_test:
      - alertname: CausewayNodeDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: {cluster: shop, severity: critical, job: causeway, instance: "node1:8000"}
            exp_annotations:
              summary: "shop: node1:8000 is unreachable"
              description: "The other nodes accept reads and writes. Writes that only this node has replicate when it is back."
              runbook: docs/help/troubleshooting.md#findings

  - name: all pods are gone
    interval: 1m
    input_series:
      - {series: 'causeway_build_info{instance="10.0.0.10:8000",cluster="shop"}', values: '1'}
      - {series: 'up{job="causeway",namespace="shop",pod="causeway-0",instance="10.0.0.10:8000"}', values: '1 1 stale'}
    alert_rule_test:
      - {alertname: CausewayNotScraped, eval_time: 2m}
      - alertname: CausewayNotScraped
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: critical, job: causeway}
            exp_annotations:
              summary: "Prometheus finds no node"
              description: "All nodes are gone, or service discovery does not find them. No other alert can fire for them."
              runbook: docs/help/troubleshooting.md#findings

  - name: records that are damaged, and stay so
    interval: 1m
    input_series:
      - {series: 'causeway_build_info{instance="a",cluster="shop"}', values: '1'}
      - {series: 'causeway_damage{instance="a",part="keys"}', values: '0 1x10'}
      - {series: 'causeway_damaged_records_total{instance="a"}', values: '0 2x10'}
    alert_rule_test:
      - alertname: CausewayDamage
        eval_time: 2m
        exp_alerts: []
      - alertname: CausewayDamage
        eval_time: 4m
        exp_alerts:
          - exp_labels: {cluster: shop, severity: critical, instance: a, part: keys}
            exp_annotations:
              summary: "shop: a has damaged records (keys) that are not repaired"
              description: "Some reads at the node fail. No peer has sent it an intact copy."
              runbook: docs/help/troubleshooting.md#findings
      - alertname: CausewayDamageFound
        eval_time: 2m
        exp_alerts:
          - exp_labels: {cluster: shop, severity: warning, instance: a}
            exp_annotations:
              summary: "shop: a found damaged records"
              description: "The node repairs them from its peers, but the cause remains. Check its disk."
              runbook: docs/help/troubleshooting.md#findings

  - name: a copied volume that was started
    interval: 1m
    input_series:
      - {series: 'causeway_build_info{instance="a",cluster="shop"}', values: '1'}
      - {series: 'causeway_build_info{instance="b",cluster="shop"}', values: '1'}
      - {series: 'causeway_twins{instance="a",of="self"}', values: '0 1 1 0x10'}
      - {series: 'causeway_twins{instance="b",of="others"}', values: '0 1 1 0x10'}
    alert_rule_test:
      - {alertname: CausewayTwins, eval_time: 0m}
      - alertname: CausewayTwins
        eval_time: 1m
        exp_alerts:
          - exp_labels: {cluster: shop, severity: warning, instance: a, of: self}
            exp_annotations:
              summary: "shop: a reports a duplicate node id (self)"
              description: "A copied volume was started, or two nodes were given the same id. The writes of both are kept; stop one."
              runbook: docs/help/troubleshooting.md#findings
          - exp_labels: {cluster: shop, severity: warning, instance: b, of: others}
            exp_annotations:
              summary: "shop: b reports a duplicate node id (others)"
              description: "A copied volume was started, or two nodes were given the same id. The writes of both are kept; stop one."
              runbook: docs/help/troubleshooting.md#findings
      - {alertname: CausewayTwins, eval_time: 5m}

  - name: a node that is started again and again
    interval: 1m
    input_series:
      - {series: 'causeway_build_info{instance="a",cluster="shop"}', values: '1'}
      - {series: 'process_start_time_seconds{job="causeway",instance="a"}', values: '100 100 200 300 400x10'}
    alert_rule_test:
      - {alertname: CausewayRestarts, eval_time: 3m}
      - alertname: CausewayRestarts
        eval_time: 5m
        exp_alerts:
          - exp_labels: {cluster: shop, severity: warning, job: causeway, instance: a}
            exp_annotations:
              summary: "shop: a was started 3 times in 15 minutes"
              runbook: docs/help/troubleshooting.md#findings

  - name: a partition
    interval: 1m
    input_series:
      - {series: 'causeway_build_info{instance="a",cluster="shop"}', values: '1'}
      - {series: 'causeway_peer_away{instance="a",peer="node1"}', values: '0 1x30'}
      - {series: 'causeway_peer_to_ship_ops{instance="a",peer="node1"}', values: '0 0+10x30'}
      - {series: 'causeway_peer_to_ship_oldest_seconds{instance="a",peer="node1"}', values: '0 0+60x30'}
      - {series: 'causeway_pushes_total{instance="a",peer="node1",outcome="connect"}', values: '0+100x31'}
    alert_rule_test:
      - {alertname: CausewayPeerAway, eval_time: 1m}
      - alertname: CausewayPeerAway
        eval_time: 3m
        exp_alerts:
          - exp_labels: {cluster: shop, severity: warning, instance: a, peer: node1}
            exp_annotations:
              summary: "shop: a can't reach node1"
              description: "The node still accepts writes. They reach the peer only later, unless a third node can reach both."
              runbook: docs/help/troubleshooting.md#findings
      - {alertname: CausewayOpsWait, eval_time: 10m}
      - alertname: CausewayOpsWait
        eval_time: 15m
        exp_alerts:
          - exp_labels: {cluster: shop, severity: warning, instance: a, peer: node1}
            exp_annotations:
              summary: "shop: The backlog from a to node1 is growing"
              description: "The oldest op has waited for 14m 0s."
              runbook: docs/help/troubleshooting.md#findings
      # The alert for the unreachable peer already covers this.
      - {alertname: CausewayPushesFail, eval_time: 30m}

  - name: a peer that refuses writes, or acknowledges them late
    interval: 1m
    input_series:
      - {series: 'causeway_build_info{instance="a",cluster="shop"}', values: '1'}
      - {series: 'causeway_peer_away{instance="a",peer="node1"}', values: '0x30'}
      - {series: 'causeway_pushes_total{instance="a",peer="node1",outcome="malformed"}', values: '0+6x30'}
      - {series: 'causeway_acknowledgement_latency_seconds_bucket{instance="a",peer="node2",le="0.005"}', values: '0x30'}
      - {series: 'causeway_acknowledgement_latency_seconds_bucket{instance="a",peer="node2",le="4"}', values: '0+100x30'}
      - {series: 'causeway_acknowledgement_latency_seconds_bucket{instance="a",peer="node2",le="+Inf"}', values: '0+100x30'}
    alert_rule_test:
      - {alertname: CausewayPushesFail, eval_time: 5m}
      - alertname: CausewayPushesFail
        eval_time: 15m
        exp_alerts:
          - exp_labels: {cluster: shop, severity: warning, instance: a, peer: node1, outcome: malformed}
            exp_annotations:
              summary: "shop: node1 responds to a, but pushes to it fail: malformed"
              runbook: docs/help/troubleshooting.md#findings
      - {alertname: CausewayReplicationSlow, eval_time: 5m}
      - alertname: CausewayReplicationSlow
        eval_time: 15m
        exp_alerts:
          - exp_labels: {cluster: shop, severity: warning, instance: a, peer: node2}
            exp_annotations:
              summary: "shop: Replication from a to node2 is slow: p99 is 3.96s"
              runbook: docs/help/troubleshooting.md#findings

  - name: limits
    interval: 1m
    input_series:
      - {series: 'causeway_build_info{instance="a",cluster="shop"}', values: '1'}
      - {series: 'causeway_build_info{instance="b",cluster="shop"}', values: '1'}
      - {series: 'causeway_delivery_buffer_ops{instance="a"}', values: '0 600x10'}
      - {series: 'causeway_max_delivery_buffer_ops{instance="a"}', values: '1000x10'}
      - {series: 'causeway_delivery_buffer_bytes{instance="b"}', values: '0 700x10'}
      - {series: 'causeway_max_delivery_buffer_bytes{instance="b"}', values: '1000x10'}
      - {series: 'causeway_overload_refusals_total{instance="a",limit="waiting"}', values: '0 10 20x10'}
      - {series: 'causeway_connections_refused_total{instance="b",listener="clients"}', values: '0 10 20x10'}
    alert_rule_test:
      - {alertname: CausewayDeliveryBufferFills, eval_time: 1m}
      - alertname: CausewayDeliveryBufferFills
        eval_time: 3m
        exp_alerts:
          - exp_labels: {cluster: shop, severity: warning, instance: a}
            exp_annotations:
              summary: "shop: a holds many ops that wait for dependencies: 60% of its buffer"
              runbook: docs/help/troubleshooting.md#findings
          - exp_labels: {cluster: shop, severity: warning, instance: b}
            exp_annotations:
              summary: "shop: b holds many ops that wait for dependencies: 70% of its buffer"
              runbook: docs/help/troubleshooting.md#findings
      - {alertname: CausewayOverloaded, eval_time: 1m}
      - alertname: CausewayOverloaded
        eval_time: 3m
        exp_alerts:
          - exp_labels: {cluster: shop, severity: warning, instance: a}
            exp_annotations:
              summary: "shop: a is overloaded, and rejects requests"
              runbook: docs/help/troubleshooting.md#findings
          - exp_labels: {cluster: shop, severity: warning, instance: b}
            exp_annotations:
              summary: "shop: b is overloaded, and rejects requests"
              runbook: docs/help/troubleshooting.md#findings

  - name: a disk
    interval: 1m
    input_series:
      - {series: 'causeway_build_info{instance="a",cluster="shop"}', values: '1'}
      - {series: 'causeway_disk_free_bytes{instance="a"}', values: '1000-2x500'}
      - {series: 'causeway_disk_size_bytes{instance="a"}', values: '2000x500'}
      - {series: 'causeway_disk_reserve_bytes{instance="a"}', values: '0x500'}
    alert_rule_test:
      - {alertname: CausewayDiskFills, eval_time: 20m}
      - alertname: CausewayDiskFills
        eval_time: 2h
        exp_alerts:
          - exp_labels: {cluster: shop, severity: warning, instance: a}
            exp_annotations:
              summary: "shop: The disk of a will be full within a day at this rate"
              runbook: docs/help/troubleshooting.md#findings
      - {alertname: CausewayDiskLow, eval_time: 6h}
      - alertname: CausewayDiskLow
        eval_time: 7h
        exp_alerts:
          - exp_labels: {cluster: shop, severity: critical, instance: a}
            exp_annotations:
              summary: "shop: The disk of a is almost full: 8% are free"
              description: "With less than CAUSEWAY_MIN_FREE_BYTES free, the node rejects writes."
              runbook: docs/help/troubleshooting.md#findings

  - name: refused peers
    interval: 1m
    input_series:
      - {series: 'causeway_build_info{instance="a",cluster="shop"}', values: '1'}
      - {series: 'causeway_peer_refusals_total{instance="a",reason="wrong-mac"}', values: '0x10 1x30'}
      - {series: 'causeway_peer_refusals_total{instance="a",reason="other-challenge"}', values: '0+2x40'}
    alert_rule_test:
      - {alertname: CausewayPeersRefused, eval_time: 10m}
      # A single refusal raises the alert.
      - alertname: CausewayPeersRefused
        eval_time: 12m
        exp_alerts:
          - exp_labels: {cluster: shop, severity: warning, instance: a, reason: wrong-mac}
            exp_annotations:
              summary: "shop: a rejects unauthenticated peer requests: wrong-mac"
              description: "A peer has no secret or a different one, or the sender is not a peer. None of these requests was accepted."
              runbook: docs/help/troubleshooting.md#findings
      - {alertname: CausewayPeersRefused, eval_time: 30m}

  - name: certificates and other files
    interval: 1m
    input_series:
      - {series: 'causeway_build_info{instance="a",cluster="shop"}', values: '1x6000'}
      - {series: 'causeway_build_info{instance="b",cluster="shop"}', values: '1x6000'}
      # The certificate of a expires in ten days; b has no certificate.
      - {series: 'causeway_tls_certificate_expires_timestamp_seconds{instance="a"}', values: '864000x6000'}
      - {series: 'causeway_tls_certificate_expires_timestamp_seconds{instance="b"}', values: '0x6000'}
      - {series: 'causeway_secret_file_bad{instance="a"}', values: '0x60'}
      - {series: 'causeway_tls_files_bad{instance="a"}', values: '0x9 1x50'}
      - {series: 'causeway_tokens_file_bad{instance="b"}', values: '0x19 1x40'}
    alert_rule_test:
      - {alertname: CausewayCertificateExpires, eval_time: 71h}
      - alertname: CausewayCertificateExpires
        eval_time: 96h
        exp_alerts:
          - exp_labels: {cluster: shop, severity: critical, instance: a}
            exp_annotations:
              summary: "shop: A certificate of a expires in 6d 0h 0m 0s"
              description: "Clients and peers that verify it will then fail to connect. causeway_tls_first_to_expire names it."
              runbook: docs/help/troubleshooting.md#findings
      - {alertname: CausewayFileBad, eval_time: 10m}
      - alertname: CausewayFileBad
        eval_time: 12m
        exp_alerts:
          - exp_labels: {cluster: shop, severity: warning, instance: a}
            exp_annotations:
              summary: "shop: a can't use a file with secrets, tokens or certificates"
              description: "The node keeps the previous content, and would fail to restart. Its log says which file, and why."
              runbook: docs/help/troubleshooting.md#findings

  - name: conflicts, clocks and traces
    interval: 1m
    input_series:
      - {series: 'causeway_build_info{instance="a",cluster="shop"}', values: '1'}
      - {series: 'causeway_conflicts{instance="a"}', values: '0+1x90'}
      - {series: 'causeway_clock_ahead_seconds{instance="a"}', values: '0 2.5 0 2.5 0 2.5 0 2.5 0 2.5 0 2.5 0x80'}
      - {series: 'causeway_spans_lost_total{instance="a",reason="collector"}', values: '0+5x90'}
    alert_rule_test:
      - {alertname: CausewayConflictsGrow, eval_time: 20m}
      - alertname: CausewayConflictsGrow
        eval_time: 40m
        exp_alerts:
          - exp_labels: {cluster: shop, severity: info, instance: a}
            exp_annotations:
              summary: "shop: The number of keys with conflicts keeps growing: 40"
              runbook: docs/help/troubleshooting.md#findings
      - {alertname: CausewayClockSkew, eval_time: 4m}
      - alertname: CausewayClockSkew
        eval_time: 10m
        exp_alerts:
          - exp_labels: {cluster: shop, severity: warning, instance: a}
            exp_annotations:
              summary: "shop: Clocks differ: an op is 2.5s ahead of the clock of a"
              runbook: docs/help/troubleshooting.md#findings
      - {alertname: CausewayClockSkew, eval_time: 30m}
      - {alertname: CausewaySpansLost, eval_time: 5m}
      - alertname: CausewaySpansLost
        eval_time: 20m
        exp_alerts:
          - exp_labels: {cluster: shop, severity: info, instance: a, reason: collector}
            exp_annotations:
              summary: "shop: Traces of a have gaps: collector"
              runbook: docs/help/troubleshooting.md#findings

  - name: a disk and a log that hang for a while
    interval: 1m
    input_series:
      - {series: 'causeway_build_info{instance="a",cluster="shop"}', values: '1'}
      - {series: 'causeway_service_state{instance="a",state="stalled"}', values: '0 0 1 1 0x30'}
      - {series: 'causeway_service_state{instance="a",state="serving"}', values: '1 1 0 0 1x30'}
      - {series: 'causeway_lost_log_lines_total{instance="a"}', values: '0 0 7x30'}
    alert_rule_test:
      - alertname: CausewayDiskStalled
        eval_time: 3m
        exp_alerts:
          - exp_labels: {cluster: shop, severity: critical, instance: a, state: stalled}
            exp_annotations:
              summary: "shop: The disk of a is stalled"
              runbook: docs/help/troubleshooting.md#findings
      - {alertname: CausewayDiskStalled, eval_time: 5m}
      - alertname: CausewayLogLinesLost
        eval_time: 3m
        exp_alerts:
          - exp_labels: {cluster: shop, severity: warning, instance: a}
            exp_annotations:
              summary: "shop: The log of a has a gap"
              runbook: docs/help/troubleshooting.md#findings
      - {alertname: CausewayLogLinesLost, eval_time: 20m}

  - name: a clock that is two hours behind, and a horizon that stands still
    interval: 1m
    input_series:
      - {series: 'causeway_build_info{instance="a",cluster="shop"}', values: '1'}
      - {series: 'causeway_clock_offset_seconds{instance="a"}', values: '-7200x10 0x60'}
      - {series: 'causeway_horizon_lag_seconds{instance="a"}', values: '0+60x70'}
    alert_rule_test:
      - {alertname: CausewayClockOffset, eval_time: 4m}
      - alertname: CausewayClockOffset
        eval_time: 6m
        exp_alerts:
          - exp_labels: {cluster: shop, severity: warning, instance: a}
            exp_annotations:
              summary: "shop: The clock of a is 2h 0m 0s from the members' median"
              runbook: docs/help/troubleshooting.md#findings
      - {alertname: CausewayClockOffset, eval_time: 12m}
      - {alertname: CausewayRemovalStalled, eval_time: 60m}
      - alertname: CausewayRemovalStalled
        eval_time: 61m
        exp_alerts:
          - exp_labels: {cluster: shop, severity: info, instance: a}
            exp_annotations:
              summary: "shop: a can't remove expired values"
              runbook: docs/help/troubleshooting.md#findings

  - name: one command over a limit
    interval: 1m
    input_series:
      - {series: 'causeway_build_info{instance="a",cluster="shop"}', values: '1'}
      - {series: 'causeway_redis_limit_refusals_total{instance="a",setting="CAUSEWAY_MAX_ENTRIES"}', values: '0x5 1x30'}
    alert_rule_test:
      - {alertname: CausewayLimitRefusals, eval_time: 5m}
      - alertname: CausewayLimitRefusals
        eval_time: 7m
        exp_alerts:
          - exp_labels: {cluster: shop, severity: warning, instance: a, setting: CAUSEWAY_MAX_ENTRIES}
            exp_annotations:
              summary: "shop: A limit of a rejects Redis commands: CAUSEWAY_MAX_ENTRIES"
              runbook: docs/help/troubleshooting.md#findings
      - {alertname: CausewayLimitRefusals, eval_time: 25m}

  - name: one job that two nodes have popped
    interval: 1m
    input_series:
      - {series: 'causeway_build_info{instance="a",cluster="shop"}', values: '1'}
      - {series: 'causeway_double_pops_total{instance="a"}', values: '0x5 1x30'}
    alert_rule_test:
      - {alertname: CausewayDoublePops, eval_time: 5m}
      - alertname: CausewayDoublePops
        eval_time: 7m
        exp_alerts:
          - exp_labels: {cluster: shop, severity: warning, instance: a}
            exp_annotations:
              summary: "shop: Consumers at a and at another node got the same jobs"
              description: "The finding double-pops names the queues. In a partition, only a database that requires a quorum prevents this."
              runbook: docs/help/troubleshooting.md#findings
      - {alertname: CausewayDoublePops, eval_time: 25m}

  - name: one update that another has hidden
    interval: 1m
    input_series:
      - {series: 'causeway_build_info{instance="a",cluster="shop"}', values: '1'}
      - {series: 'causeway_lost_updates_total{instance="a"}', values: '0x5 1x30'}
    alert_rule_test:
      - {alertname: CausewayLostUpdates, eval_time: 5m}
      - alertname: CausewayLostUpdates
        eval_time: 7m
        exp_alerts:
          - exp_labels: {cluster: shop, severity: warning, instance: a}
            exp_annotations:
              summary: "shop: a has noticed that concurrent updates hide each other"
              description: "The finding lost-updates names the keys. In a partition, only a database that requires a quorum prevents this."
              runbook: docs/help/troubleshooting.md#findings
      - {alertname: CausewayLostUpdates, eval_time: 25m}

  - name: one node refuses ordered writes, and later another writes apart, which is normal until a finding says otherwise
    interval: 1m
    input_series:
      - {series: 'causeway_build_info{instance="a",cluster="shop"}', values: '1'}
      - {series: 'causeway_build_info{instance="b",cluster="shop"}', values: '1'}
      - {series: 'causeway_ordered_standing{instance="a",standing="cut-off"}', values: '0 1 0 1 1 0x25'}
      - {series: 'causeway_ordered_standing{instance="a",standing="apart"}', values: '0x30'}
      - {series: 'causeway_ordered_standing{instance="b",standing="apart"}', values: '0x5 1 1 0x23'}
      - {series: 'causeway_ordered_apart_writes_total{instance="b"}', values: '0x5 3x25'}
      - {series: 'causeway_findings{instance="b",kind="wrote-apart",severity="warning"}', values: '0x8 1x14 0x6'}
    alert_rule_test:
      - {alertname: CausewayNoMajority, eval_time: 1m}
      - alertname: CausewayNoMajority
        eval_time: 4m
        exp_alerts:
          - exp_labels: {cluster: shop, severity: critical, instance: a}
            exp_annotations:
              summary: "shop: a has no quorum for its ordered databases"
              description: "The node rejects writes to them."
              runbook: docs/help/troubleshooting.md#findings
      - {alertname: CausewayNoMajority, eval_time: 7m}
      - {alertname: CausewayWritesApart, eval_time: 8m}
      - alertname: CausewayWritesApart
        eval_time: 10m
        exp_alerts:
          - exp_labels: {cluster: shop, severity: warning}
            exp_annotations:
              summary: "shop: A node can't tell whether both sides of a partition have written the same keys"
              description: "Ids, locks and jobs may have repeated. The finding wrote-apart names the node."
              runbook: docs/help/troubleshooting.md#findings
      - {alertname: CausewayWritesApart, eval_time: 25m}

  - name: a voter lags across a handover; a learner, a follower's view and the view of a side apart don't count
    interval: 1m
    input_series:
      - {series: 'causeway_build_info{instance="a",cluster="shop"}', values: '1x10'}
      - {series: 'causeway_build_info{instance="b",cluster="shop"}', values: '1x10'}
      - {series: 'causeway_build_info{instance="c",cluster="shop"}', values: '1x10'}
      - {series: 'causeway_primary{instance="a"}', values: '1x2 0x7'}
      - {series: 'causeway_primary{instance="b"}', values: '0x2 1x7'}
      - {series: 'causeway_primary{instance="c"}', values: '1x10'}
      - {series: 'causeway_ordered_standing{instance="a",standing="led"}', values: '1x10'}
      - {series: 'causeway_ordered_standing{instance="b",standing="led"}', values: '1x10'}
      - {series: 'causeway_ordered_standing{instance="c",standing="led"}', values: '0x10'}
      - {series: 'causeway_ordered_voter{instance="a",member="node2"}', values: '1x10'}
      - {series: 'causeway_ordered_lagging{instance="a",member="node2"}', values: '1x10'}
      - {series: 'causeway_ordered_voter{instance="b",member="node2"}', values: '1x10'}
      - {series: 'causeway_ordered_lagging{instance="b",member="node2"}', values: '1x7 0x2'}
      - {series: 'causeway_ordered_voter{instance="b",member="node3"}', values: '0x10'}
      - {series: 'causeway_ordered_lagging{instance="b",member="node3"}', values: '1x10'}
      - {series: 'causeway_ordered_voter{instance="c",member="node0"}', values: '1x10'}
      - {series: 'causeway_ordered_lagging{instance="c",member="node0"}', values: '1x10'}
    alert_rule_test:
      - {alertname: CausewayVoterLags, eval_time: 4m}
      - alertname: CausewayVoterLags
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: shop, member: node2}
            exp_annotations:
              summary: "The voter node2 of the cluster shop is unreachable or lags"
              description: "The ordered databases tolerate fewer failures of other voters meanwhile."
              runbook: docs/help/troubleshooting.md#findings
      - {alertname: CausewayVoterLags, eval_time: 9m}

  - name: a node stays unordered for longer than a rollout
    interval: 1m
    input_series:
      - {series: 'causeway_build_info{instance="a",cluster="shop"}', values: '1'}
      - {series: 'causeway_build_info{instance="b",cluster="shop"}', values: '1'}
      - {series: 'causeway_ordered_standing{instance="a",standing="unordered"}', values: '1x35 0x5'}
      - {series: 'causeway_ordered_standing{instance="b",standing="unordered"}', values: '1x20 0x20'}
    alert_rule_test:
      - {alertname: CausewayUnordered, eval_time: 29m}
      - alertname: CausewayUnordered
        eval_time: 31m
        exp_alerts:
          - exp_labels: {cluster: shop, severity: warning, instance: a, standing: unordered}
            exp_annotations:
              summary: "shop: a is in no Raft group for its ordered databases: unordered"
              description: "A peer has no ordered databases, because of its settings or the default of its release. Ids, locks and jobs can repeat."
              runbook: docs/help/troubleshooting.md#findings
      - {alertname: CausewayUnordered, eval_time: 37m}

  - name: two primaries in a partition, but not in a handover, in two clusters, or with a side that writes apart
    interval: 1m
    input_series:
      - {series: 'causeway_build_info{instance="a",cluster="shop"}', values: '1x20'}
      - {series: 'causeway_build_info{instance="b",cluster="shop"}', values: '1x20'}
      - {series: 'causeway_build_info{instance="c",cluster="blog"}', values: '1x20'}
      - {series: 'causeway_primary{instance="a"}', values: '1 1 1 0 0 1x5 0x9'}
      - {series: 'causeway_primary{instance="b"}', values: '0 0 1x18'}
      - {series: 'causeway_primary{instance="c"}', values: '1x20'}
      - {series: 'causeway_build_info{instance="d",cluster="blog"}', values: '1x20'}
      - {series: 'causeway_primary{instance="d"}', values: '1x20'}
      - {series: 'causeway_ordered_standing{instance="d",standing="apart"}', values: '1x20'}
    alert_rule_test:
      - {alertname: CausewayTwoPrimaries, eval_time: 2m}
      - alertname: CausewayTwoPrimaries
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: shop}
            exp_annotations:
              summary: "The cluster shop has 2 primaries"
              runbook: docs/help/troubleshooting.md#findings
      - {alertname: CausewayTwoPrimaries, eval_time: 12m}

  - name: concurrent writes of two sides, of which only the later ones share a key
    interval: 1m
    input_series:
      - {series: 'causeway_build_info{instance="a",cluster="shop"}', values: '1'}
      - {series: 'causeway_ordered_concurrent_writes_total{instance="a"}', values: '0 1x4 2x30'}
      - {series: 'causeway_findings{instance="a",kind="concurrent-ordered-writes",severity="critical"}', values: '0x5 1x14 0x14'}
    alert_rule_test:
      - {alertname: CausewayConcurrentOrderedWrites, eval_time: 5m}
      - alertname: CausewayConcurrentOrderedWrites
        eval_time: 7m
        exp_alerts:
          - exp_labels: {cluster: shop, severity: warning}
            exp_annotations:
              summary: "shop: Both sides of a partition have written the same keys"
              description: "Ids, locks and jobs may have repeated. The finding concurrent-ordered-writes names the keys."
              runbook: docs/help/troubleshooting.md#findings
      - {alertname: CausewayConcurrentOrderedWrites, eval_time: 25m}

  - name: settings that differ for longer than a rollout
    interval: 1m
    input_series:
      - {series: 'causeway_build_info{instance="a",cluster="shop"}', values: '1'}
      - {series: 'causeway_ordered_differing_peers{instance="a"}', values: '1x15 0x5'}
    alert_rule_test:
      - {alertname: CausewayOrderedSettingsDiffer, eval_time: 9m}
      - alertname: CausewayOrderedSettingsDiffer
        eval_time: 11m
        exp_alerts:
          - exp_labels: {cluster: shop, severity: warning, instance: a}
            exp_annotations:
              summary: "shop: a and a peer have different settings for ordered databases"
              runbook: docs/help/troubleshooting.md#findings
      - {alertname: CausewayOrderedSettingsDiffer, eval_time: 17m}

  # The cases of the finding's own test: disks of 100 GiB, with a reserve of 1 GiB.
  - name: low disk by the rule of the finding
    interval: 1m
    input_series:
      - {series: 'causeway_build_info{instance="a",cluster="shop"}', values: '1'}
      - {series: 'causeway_build_info{instance="b",cluster="shop"}', values: '1'}
      - {series: 'causeway_build_info{instance="c",cluster="shop"}', values: '1'}
      - {series: 'causeway_build_info{instance="d",cluster="shop"}', values: '1'}
      - {series: 'causeway_disk_free_bytes{instance="a"}', values: '10737418240x5'}
      - {series: 'causeway_disk_size_bytes{instance="a"}', values: '107374182400x5'}
      - {series: 'causeway_disk_bytes{instance="a"}', values: '53687091200x5'}
      - {series: 'causeway_disk_reserve_bytes{instance="a"}', values: '1073741824x5'}
      - {series: 'causeway_disk_free_bytes{instance="b"}', values: '11811160064x5'}
      - {series: 'causeway_disk_size_bytes{instance="b"}', values: '107374182400x5'}
      - {series: 'causeway_disk_bytes{instance="b"}', values: '53687091200x5'}
      - {series: 'causeway_disk_reserve_bytes{instance="b"}', values: '1073741824x5'}
      - {series: 'causeway_disk_free_bytes{instance="c"}', values: '6442450944x5'}
      - {series: 'causeway_disk_size_bytes{instance="c"}', values: '107374182400x5'}
      - {series: 'causeway_disk_bytes{instance="c"}', values: '5368709120x5'}
      - {series: 'causeway_disk_reserve_bytes{instance="c"}', values: '1073741824x5'}
      - {series: 'causeway_disk_free_bytes{instance="d"}', values: '6442450944x5'}
      - {series: 'causeway_disk_size_bytes{instance="d"}', values: '107374182400x5'}
      - {series: 'causeway_disk_bytes{instance="d"}', values: '4294967296x5'}
      - {series: 'causeway_disk_reserve_bytes{instance="d"}', values: '1073741824x5'}
    alert_rule_test:
      - alertname: CausewayDiskLow
        eval_time: 3m
        exp_alerts:
          - exp_labels: {cluster: shop, severity: critical, instance: a}
            exp_annotations:
              summary: "shop: The disk of a is almost full: 10% are free"
              description: "With less than CAUSEWAY_MIN_FREE_BYTES free, the node rejects writes."
              runbook: docs/help/troubleshooting.md#findings
          - exp_labels: {cluster: shop, severity: critical, instance: c}
            exp_annotations:
              summary: "shop: The disk of c is almost full: 6% are free"
              description: "With less than CAUSEWAY_MIN_FREE_BYTES free, the node rejects writes."
              runbook: docs/help/troubleshooting.md#findings

  - name: finding without an alert of its own
    interval: 1m
    input_series:
      - {series: 'causeway_build_info{instance="a",cluster="shop"}', values: '1'}
      - {series: 'causeway_build_info{instance="b",cluster="shop"}', values: '1'}
      - {series: 'causeway_findings{instance="a",kind="group-blocked",severity="critical"}', values: '1x5 0x5'}
      - {series: 'causeway_findings{instance="b",kind="group-blocked",severity="critical"}', values: '1x5 0x5'}
      - {series: 'causeway_findings{instance="a",kind="unreachable",severity="critical"}', values: '1x10'}
    alert_rule_test:
      - {alertname: CausewayFinding, eval_time: 1m}
      - alertname: CausewayFinding
        eval_time: 3m
        exp_alerts:
          - exp_labels: {cluster: shop, severity: critical, kind: group-blocked}
            exp_annotations:
              summary: "shop: The cluster has the finding group-blocked"
              description: "The console and 'causeway status' name the node and the remedy."
              runbook: docs/help/troubleshooting.md#findings
      - {alertname: CausewayFinding, eval_time: 8m}

  - name: two shards in one namespace don't hide each other's missing pod, or share a finding
    interval: 1m
    input_series:
      - {series: 'causeway_build_info{instance="a",cluster="one"}', values: '1x10'}
      - {series: 'causeway_build_info{instance="b",cluster="two"}', values: '1x10'}
      - {series: 'up{job="causeway",namespace="a",pod="causeway-one-0",instance="a"}', values: '1x10'}
      - {series: 'up{job="causeway",namespace="a",pod="causeway-two-1",instance="b"}', values: '1x10'}
      - {series: 'causeway_peer_away{job="causeway",namespace="a",pod="causeway-one-0",instance="a",peer="node1"}', values: '1x10'}
      - {series: 'causeway_findings{instance="a",kind="fenced",severity="warning"}', values: '0x10'}
      - {series: 'causeway_findings{instance="b",kind="fenced",severity="warning"}', values: '1x10'}
    promql_expr_test:
      - expr: 'count by (alertname, cluster) (ALERTS{alertstate="firing",alertname=~"CausewayNodeDown|CausewayFinding"})'
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="CausewayNodeDown",cluster="one"}', value: 1}
          - {labels: '{alertname="CausewayFinding",cluster="two"}', value: 1}

  - name: a target that has never responded has no cluster
    interval: 1m
    input_series:
      - {series: 'up{job="causeway",instance="a"}', values: '0x10'}
    promql_expr_test:
      - expr: 'ALERTS{alertstate="firing"}'
        eval_time: 5m
        exp_samples:
          - {labels: 'ALERTS{alertname="CausewayNodeDown",alertstate="firing",severity="critical",job="causeway",instance="a"}', value: 1}
