# Written by k8s/generator/generate.py. Do not edit.
# Prometheus alerts for StreamBus. ops/manual/monitoring.md says how to install them.
# `critical` means that clients fail or records are at risk now. `warning` means that a reserve is gone.
# The labels cluster, namespace and job tell clusters apart. Any of them may be missing.
groups:
  - name: streambus-availability
    rules:
      - alert: StreamBusNoNodes
        expr: absent(streambus_build_info)
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "No StreamBus node gives metrics."
          runbook_url: ops/manual/runbooks/outage.md
      # A node that is cut off keeps its last count, so only ready nodes are asked.
      - alert: StreamBusOfflinePartitions
        expr: max by (cluster, namespace, job) (streambus_cluster_offline_partitions and streambus_ready == 1) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} have no leader."
          runbook_url: ops/manual/runbooks/outage.md
      - alert: StreamBusUnderMinInSync
        expr: sum without (core) (streambus_cluster_under_min_in_sync_partitions) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} partitions led by {{ $labels.instance }} refuse acks=all."
          runbook_url: ops/manual/runbooks/outage.md
      # If all nodes that answer are ready, they have a controller that Prometheus does not reach.
      - alert: StreamBusNoController
        expr: |
          sum by (cluster, namespace, job) (streambus_cluster_active_controller) == 0
          and min by (cluster, namespace, job) (streambus_ready) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} has no controller."
          runbook_url: ops/manual/runbooks/lost-quorum.md
      # The second line covers a job with another name, for a day.
      - alert: StreamBusNodeDown
        expr: |
          up{job=~".*streambus.*"} == 0
          or (up == 0 and on (job, instance) last_over_time(streambus_build_info[1d]))
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} does not answer."
          runbook_url: ops/manual/runbooks/node-down.md
      # The cluster notices a lost node even if its target has left Prometheus.
      - alert: StreamBusNodeOutOfService
        expr: max by (cluster, namespace, job) (streambus_cluster_nodes_down and streambus_ready == 1) > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} nodes of {{ $labels.job }} are out of service."
          runbook_url: ops/manual/runbooks/node-down.md
      - alert: StreamBusNodeNotReady
        expr: streambus_ready == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} runs, but serves no clients."
          runbook_url: ops/manual/runbooks/node-down.md
      - alert: StreamBusNodeRestarting
        expr: changes(process_start_time_seconds[15m]) > 2 and on (job, instance) streambus_build_info
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has started {{ $value }} times in 15 minutes."
          runbook_url: ops/manual/runbooks/node-down.md
      - alert: StreamBusNodeCutOff
        expr: max without (core) (streambus_cluster_cut_off) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} reaches no controller."
          runbook_url: ops/manual/runbooks/network-partition.md
      - alert: StreamBusUnderReplicated
        expr: sum without (core) (streambus_cluster_under_replicated_partitions) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} partitions led by {{ $labels.instance }} have replicas out of sync."
          runbook_url: ops/manual/runbooks/under-replicated.md

  - name: streambus-storage
    rules:
      - alert: StreamBusDamage
        expr: sum without (core) (streambus_damaged_places) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} damaged places that it could not restore."
          runbook_url: ops/manual/runbooks/damage.md
      - alert: StreamBusDiskFailed
        expr: streambus_disks_failed > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} runs without {{ $value }} of its disks."
          runbook_url: ops/manual/runbooks/failed-disk.md
      - alert: StreamBusDiskFull
        expr: max without (core) (streambus_low_space) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} refuses records, because its disk is almost full."
          runbook_url: ops/manual/runbooks/full-disk.md
      - alert: StreamBusDiskLow
        expr: min without (core) (streambus_disk_free_bytes / streambus_disk_capacity_bytes) < 0.15
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.instance }} has {{ $value | humanizePercentage }} free."
          runbook_url: ops/manual/runbooks/full-disk.md
      # A full disk puts a node into the same state, and has its own alert.
      - alert: StreamBusSlowDisk
        expr: (streambus_cluster_slow_disk > 0 unless max without (core) (streambus_low_space) > 0) or streambus_disks_slow > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.instance }} is slow, so other nodes lead its partitions."
          runbook_url: ops/manual/runbooks/high-latency.md

  - name: streambus-load
    rules:
      - alert: StreamBusHighLatency
        expr: |
          histogram_quantile(0.99, sum without (core, stage) (
            rate(streambus_produce_stage_seconds_bucket{stage="total"}[5m])
          )) > 0.5
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "One produce request in 100 takes over {{ $value | humanizeDuration }} on {{ $labels.instance }}."
          runbook_url: ops/manual/runbooks/high-latency.md
      - alert: StreamBusCoreBusy
        expr: rate(streambus_core_busy_seconds_total[5m]) > 0.9
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Core {{ $labels.core }} of {{ $labels.instance }} is {{ $value | humanizePercentage }} busy."
          runbook_url: ops/manual/runbooks/high-latency.md
      # More than one error a second, and more than 5 for 100 requests. The codes that are left out are ordinary steps
      # of the protocol.
      - alert: StreamBusErrorRate
        expr: |
          sum without (core, code) (rate(streambus_errors_total{
            code!~"MEMBER_ID_REQUIRED|REBALANCE_IN_PROGRESS|UNSUPPORTED_VERSION|CONCURRENT_TRANSACTIONS"
          }[5m])) > 1
          > 0.05 * sum without (core, api) (rate(streambus_requests_total[5m]))
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} answers with {{ $value | humanize }} errors a second."
          runbook_url: ops/manual/runbooks/error-rate.md
      - alert: StreamBusHighMemory
        expr: process_resident_memory_bytes / streambus_memory_limit_bytes > 0.9
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory."
          runbook_url: ops/manual/runbooks/memory-growth.md
      - alert: StreamBusManyConnections
        expr: sum without (core) (streambus_connections_open) / streambus_connections_max > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its connections open."
          runbook_url: ops/manual/runbooks/connections.md
      # A group may move to another node, so the node is no part of its identity.
      - alert: StreamBusGroupLagGrowing
        expr: |
          max without (instance, pod) (streambus_group_lag_sum) > 10000
          > max without (instance, pod) (streambus_group_lag_sum offset 15m)
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Group {{ $labels.group }} is {{ $value }} records behind, and falls further back."
          runbook_url: ops/manual/runbooks/consumer-lag.md
      - alert: StreamBusDeadLettersFailing
        expr: sum without (core) (rate(streambus_share_dead_letter_failures_total[5m])) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot write the dead letters of a share group."
          runbook_url: ops/manual/runbooks/consumer-lag.md
      # Rates only slow clients down, and topics do not grow by themselves. The node that counts may change.
      - alert: StreamBusTenantNearQuota
        expr: |
          max without (instance, pod) (
            streambus_tenant_quota_used{quota=~"stored_bytes|connections|producers|consumers|groups"}
            / (streambus_tenant_quota_limit > 0)
          ) >= 0.9
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Tenant {{ $labels.tenant }} uses {{ $value | humanizePercentage }} of its {{ $labels.quota }}."
          runbook_url: ops/manual/runbooks/tenant-quota.md

  - name: streambus-mirrors
    rules:
      - alert: StreamBusMirrorLagging
        expr: max without (instance, pod) (streambus_mirror_lag_seconds) > 60
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The mirror {{ $labels.link }} is {{ $value | humanizeDuration }} behind its source."
          runbook_url: ops/manual/runbooks/mirror-lag.md
      - alert: StreamBusMirrorStopped
        expr: max without (instance, pod) (streambus_mirror_stopped_topics) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} topics of the mirror {{ $labels.link }} have stopped."
          runbook_url: ops/manual/runbooks/mirror-lag.md

  - name: streambus-tiers
    rules:
      - alert: StreamBusTierUnreadable
        expr: sum without (core) (increase(streambus_tier_errors_total{cause=~"missing|damaged|key|location"}[15m])) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} cannot use files of tiered storage: {{ $labels.cause }}."
          runbook_url: ops/manual/runbooks/tiered-storage.md
      - alert: StreamBusTierErrors
        expr: sum without (core) (increase(streambus_tier_errors_total{cause!~"missing|damaged|key|location"}[5m])) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Tiered storage keeps failing on {{ $labels.instance }}: {{ $labels.cause }}."
          runbook_url: ops/manual/runbooks/tiered-storage.md
      - alert: StreamBusTierStalled
        expr: sum without (core) (streambus_tier_stalled_partitions) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The uploads of {{ $value }} partitions on {{ $labels.instance }} are overdue."
          runbook_url: ops/manual/runbooks/tiered-storage.md

  - name: streambus-queries
    rules:
      - alert: StreamBusQueryFailing
        expr: sum without (state) (streambus_query_tasks{state="failing"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} tasks of queries on {{ $labels.instance }} fail, or reject nearly all their rows."
          runbook_url: ops/manual/runbooks/error-rate.md

  - name: streambus-security
    rules:
      - alert: StreamBusLoginFailures
        expr: sum without (core, result) (rate(streambus_logins_total{result="failure"}[5m])) > 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanize }} logins a second fail on {{ $labels.instance }}."
          runbook_url: ops/manual/runbooks/breach.md
      - alert: StreamBusDenials
        expr: sum without (core) (rate(streambus_denials_total[5m])) > 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanize }} operations a second are denied on {{ $labels.instance }}."
          runbook_url: ops/manual/runbooks/breach.md
      # Without these series, the alerts on lag, tenants and mirrors cannot fire. A node that starts checks no login.
      - alert: StreamBusMetricsHidden
        expr: streambus_scrape_names_hidden == 1 and streambus_ready == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} hides topics, groups, tenants and links: Prometheus has no token or login for them."
          runbook_url: ops/manual/runbooks/consumer-lag.md
      - alert: StreamBusCertificateExpiring
        expr: streambus_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels:
          severity: warning
        annotations:
          summary: "The certificate in {{ $labels.setting }} of {{ $labels.instance }} has {{ $value | humanizeDuration }} left."
          runbook_url: ops/manual/runbooks/certificate.md
      - alert: StreamBusReloadFailed
        expr: increase(streambus_security_reload_failures_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} could not use a new certificate, password or key, and keeps the old one."
          runbook_url: ops/manual/runbooks/certificate.md
