apiVersion: v2
name: streambus
description: A durable, thread-per-core streaming broker that speaks the Kafka protocol
type: application
version: 0.6.0
appVersion: 0.6.0
# A Pod learns its node's number from the label apps.kubernetes.io/pod-index.
kubeVersion: ">=1.28.0-0"
