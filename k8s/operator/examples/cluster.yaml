# Three nodes with TLS and logins. Create the Secrets bus-tls and bus-admin first.
apiVersion: streambus.io/v1alpha1
kind: StreamBusCluster
metadata:
  name: bus
spec:
  replicas: 3
  storage: {size: 100Gi}
  tls: {enabled: true, secretName: bus-tls}
  auth: {enabled: true, adminSecret: bus-admin}
  settings:
    topics: {retention_ms: 3d}
