apiVersion: v1
kind: Namespace
metadata:
  name: streambus
  labels:
    pod-security.kubernetes.io/enforce: restricted
