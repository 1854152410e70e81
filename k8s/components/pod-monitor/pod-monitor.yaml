# Written by k8s/generator/generate.py. Do not edit.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: streambus
  labels:
    app.kubernetes.io/name: streambus
    app.kubernetes.io/instance: streambus
spec:
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      app.kubernetes.io/name: streambus
      app.kubernetes.io/instance: streambus
  podMetricsEndpoints:
  - interval: 15s
    path: /metrics
    port: admin
    relabelings:
    - sourceLabels:
      - __meta_kubernetes_pod_name
      targetLabel: instance
    - replacement: streambus
      targetLabel: cluster
