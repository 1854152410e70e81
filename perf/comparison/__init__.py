"""What perf/groups and perf/scale share."""
