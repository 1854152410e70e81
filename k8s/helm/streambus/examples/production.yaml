# Five nodes in three zones. It needs cert-manager with the issuer streambus-ca, the Prometheus operator, and the Secret
# streambus-admin.
replicas: 5
resources:
  requests: {cpu: "4", memory: 16Gi}
  limits: {cpu: "4", memory: 16Gi}
storage:
  size: 500Gi
antiAffinity: required
zones:
  spread: required
  asRacks: true
tls:
  enabled: true
  certManager: {issuerName: streambus-ca}
auth:
  enabled: true
  adminSecret: streambus-admin
settings:
  # Two of three voters could be in one zone. Five voters survive the loss of any zone.
  cluster: {voters: 5}
  topics: {auto_create_topics_enable: false}
  audit: {output: stderr}
networkPolicy:
  enabled: true
  admins:
    - namespaceSelector:
        matchLabels: {kubernetes.io/metadata.name: monitoring}
monitoring:
  serviceMonitor: true
  alerts: true
