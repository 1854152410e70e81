apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "streambus.metadata" (dict "root" .) | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "streambus.selector" . | nindent 6 }}
