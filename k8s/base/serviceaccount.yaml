# Written by k8s/generator/generate.py. Do not edit.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: streambus
  labels:
    app.kubernetes.io/name: streambus
    app.kubernetes.io/instance: streambus
automountServiceAccountToken: false
