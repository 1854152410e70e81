{{- $monitoring := .Values.monitoring }}
{{- $metadata := include "streambus.metadata" (dict "root" . "labels" $monitoring.labels) }}
{{- $endpoint := dict "port" "admin" "path" "/metrics" "interval" $monitoring.interval }}
{{- if .Values.tls.enabled }}
  {{- $authority := dict "secret" (dict "name" (include "streambus.tlsSecret" .) "key" "ca.crt") }}
  {{- $_ := set $endpoint "scheme" "https" }}
  {{- $_ := set $endpoint "tlsConfig" (dict "ca" $authority "serverName" (include "streambus.host" .)) }}
{{- end }}
{{- $scrapeSecret := include "streambus.scrapeSecret" . }}
{{- if $scrapeSecret }}
  {{- $_ := set $endpoint "authorization" (dict "type" "Bearer" "credentials" (dict "name" $scrapeSecret "key" "token")) }}
{{- end }}
{{- /* A Pod's address changes at each restart, and its name does not. */}}
{{- $instance := dict "sourceLabels" (list "__meta_kubernetes_pod_name") "targetLabel" "instance" }}
{{- $cluster := dict "replacement" (include "streambus.name" .) "targetLabel" "cluster" }}
{{- $_ := set $endpoint "relabelings" (list $instance $cluster) }}
{{- if and $scrapeSecret (not $monitoring.tokenSecret) }}
{{- $kept := (lookup "v1" "Secret" .Release.Namespace $scrapeSecret).data | default dict }}
---
# With this token Prometheus gets the series that name topics and groups, and needs no user.
apiVersion: v1
kind: Secret
metadata:
  {{- include "streambus.metadata" (dict "root" . "suffix" "-scrape") | nindent 2 }}
data:
  token: {{ $kept.token | default (randAlphaNum 32 | b64enc) | quote }}
{{- end }}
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
