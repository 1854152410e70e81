"""What perf/cluster, perf/groups and perf/scale share."""
