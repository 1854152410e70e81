# Each alert is silent at first, and then fires: `promtool test rules ops/alerts/streambus.rules.test.yml`.
# A series has one value for each minute. `1x9` is 1 and nine more of it; `0+5x9` is 0 and nine steps of 5.
rule_files:
  - streambus.rules.yml
evaluation_interval: 1m
tests:
  # No node is left, after one had answered.
  - interval: 1m
    input_series:
      - series: 'streambus_build_info{job="streambus", instance="a"}'
        values: 1 1 1 stale
    alert_rule_test:
      - {alertname: StreamBusNoNodes, eval_time: 4m, exp_alerts: []}
      - alertname: StreamBusNoNodes
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: No StreamBus node gives metrics.
              runbook_url: ops/manual/runbooks/outage.md

  # The outdated count of node b, which is cut off, is ignored.
  - interval: 1m
    input_series:
      - series: 'streambus_cluster_offline_partitions{job="streambus", instance="a"}'
        values: 0 0 3x5
      - series: 'streambus_ready{job="streambus", instance="a"}'
        values: 1x9
      - series: 'streambus_cluster_offline_partitions{job="streambus", instance="b"}'
        values: 9x9
      - series: 'streambus_ready{job="streambus", instance="b"}'
        values: 0x9
    alert_rule_test:
      - {alertname: StreamBusOfflinePartitions, eval_time: 2m, exp_alerts: []}
      - alertname: StreamBusOfflinePartitions
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: critical, job: streambus}
            exp_annotations:
              summary: 3 partitions of streambus have no leader.
              runbook_url: ops/manual/runbooks/outage.md

  # Cores are added up.
  - interval: 1m
    input_series:
      - series: 'streambus_cluster_under_min_in_sync_partitions{job="streambus", instance="a", core="0"}'
        values: 0 0 2x5
      - series: 'streambus_cluster_under_min_in_sync_partitions{job="streambus", instance="a", core="1"}'
        values: 0 0 2x5
    alert_rule_test:
      - {alertname: StreamBusUnderMinInSync, eval_time: 2m, exp_alerts: []}
      - alertname: StreamBusUnderMinInSync
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: critical, job: streambus, instance: a}
            exp_annotations:
              summary: 4 partitions led by a refuse acks=all.
              runbook_url: ops/manual/runbooks/outage.md

  # A controller that only Prometheus has lost is no lost quorum. The controller of another cluster hides none.
  - interval: 1m
    input_series:
      - series: 'streambus_cluster_active_controller{job="streambus", instance="a"}'
        values: 0x9
      - series: 'streambus_ready{job="streambus", instance="a"}'
        values: 1x4 0x5
      - series: 'streambus_cluster_active_controller{job="other", instance="z"}'
        values: 1x9
      - series: 'streambus_ready{job="other", instance="z"}'
        values: 1x9
    alert_rule_test:
      - {alertname: StreamBusNoController, eval_time: 4m, exp_alerts: []}
      - alertname: StreamBusNoController
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: critical, job: streambus}
            exp_annotations:
              summary: streambus has no controller.
              runbook_url: ops/manual/runbooks/lost-quorum.md

  # A node is found by its job or by its metrics. Other programs are left alone.
  - interval: 1m
    input_series:
      - series: 'up{job="streambus", instance="a"}'
        values: 1 1 0x9
      - series: 'up{job="kafka", instance="b"}'
        values: 1 1 0x9
      - series: 'streambus_build_info{job="kafka", instance="b"}'
        values: 1 1 stale
      - series: 'up{job="web", instance="c"}'
        values: 0x9
    alert_rule_test:
      - {alertname: StreamBusNodeDown, eval_time: 3m, exp_alerts: []}
      - alertname: StreamBusNodeDown
        eval_time: 9m
        exp_alerts:
          - exp_labels: {severity: warning, job: streambus, instance: a}
            exp_annotations:
              summary: a does not answer.
              runbook_url: ops/manual/runbooks/node-down.md
          - exp_labels: {severity: warning, job: kafka, instance: b}
            exp_annotations:
              summary: b does not answer.
              runbook_url: ops/manual/runbooks/node-down.md

  # Two nodes that know of the same loss make one alert.
  - interval: 1m
    input_series:
      - series: 'streambus_cluster_nodes_down{job="streambus", instance="a"}'
        values: 0 2x9
      - series: 'streambus_ready{job="streambus", instance="a"}'
        values: 1x9
      - series: 'streambus_cluster_nodes_down{job="streambus", instance="b"}'
        values: 0 2x9
      - series: 'streambus_ready{job="streambus", instance="b"}'
        values: 1x9
    alert_rule_test:
      - {alertname: StreamBusNodeOutOfService, eval_time: 2m, exp_alerts: []}
      - alertname: StreamBusNodeOutOfService
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: warning, job: streambus}
            exp_annotations:
              summary: 2 nodes of streambus are out of service.
              runbook_url: ops/manual/runbooks/node-down.md

  # A start may take some minutes.
  - interval: 1m
    input_series:
      - series: 'streambus_ready{job="streambus", instance="a"}'
        values: 0x20
      - series: 'streambus_ready{job="streambus", instance="b"}'
        values: 0x5 1x15
    alert_rule_test:
      - {alertname: StreamBusNodeNotReady, eval_time: 9m, exp_alerts: []}
      - alertname: StreamBusNodeNotReady
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: streambus, instance: a}
            exp_annotations:
              summary: a runs, but serves no clients.
              runbook_url: ops/manual/runbooks/node-down.md

  # One restart is no loop, and other programs have this metric too.
  - interval: 1m
    input_series:
      - series: 'process_start_time_seconds{job="streambus", instance="a"}'
        values: 1 2 2 2 3 4 4
      - series: 'streambus_build_info{job="streambus", instance="a"}'
        values: 1x6
      - series: 'process_start_time_seconds{job="web", instance="c"}'
        values: 1+1x6
    alert_rule_test:
      - {alertname: StreamBusNodeRestarting, eval_time: 3m, exp_alerts: []}
      - alertname: StreamBusNodeRestarting
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: streambus, instance: a}
            exp_annotations:
              summary: a has started 3 times in 15 minutes.
              runbook_url: ops/manual/runbooks/node-down.md

  # An election is shorter than the wait.
  - interval: 1m
    input_series:
      - series: 'streambus_cluster_cut_off{job="streambus", instance="a", core="0"}'
        values: 0 1 0 0 1x5
    alert_rule_test:
      - {alertname: StreamBusNodeCutOff, eval_time: 3m, exp_alerts: []}
      - alertname: StreamBusNodeCutOff
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: streambus, instance: a}
            exp_annotations:
              summary: a reaches no controller.
              runbook_url: ops/manual/runbooks/network-partition.md

  # A rolling restart is shorter than the wait.
  - interval: 1m
    input_series:
      - series: 'streambus_cluster_under_replicated_partitions{job="streambus", instance="a", core="0"}'
        values: 7x3 0 7x9
    alert_rule_test:
      - {alertname: StreamBusUnderReplicated, eval_time: 8m, exp_alerts: []}
      - alertname: StreamBusUnderReplicated
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: streambus, instance: a}
            exp_annotations:
              summary: 7 partitions led by a have replicas out of sync.
              runbook_url: ops/manual/runbooks/under-replicated.md

  # Damage that a node restores at once wakes nobody.
  - interval: 1m
    input_series:
      - series: 'streambus_damaged_places{job="streambus", instance="a", core="0"}'
        values: 0 1 0 2x5
    alert_rule_test:
      - {alertname: StreamBusDamage, eval_time: 2m, exp_alerts: []}
      - alertname: StreamBusDamage
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: critical, job: streambus, instance: a}
            exp_annotations:
              summary: a has 2 damaged places that it could not restore.
              runbook_url: ops/manual/runbooks/damage.md

  - interval: 1m
    input_series:
      - series: 'streambus_disks_failed{job="streambus", instance="a"}'
        values: 0 0 1
    alert_rule_test:
      - {alertname: StreamBusDiskFailed, eval_time: 1m, exp_alerts: []}
      - alertname: StreamBusDiskFailed
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: streambus, instance: a}
            exp_annotations:
              summary: a runs without 1 of its disks.
              runbook_url: ops/manual/runbooks/failed-disk.md

  # A full disk fires without a wait, once for all cores.
  - interval: 1m
    input_series:
      - series: 'streambus_low_space{job="streambus", instance="a", core="0"}'
        values: 0 0 1
      - series: 'streambus_low_space{job="streambus", instance="a", core="1"}'
        values: 0 0 1
    alert_rule_test:
      - {alertname: StreamBusDiskFull, eval_time: 1m, exp_alerts: []}
      - alertname: StreamBusDiskFull
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: streambus, instance: a}
            exp_annotations:
              summary: a refuses records, because its disk is almost full.
              runbook_url: ops/manual/runbooks/full-disk.md

  # 16 % are enough.
  - interval: 1m
    input_series:
      - series: 'streambus_disk_free_bytes{job="streambus", instance="a", core="0"}'
        values: 16x9 10x9
      - series: 'streambus_disk_capacity_bytes{job="streambus", instance="a", core="0"}'
        values: 100x20
    alert_rule_test:
      - {alertname: StreamBusDiskLow, eval_time: 9m, exp_alerts: []}
      - alertname: StreamBusDiskLow
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, job: streambus, instance: a}
            exp_annotations:
              summary: The disk of a has 10% free.
              runbook_url: ops/manual/runbooks/full-disk.md

  # The full disk of node b is not called slow.
  - interval: 1m
    input_series:
      - series: 'streambus_cluster_slow_disk{job="streambus", instance="a"}'
        values: 1x9
      - series: 'streambus_low_space{job="streambus", instance="a", core="0"}'
        values: 0x9
      - series: 'streambus_cluster_slow_disk{job="streambus", instance="b"}'
        values: 1x9
      - series: 'streambus_low_space{job="streambus", instance="b", core="0"}'
        values: 1x9
    alert_rule_test:
      - {alertname: StreamBusSlowDisk, eval_time: 4m, exp_alerts: []}
      - alertname: StreamBusSlowDisk
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: streambus, instance: a}
            exp_annotations:
              summary: The disk of a is slow, so other nodes lead its partitions.
              runbook_url: ops/manual/runbooks/high-latency.md

  # On node a, 10 requests in 100 are slow. On node b, none is.
  - interval: 1m
    input_series:
      - series: 'streambus_produce_stage_seconds_bucket{job="streambus", instance="a", core="0", stage="total", le="0.1"}'
        values: 0+90x30
      - series: 'streambus_produce_stage_seconds_bucket{job="streambus", instance="a", core="0", stage="total", le="0.9"}'
        values: 0+90x30
      - series: 'streambus_produce_stage_seconds_bucket{job="streambus", instance="a", core="0", stage="total", le="1"}'
        values: 0+100x30
      - series: 'streambus_produce_stage_seconds_bucket{job="streambus", instance="a", core="0", stage="total", le="+Inf"}'
        values: 0+100x30
      - series: 'streambus_produce_stage_seconds_bucket{job="streambus", instance="b", core="0", stage="total", le="0.1"}'
        values: 0+100x30
      - series: 'streambus_produce_stage_seconds_bucket{job="streambus", instance="b", core="0", stage="total", le="0.9"}'
        values: 0+100x30
      - series: 'streambus_produce_stage_seconds_bucket{job="streambus", instance="b", core="0", stage="total", le="1"}'
        values: 0+100x30
      - series: 'streambus_produce_stage_seconds_bucket{job="streambus", instance="b", core="0", stage="total", le="+Inf"}'
        values: 0+100x30
    alert_rule_test:
      - {alertname: StreamBusHighLatency, eval_time: 4m, exp_alerts: []}
      - alertname: StreamBusHighLatency
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: warning, job: streambus, instance: a}
            exp_annotations:
              summary: One produce request in 100 takes over 990ms on a.
              runbook_url: ops/manual/runbooks/high-latency.md

  # One hot core is enough.
  - interval: 1m
    input_series:
      - series: 'streambus_core_busy_seconds_total{job="streambus", instance="a", core="0"}'
        values: 0+30x30
      - series: 'streambus_core_busy_seconds_total{job="streambus", instance="a", core="1"}'
        values: 0+57x30
    alert_rule_test:
      - {alertname: StreamBusCoreBusy, eval_time: 14m, exp_alerts: []}
      - alertname: StreamBusCoreBusy
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: warning, job: streambus, instance: a, core: "1"}
            exp_annotations:
              summary: Core 1 of a is 95% busy.
              runbook_url: ops/manual/runbooks/high-latency.md

  # Node b only rebalances, node c has few errors for its requests, and node d is almost idle.
  - interval: 1m
    input_series:
      - series: 'streambus_errors_total{job="streambus", instance="a", core="0", code="MESSAGE_TOO_LARGE"}'
        values: 0+120x20
      - series: 'streambus_requests_total{job="streambus", instance="a", core="0", api="Produce"}'
        values: 0+600x20
      - series: 'streambus_errors_total{job="streambus", instance="b", core="0", code="REBALANCE_IN_PROGRESS"}'
        values: 0+120x20
      - series: 'streambus_requests_total{job="streambus", instance="b", core="0", api="Produce"}'
        values: 0+600x20
      - series: 'streambus_errors_total{job="streambus", instance="c", core="0", code="MESSAGE_TOO_LARGE"}'
        values: 0+120x20
      - series: 'streambus_requests_total{job="streambus", instance="c", core="0", api="Produce"}'
        values: 0+6000x20
      - series: 'streambus_errors_total{job="streambus", instance="d", core="0", code="MESSAGE_TOO_LARGE"}'
        values: 0+6x20
      - series: 'streambus_requests_total{job="streambus", instance="d", core="0", api="Produce"}'
        values: 0+6x20
    alert_rule_test:
      - {alertname: StreamBusErrorRate, eval_time: 4m, exp_alerts: []}
      - alertname: StreamBusErrorRate
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: streambus, instance: a}
            exp_annotations:
              summary: a answers with 2 errors a second.
              runbook_url: ops/manual/runbooks/error-rate.md

  # Other programs have no limit to compare with.
  - interval: 1m
    input_series:
      - series: 'process_resident_memory_bytes{job="streambus", instance="a"}'
        values: 89x12 95x12
      - series: 'streambus_memory_limit_bytes{job="streambus", instance="a"}'
        values: 100x25
      - series: 'process_resident_memory_bytes{job="web", instance="c"}'
        values: 999x25
    alert_rule_test:
      - {alertname: StreamBusHighMemory, eval_time: 12m, exp_alerts: []}
      - alertname: StreamBusHighMemory
        eval_time: 24m
        exp_alerts:
          - exp_labels: {severity: warning, job: streambus, instance: a}
            exp_annotations:
              summary: a uses 95% of its memory.
              runbook_url: ops/manual/runbooks/memory-growth.md

  # The limit is for all cores together.
  - interval: 1m
    input_series:
      - series: 'streambus_connections_open{job="streambus", instance="a", core="0"}'
        values: 40x6 45x9
      - series: 'streambus_connections_open{job="streambus", instance="a", core="1"}'
        values: 40x6 45x9
      - series: 'streambus_connections_max{job="streambus", instance="a"}'
        values: 100x20
    alert_rule_test:
      - {alertname: StreamBusManyConnections, eval_time: 6m, exp_alerts: []}
      - alertname: StreamBusManyConnections
        eval_time: 13m
        exp_alerts:
          - exp_labels: {severity: warning, job: streambus, instance: a}
            exp_annotations:
              summary: a has 90% of its connections open.
              runbook_url: ops/manual/runbooks/connections.md

  # A large lag that stays or shrinks is no alert, and neither is a small one that grows.
  - interval: 1m
    input_series:
      - series: 'streambus_group_lag_sum{job="streambus", instance="a", group="slow"}'
        values: 20000+1000x40
      - series: 'streambus_group_lag_sum{job="streambus", instance="a", group="steady"}'
        values: 50000x40
      - series: 'streambus_group_lag_sum{job="streambus", instance="a", group="catching-up"}'
        values: 90000-1000x40
      - series: 'streambus_group_lag_sum{job="streambus", instance="a", group="small"}'
        values: 0+10x40
    alert_rule_test:
      - {alertname: StreamBusGroupLagGrowing, eval_time: 25m, exp_alerts: []}
      - alertname: StreamBusGroupLagGrowing
        eval_time: 35m
        exp_alerts:
          - exp_labels: {severity: warning, job: streambus, group: slow}
            exp_annotations:
              summary: Group slow is 55000 records behind, and falls further back.
              runbook_url: ops/manual/runbooks/consumer-lag.md

  # A change of leader fails a few dead letters, which are written later.
  - interval: 1m
    input_series:
      - series: 'streambus_share_dead_letter_failures_total{job="streambus", instance="a", core="0"}'
        values: 0+60x20
      - series: 'streambus_share_dead_letter_failures_total{job="streambus", instance="b", core="0"}'
        values: 0x10 3x10
    alert_rule_test:
      - alertname: StreamBusDeadLettersFailing
        eval_time: 13m
        exp_alerts:
          - exp_labels: {severity: warning, job: streambus, instance: a}
            exp_annotations:
              summary: a cannot write the dead letters of a share group.
              runbook_url: ops/manual/runbooks/consumer-lag.md

  # A rate at its quota is no alert, and neither is a count with room or without a limit.
  - interval: 1m
    input_series:
      - series: 'streambus_tenant_quota_used{job="streambus", instance="a", tenant="shop", quota="stored_bytes"}'
        values: 95x30
      - series: 'streambus_tenant_quota_limit{job="streambus", instance="a", tenant="shop", quota="stored_bytes"}'
        values: 100x30
      - series: 'streambus_tenant_quota_used{job="streambus", instance="a", tenant="shop", quota="bytes_per_second"}'
        values: 100x30
      - series: 'streambus_tenant_quota_limit{job="streambus", instance="a", tenant="shop", quota="bytes_per_second"}'
        values: 100x30
      - series: 'streambus_tenant_quota_used{job="streambus", instance="a", tenant="shop", quota="groups"}'
        values: 8x30
      - series: 'streambus_tenant_quota_limit{job="streambus", instance="a", tenant="shop", quota="groups"}'
        values: 10x30
      - series: 'streambus_tenant_quota_used{job="streambus", instance="a", tenant="shop", quota="connections"}'
        values: 500x30
    alert_rule_test:
      - {alertname: StreamBusTenantNearQuota, eval_time: 10m, exp_alerts: []}
      - alertname: StreamBusTenantNearQuota
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: streambus, tenant: shop, quota: stored_bytes}
            exp_annotations:
              summary: Tenant shop uses 95% of its stored_bytes.
              runbook_url: ops/manual/runbooks/tenant-quota.md
  # The slowest node of a link counts, and all nodes count the same stopped topics.
  - interval: 1m
    input_series:
      - series: 'streambus_mirror_lag_seconds{job="streambus", instance="a", link="dr"}'
        values: 0+60x20
      - series: 'streambus_mirror_lag_seconds{job="streambus", instance="b", link="dr"}'
        values: 0x20
      - series: 'streambus_mirror_lag_seconds{job="streambus", instance="a", link="near"}'
        values: 5x20
      - series: 'streambus_mirror_stopped_topics{job="streambus", instance="a", link="dr"}'
        values: 0x5 2x14
      - series: 'streambus_mirror_stopped_topics{job="streambus", instance="b", link="dr"}'
        values: 0x5 2x14
    alert_rule_test:
      - {alertname: StreamBusMirrorLagging, eval_time: 5m, exp_alerts: []}
      - {alertname: StreamBusMirrorStopped, eval_time: 5m, exp_alerts: []}
      - alertname: StreamBusMirrorLagging
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: streambus, link: dr}
            exp_annotations:
              summary: The mirror dr is 10m 0s behind its source.
              runbook_url: ops/manual/runbooks/mirror-lag.md
      - alertname: StreamBusMirrorStopped
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: streambus, link: dr}
            exp_annotations:
              summary: 2 topics of the mirror dr have stopped.
              runbook_url: ops/manual/runbooks/mirror-lag.md

  # Logins that succeed do not count.
  - interval: 1m
    input_series:
      - series: 'streambus_logins_total{job="streambus", instance="a", core="0", result="failure"}'
        values: 0+120x20
      - series: 'streambus_logins_total{job="streambus", instance="b", core="0", result="success"}'
        values: 0+120x20
    alert_rule_test:
      - {alertname: StreamBusLoginFailures, eval_time: 4m, exp_alerts: []}
      - alertname: StreamBusLoginFailures
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: streambus, instance: a}
            exp_annotations:
              summary: 2 logins a second fail on a.
              runbook_url: ops/manual/runbooks/breach.md

  # A denial now and then is no alert.
  - interval: 1m
    input_series:
      - series: 'streambus_denials_total{job="streambus", instance="a", core="0"}'
        values: 0+120x20
      - series: 'streambus_denials_total{job="streambus", instance="b", core="0"}'
        values: 0+6x20
    alert_rule_test:
      - {alertname: StreamBusDenials, eval_time: 4m, exp_alerts: []}
      - alertname: StreamBusDenials
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: streambus, instance: a}
            exp_annotations:
              summary: 2 operations a second are denied on a.
              runbook_url: ops/manual/runbooks/breach.md

  # The clock of these tests begins at 0. The certificate ends after 14 days and 5 minutes.
  - interval: 1m
    input_series:
      - series: 'streambus_certificate_expiry_timestamp_seconds{job="streambus", instance="a", setting="admin.tls_cert_file"}'
        values: 1209900x20
    alert_rule_test:
      - {alertname: StreamBusCertificateExpiring, eval_time: 4m, exp_alerts: []}
      - alertname: StreamBusCertificateExpiring
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: streambus, instance: a, setting: admin.tls_cert_file}
            exp_annotations:
              summary: The certificate in admin.tls_cert_file of a has 13d 23h 55m 0s left.
              runbook_url: ops/manual/runbooks/certificate.md

  # One failure is enough.
  - interval: 1m
    input_series:
      - series: 'streambus_security_reload_failures_total{job="streambus", instance="a"}'
        values: 0 0 0 1 1
    alert_rule_test:
      - {alertname: StreamBusReloadFailed, eval_time: 2m, exp_alerts: []}
      - alertname: StreamBusReloadFailed
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: warning, job: streambus, instance: a}
            exp_annotations:
              summary: a could not use a new certificate, password or key, and keeps the old one.
              runbook_url: ops/manual/runbooks/certificate.md

  # Tasks that run do not hide one that fails.
  - interval: 1m
    input_series:
      - series: 'streambus_query_tasks{job="streambus", instance="a", state="running"}'
        values: 90x10
      - series: 'streambus_query_tasks{job="streambus", instance="a", state="failing"}'
        values: 0 0 2x8
    alert_rule_test:
      - {alertname: StreamBusQueryFailing, eval_time: 6m, exp_alerts: []}
      - alertname: StreamBusQueryFailing
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, job: streambus, instance: a}
            exp_annotations:
              summary: 2 tasks of queries on a fail, or reject nearly all their rows.
              runbook_url: ops/manual/runbooks/error-rate.md

  # One missing file is urgent. Other errors must last.
  - interval: 1m
    input_series:
      - series: 'streambus_tier_errors_total{job="streambus", instance="a", core="0", cause="missing"}'
        values: 0 0 0 1x20
      - series: 'streambus_tier_errors_total{job="streambus", instance="a", core="0", cause="disk"}'
        values: 0 1x20
      - series: 'streambus_tier_errors_total{job="streambus", instance="a", core="0", cause="unreachable"}'
        values: 0+1x20
    alert_rule_test:
      - {alertname: StreamBusTierUnreadable, eval_time: 2m, exp_alerts: []}
      - alertname: StreamBusTierUnreadable
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: critical, job: streambus, instance: a, cause: missing}
            exp_annotations:
              summary: "a cannot use files of tiered storage: missing."
              runbook_url: ops/manual/runbooks/tiered-storage.md
      - {alertname: StreamBusTierErrors, eval_time: 9m, exp_alerts: []}
      - alertname: StreamBusTierErrors
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: warning, job: streambus, instance: a, cause: unreachable}
            exp_annotations:
              summary: "Tiered storage keeps failing on a: unreachable."
              runbook_url: ops/manual/runbooks/tiered-storage.md

  # The stalled partitions of all cores add up.
  - interval: 1m
    input_series:
      - series: 'streambus_tier_stalled_partitions{job="streambus", instance="a", core="0"}'
        values: 0 0 1x8
      - series: 'streambus_tier_stalled_partitions{job="streambus", instance="a", core="1"}'
        values: 0 0 2x8
    alert_rule_test:
      - {alertname: StreamBusTierStalled, eval_time: 6m, exp_alerts: []}
      - alertname: StreamBusTierStalled
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, job: streambus, instance: a}
            exp_annotations:
              summary: "The uploads of 3 partitions on a are overdue."
              runbook_url: ops/manual/runbooks/tiered-storage.md

  # Only a node that serves can check a login.
  - interval: 1m
    input_series:
      - series: 'streambus_scrape_names_hidden{job="streambus", instance="a"}'
        values: 1x12
      - series: 'streambus_ready{job="streambus", instance="a"}'
        values: 1x12
      - series: 'streambus_scrape_names_hidden{job="streambus", instance="b"}'
        values: 1x12
      - series: 'streambus_ready{job="streambus", instance="b"}'
        values: 0x12
      - series: 'streambus_scrape_names_hidden{job="streambus", instance="c"}'
        values: 0x12
      - series: 'streambus_ready{job="streambus", instance="c"}'
        values: 1x12
    alert_rule_test:
      - {alertname: StreamBusMetricsHidden, eval_time: 9m, exp_alerts: []}
      - alertname: StreamBusMetricsHidden
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: streambus, instance: a}
            exp_annotations:
              summary: "a hides topics, groups, tenants and links: Prometheus has no token or login for them."
              runbook_url: ops/manual/runbooks/consumer-lag.md
