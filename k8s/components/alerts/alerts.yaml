# Written by k8s/generator/generate.py. Do not edit.
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: streambus
  labels:
    app.kubernetes.io/name: streambus
    app.kubernetes.io/instance: streambus
spec:
  groups:
  - name: streambus-availability
    rules:
    - alert: StreamBusNoNodes
      annotations:
        runbook_url: ops/manual/runbooks/outage.md
        summary: No StreamBus node gives metrics.
      expr: absent(streambus_build_info)
      for: 2m
      labels:
        severity: critical
    - alert: StreamBusOfflinePartitions
      annotations:
        runbook_url: ops/manual/runbooks/outage.md
        summary: '{{ $value }} partitions of {{ $labels.job }} have no leader.'
      expr: max by (cluster, namespace, job) (streambus_cluster_offline_partitions and streambus_ready == 1) > 0
      for: 1m
      labels:
        severity: critical
    - alert: StreamBusUnderMinInSync
      annotations:
        runbook_url: ops/manual/runbooks/outage.md
        summary: '{{ $value }} partitions led by {{ $labels.instance }} refuse acks=all.'
      expr: sum without (core) (streambus_cluster_under_min_in_sync_partitions) > 0
      for: 1m
      labels:
        severity: critical
    - alert: StreamBusNoController
      annotations:
        runbook_url: ops/manual/runbooks/lost-quorum.md
        summary: '{{ $labels.job }} has no controller.'
      expr: 'sum by (cluster, namespace, job) (streambus_cluster_active_controller) == 0

        and min by (cluster, namespace, job) (streambus_ready) == 0

        '
      for: 1m
      labels:
        severity: critical
    - alert: StreamBusNodeDown
      annotations:
        runbook_url: ops/manual/runbooks/node-down.md
        summary: '{{ $labels.instance }} does not answer.'
      expr: 'up{job=~".*streambus.*"} == 0

        or (up == 0 and on (job, instance) last_over_time(streambus_build_info[1d]))

        '
      for: 2m
      labels:
        severity: warning
    - alert: StreamBusNodeOutOfService
      annotations:
        runbook_url: ops/manual/runbooks/node-down.md
        summary: '{{ $value }} nodes of {{ $labels.job }} are out of service.'
      expr: max by (cluster, namespace, job) (streambus_cluster_nodes_down and streambus_ready == 1) > 0
      for: 2m
      labels:
        severity: warning
    - alert: StreamBusNodeNotReady
      annotations:
        runbook_url: ops/manual/runbooks/node-down.md
        summary: '{{ $labels.instance }} runs, but serves no clients.'
      expr: streambus_ready == 0
      for: 10m
      labels:
        severity: warning
    - alert: StreamBusNodeRestarting
      annotations:
        runbook_url: ops/manual/runbooks/node-down.md
        summary: '{{ $labels.instance }} has started {{ $value }} times in 15 minutes.'
      expr: changes(process_start_time_seconds[15m]) > 2 and on (job, instance) streambus_build_info
      labels:
        severity: warning
    - alert: StreamBusNodeCutOff
      annotations:
        runbook_url: ops/manual/runbooks/network-partition.md
        summary: '{{ $labels.instance }} reaches no controller.'
      expr: max without (core) (streambus_cluster_cut_off) > 0
      for: 1m
      labels:
        severity: warning
    - alert: StreamBusUnderReplicated
      annotations:
        runbook_url: ops/manual/runbooks/under-replicated.md
        summary: '{{ $value }} partitions led by {{ $labels.instance }} have replicas out of sync.'
      expr: sum without (core) (streambus_cluster_under_replicated_partitions) > 0
      for: 5m
      labels:
        severity: warning
  - name: streambus-storage
    rules:
    - alert: StreamBusDamage
      annotations:
        runbook_url: ops/manual/runbooks/damage.md
        summary: '{{ $labels.instance }} has {{ $value }} damaged places that it could not restore.'
      expr: sum without (core) (streambus_damaged_places) > 0
      for: 2m
      labels:
        severity: critical
    - alert: StreamBusDiskFailed
      annotations:
        runbook_url: ops/manual/runbooks/failed-disk.md
        summary: '{{ $labels.instance }} runs without {{ $value }} of its disks.'
      expr: streambus_disks_failed > 0
      labels:
        severity: critical
    - alert: StreamBusDiskFull
      annotations:
        runbook_url: ops/manual/runbooks/full-disk.md
        summary: '{{ $labels.instance }} refuses records, because its disk is almost full.'
      expr: max without (core) (streambus_low_space) > 0
      labels:
        severity: critical
    - alert: StreamBusDiskLow
      annotations:
        runbook_url: ops/manual/runbooks/full-disk.md
        summary: The disk of {{ $labels.instance }} has {{ $value | humanizePercentage }} free.
      expr: min without (core) (streambus_disk_free_bytes / streambus_disk_capacity_bytes) < 0.15
      for: 5m
      labels:
        severity: warning
    - alert: StreamBusSlowDisk
      annotations:
        runbook_url: ops/manual/runbooks/high-latency.md
        summary: The disk of {{ $labels.instance }} is slow, so other nodes lead its partitions.
      expr: (streambus_cluster_slow_disk > 0 unless max without (core) (streambus_low_space) > 0) or streambus_disks_slow
        > 0
      for: 5m
      labels:
        severity: warning
  - name: streambus-load
    rules:
    - alert: StreamBusHighLatency
      annotations:
        runbook_url: ops/manual/runbooks/high-latency.md
        summary: One produce request in 100 takes over {{ $value | humanizeDuration }} on {{ $labels.instance }}.
      expr: "histogram_quantile(0.99, sum without (core, stage) (\n  rate(streambus_produce_stage_seconds_bucket{stage=\"\
        total\"}[5m])\n)) > 0.5\n"
      for: 5m
      labels:
        severity: warning
    - alert: StreamBusCoreBusy
      annotations:
        runbook_url: ops/manual/runbooks/high-latency.md
        summary: Core {{ $labels.core }} of {{ $labels.instance }} is {{ $value | humanizePercentage }} busy.
      expr: rate(streambus_core_busy_seconds_total[5m]) > 0.9
      for: 15m
      labels:
        severity: warning
    - alert: StreamBusErrorRate
      annotations:
        runbook_url: ops/manual/runbooks/error-rate.md
        summary: '{{ $labels.instance }} answers with {{ $value | humanize }} errors a second.'
      expr: "sum without (core, code) (rate(streambus_errors_total{\n  code!~\"MEMBER_ID_REQUIRED|REBALANCE_IN_PROGRESS|UNSUPPORTED_VERSION|CONCURRENT_TRANSACTIONS\"\
        \n}[5m])) > 1\n> 0.05 * sum without (core, api) (rate(streambus_requests_total[5m]))\n"
      for: 5m
      labels:
        severity: warning
    - alert: StreamBusHighMemory
      annotations:
        runbook_url: ops/manual/runbooks/memory-growth.md
        summary: '{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory.'
      expr: process_resident_memory_bytes / streambus_memory_limit_bytes > 0.9
      for: 10m
      labels:
        severity: warning
    - alert: StreamBusManyConnections
      annotations:
        runbook_url: ops/manual/runbooks/connections.md
        summary: '{{ $labels.instance }} has {{ $value | humanizePercentage }} of its connections open.'
      expr: sum without (core) (streambus_connections_open) / streambus_connections_max > 0.8
      for: 5m
      labels:
        severity: warning
    - alert: StreamBusGroupLagGrowing
      annotations:
        runbook_url: ops/manual/runbooks/consumer-lag.md
        summary: Group {{ $labels.group }} is {{ $value }} records behind, and falls further back.
      expr: 'max without (instance, pod) (streambus_group_lag_sum) > 10000

        > max without (instance, pod) (streambus_group_lag_sum offset 15m)

        '
      for: 15m
      labels:
        severity: warning
    - alert: StreamBusDeadLettersFailing
      annotations:
        runbook_url: ops/manual/runbooks/consumer-lag.md
        summary: '{{ $labels.instance }} cannot write the dead letters of a share group.'
      expr: sum without (core) (rate(streambus_share_dead_letter_failures_total[5m])) > 0
      for: 10m
      labels:
        severity: warning
    - alert: StreamBusTenantNearQuota
      annotations:
        runbook_url: ops/manual/runbooks/tenant-quota.md
        summary: Tenant {{ $labels.tenant }} uses {{ $value | humanizePercentage }} of its {{ $labels.quota }}.
      expr: "max without (instance, pod) (\n  streambus_tenant_quota_used{quota=~\"stored_bytes|connections|producers|consumers|groups\"\
        }\n  / (streambus_tenant_quota_limit > 0)\n) >= 0.9\n"
      for: 15m
      labels:
        severity: warning
  - name: streambus-mirrors
    rules:
    - alert: StreamBusMirrorLagging
      annotations:
        runbook_url: ops/manual/runbooks/mirror-lag.md
        summary: The mirror {{ $labels.link }} is {{ $value | humanizeDuration }} behind its source.
      expr: max without (instance, pod) (streambus_mirror_lag_seconds) > 60
      for: 5m
      labels:
        severity: warning
    - alert: StreamBusMirrorStopped
      annotations:
        runbook_url: ops/manual/runbooks/mirror-lag.md
        summary: '{{ $value }} topics of the mirror {{ $labels.link }} have stopped.'
      expr: max without (instance, pod) (streambus_mirror_stopped_topics) > 0
      for: 1m
      labels:
        severity: warning
  - name: streambus-tiers
    rules:
    - alert: StreamBusTierUnreadable
      annotations:
        runbook_url: ops/manual/runbooks/tiered-storage.md
        summary: '{{ $labels.instance }} cannot use files of tiered storage: {{ $labels.cause }}.'
      expr: sum without (core) (increase(streambus_tier_errors_total{cause=~"missing|damaged|key|location"}[15m])) > 0
      labels:
        severity: critical
    - alert: StreamBusTierErrors
      annotations:
        runbook_url: ops/manual/runbooks/tiered-storage.md
        summary: 'Tiered storage keeps failing on {{ $labels.instance }}: {{ $labels.cause }}.'
      expr: sum without (core) (increase(streambus_tier_errors_total{cause!~"missing|damaged|key|location"}[5m])) > 0
      for: 10m
      labels:
        severity: warning
    - alert: StreamBusTierStalled
      annotations:
        runbook_url: ops/manual/runbooks/tiered-storage.md
        summary: The uploads of {{ $value }} partitions on {{ $labels.instance }} are overdue.
      expr: sum without (core) (streambus_tier_stalled_partitions) > 0
      for: 5m
      labels:
        severity: warning
  - name: streambus-queries
    rules:
    - alert: StreamBusQueryFailing
      annotations:
        runbook_url: ops/manual/runbooks/error-rate.md
        summary: '{{ $value }} tasks of queries on {{ $labels.instance }} fail, or reject nearly all their rows.'
      expr: sum without (state) (streambus_query_tasks{state="failing"}) > 0
      for: 5m
      labels:
        severity: warning
  - name: streambus-security
    rules:
    - alert: StreamBusLoginFailures
      annotations:
        runbook_url: ops/manual/runbooks/breach.md
        summary: '{{ $value | humanize }} logins a second fail on {{ $labels.instance }}.'
      expr: sum without (core, result) (rate(streambus_logins_total{result="failure"}[5m])) > 1
      for: 5m
      labels:
        severity: warning
    - alert: StreamBusDenials
      annotations:
        runbook_url: ops/manual/runbooks/breach.md
        summary: '{{ $value | humanize }} operations a second are denied on {{ $labels.instance }}.'
      expr: sum without (core) (rate(streambus_denials_total[5m])) > 1
      for: 5m
      labels:
        severity: warning
    - alert: StreamBusMetricsHidden
      annotations:
        runbook_url: ops/manual/runbooks/consumer-lag.md
        summary: '{{ $labels.instance }} hides topics, groups, tenants and links: Prometheus has no token or login for them.'
      expr: streambus_scrape_names_hidden == 1 and streambus_ready == 1
      for: 10m
      labels:
        severity: warning
    - alert: StreamBusCertificateExpiring
      annotations:
        runbook_url: ops/manual/runbooks/certificate.md
        summary: The certificate in {{ $labels.setting }} of {{ $labels.instance }} has {{ $value | humanizeDuration }} left.
      expr: streambus_certificate_expiry_timestamp_seconds - time() < 14 * 86400
      labels:
        severity: warning
    - alert: StreamBusReloadFailed
      annotations:
        runbook_url: ops/manual/runbooks/certificate.md
        summary: '{{ $labels.instance }} could not use a new certificate, password or key, and keeps the old one.'
      expr: increase(streambus_security_reload_failures_total[15m]) > 0
      labels:
        severity: warning
