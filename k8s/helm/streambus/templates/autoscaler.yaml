{{- if .Values.autoscaling.enabled }}
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  {{- include "streambus.metadata" (dict "root" .) | nindent 2 }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: StatefulSet, name: {{ include "streambus.name" . | quote }}}
  minReplicas: {{ int .Values.replicas }}
  maxReplicas: {{ int .Values.autoscaling.maxReplicas }}
  metrics:
    - type: Resource
      resource:
        name: cpu
        target: {type: Utilization, averageUtilization: {{ int .Values.autoscaling.cpuPercent }}}
  behavior:
    # A rebalance costs CPU time itself, so nodes come slowly.
    scaleUp:
      stabilizationWindowSeconds: 300
      policies: [{type: Pods, value: 1, periodSeconds: 1800}]
    # A node must be decommissioned before it stops.
    scaleDown:
      selectPolicy: Disabled
{{- end }}
