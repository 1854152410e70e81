# Written by k8s/generator/generate.py. Do not edit.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: streambus
  labels:
    app.kubernetes.io/name: streambus
    app.kubernetes.io/instance: streambus
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: streambus
      app.kubernetes.io/instance: streambus
