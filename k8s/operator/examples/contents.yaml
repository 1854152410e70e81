apiVersion: streambus.io/v1alpha1
kind: StreamBusTopic
metadata:
  name: orders
spec:
  cluster: bus
  partitions: 12
  replicationFactor: 3
  settings: {retention.ms: 7d}
---
apiVersion: streambus.io/v1alpha1
kind: StreamBusUser
metadata:
  name: shop
spec:
  cluster: bus
  passwordSecret: {name: shop-password}
  acls:
    - {resourceType: topic, resourceName: orders, operations: [read, write]}
    - {resourceType: group, resourceName: shop-, patternType: prefixed, operations: [read]}
---
apiVersion: streambus.io/v1alpha1
kind: StreamBusSchema
metadata:
  name: orders-value
spec:
  cluster: bus
  compatibility: BACKWARD
  schema: |
    {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}
