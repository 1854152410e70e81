apiVersion: v1
kind: Service
metadata:
  {{- include "streambus.metadata" (dict "root" . "component" "client") | nindent 2 }}
spec:
  {{- if eq (toString (.Values.service).sessionAffinity) "ClientIP" }}
  sessionAffinity: ClientIP
  {{- with .Values.service.sessionAffinitySeconds }}
  sessionAffinityConfig: {clientIP: {timeoutSeconds: {{ int . }}}}
  {{- end }}
  {{- end }}
  selector:
    {{- include "streambus.selector" . | nindent 4 }}
  ports:
    - {name: kafka, port: {{ int .Values.listeners.client.port }}, targetPort: kafka}
    - {name: admin, port: 9644, targetPort: admin}
    {{- if .Values.listeners.registry.enabled }}
    - {name: registry, port: 8081, targetPort: registry}
    {{- end }}
{{- /* Nodes must find each other before they are ready. Metrics and profiles matter most when they are not. */}}
{{- range $component, $port := dict "nodes" "cluster" "metrics" "admin" "profiling" "admin" }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "streambus.metadata" (dict "root" $ "suffix" (print "-" $component) "component" $component) | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "streambus.selector" $ | nindent 4 }}
  ports:
    - {name: {{ $port }}, port: {{ eq $port "admin" | ternary 9644 9093 }}, targetPort: {{ $port }}}
{{- end }}
