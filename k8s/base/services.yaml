# Written by k8s/generator/generate.py. Do not edit.
apiVersion: v1
kind: Service
metadata:
  name: streambus
  labels:
    app.kubernetes.io/name: streambus
    app.kubernetes.io/instance: streambus
    app.kubernetes.io/component: client
spec:
  selector:
    app.kubernetes.io/name: streambus
    app.kubernetes.io/instance: streambus
  ports:
  - name: kafka
    port: 9092
    targetPort: kafka
  - name: admin
    port: 9644
    targetPort: admin
  - name: registry
    port: 8081
    targetPort: registry
---
apiVersion: v1
kind: Service
metadata:
  name: streambus-metrics
  labels:
    app.kubernetes.io/name: streambus
    app.kubernetes.io/instance: streambus
    app.kubernetes.io/component: metrics
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: streambus
    app.kubernetes.io/instance: streambus
  ports:
  - name: admin
    port: 9644
    targetPort: admin
---
apiVersion: v1
kind: Service
metadata:
  name: streambus-nodes
  labels:
    app.kubernetes.io/name: streambus
    app.kubernetes.io/instance: streambus
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: streambus
    app.kubernetes.io/instance: streambus
  ports:
  - name: cluster
    port: 9093
    targetPort: cluster
---
apiVersion: v1
kind: Service
metadata:
  name: streambus-profiling
  labels:
    app.kubernetes.io/name: streambus
    app.kubernetes.io/instance: streambus
    app.kubernetes.io/component: profiling
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: streambus
    app.kubernetes.io/instance: streambus
  ports:
  - name: admin
    port: 9644
    targetPort: admin
