{{- $monitoring := .Values.monitoring }}
{{- $metadata := include "streambus.metadata" (dict "root" . "labels" $monitoring.labels) }}
{{- $endpoint := dict "port" "admin" "path" "/metrics" "interval" $monitoring.interval }}
{{- if .Values.tls.enabled }}
  {{- $authority := dict "secret" (dict "name" (include "streambus.tlsSecret" .) "key" "ca.crt") }}
  {{- $_ := set $endpoint "scheme" "https" }}
  {{- $_ := set $endpoint "tlsConfig" (dict "ca" $authority "serverName" (include "streambus.host" .)) }}
{{- end }}
{{- /* A Pod's address changes at each restart, and its name does not. */}}
{{- $instance := dict "sourceLabels" (list "__meta_kubernetes_pod_name") "targetLabel" "instance" }}
{{- $cluster := dict "replacement" (include "streambus.name" .) "targetLabel" "cluster" }}
{{- $_ := set $endpoint "relabelings" (list $instance $cluster) }}
{{- if $monitoring.serviceMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- $metadata | nindent 2 }}
spec:
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      {{- include "streambus.selector" . | nindent 6 }}
      app.kubernetes.io/component: metrics
  endpoints:
    {{- list $endpoint | toYaml | nindent 4 }}
{{- end }}
{{- if $monitoring.podMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- $metadata | nindent 2 }}
spec:
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      {{- include "streambus.selector" . | nindent 6 }}
  podMetricsEndpoints:
    {{- list $endpoint | toYaml | nindent 4 }}
{{- end }}
{{- if $monitoring.alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- $metadata | nindent 2 }}
spec:
  {{- .Files.Get "files/alerts.yml" | fromYaml | toYaml | nindent 2 }}
{{- end }}
