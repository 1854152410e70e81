# Written by k8s/generator/generate.py. Do not edit.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: streambus-nodes
  labels:
    app.kubernetes.io/name: streambus
    app.kubernetes.io/instance: streambus
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/instance: streambus
      app.kubernetes.io/name: streambus
  policyTypes:
  - Ingress
  ingress:
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/instance: streambus
          app.kubernetes.io/name: streambus
  - ports:
    - protocol: TCP
      port: 1
      endPort: 9092
    - protocol: TCP
      port: 9094
      endPort: 65535
    - protocol: UDP
