# One small, open node, for a laptop.
replicas: 1
probes:
  readiness: {successThreshold: 1}
resources:
  requests: {cpu: 250m, memory: 512Mi}
  limits: {memory: 512Mi}
storage:
  size: 5Gi
settings:
  log: {format: text}
