# Three nodes with TLS and logins. Create the Secrets streambus-tls and streambus-admin first.
tls:
  enabled: true
  secretName: streambus-tls
auth:
  enabled: true
  adminSecret: streambus-admin
storage:
  size: 50Gi
settings:
  topics: {retention_ms: 1d}
tracing:
  exporter: otlp-grpc
  endpoint: http://otel-collector.monitoring:4317
  ratio: 0.1
profiling:
  enabled: true
monitoring:
  podMonitor: true
