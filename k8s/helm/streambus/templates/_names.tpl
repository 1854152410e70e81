{{/* The name of the StatefulSet and of the client Service. Other names begin with it. */}}
{{- define "streambus.name" -}}
{{- if .Values.fullnameOverride -}}
{{ .Values.fullnameOverride }}
{{- else if contains "streambus" .Release.Name -}}
{{ .Release.Name }}
{{- else -}}
{{ .Release.Name }}-streambus
{{- end -}}
{{- end }}

{{- define "streambus.selector" -}}
app.kubernetes.io/name: streambus
app.kubernetes.io/instance: {{ include "streambus.name" . | quote }}
{{- end }}

{{/* Takes the root as `root`, and optionally `suffix`, `component` and `labels`. */}}
{{- define "streambus.metadata" -}}
name: {{ print (include "streambus.name" .root) (.suffix | default "") | quote }}
namespace: {{ .root.Release.Namespace | quote }}
labels:
  {{- include "streambus.selector" .root | nindent 2 }}
  app.kubernetes.io/managed-by: {{ .root.Release.Service }}
  helm.sh/chart: {{ .root.Chart.Name }}-{{ .root.Chart.Version | replace "+" "_" }}
  {{- with .component }}
  app.kubernetes.io/component: {{ . }}
  {{- end }}
  {{- with .labels }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}

{{- define "streambus.host" -}}
{{ include "streambus.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "streambus.tlsSecret" -}}
{{ .Values.tls.secretName | default (print (include "streambus.name" .) "-tls") }}
{{- end }}

{{/* The most nodes that there can be. */}}
{{- define "streambus.replicasMax" -}}
{{ ternary .Values.autoscaling.maxReplicas .Values.replicas .Values.autoscaling.enabled | int }}
{{- end }}

{{/* The Secret with the token of Prometheus. Empty if nothing scrapes the nodes, or if they hide nothing. */}}
{{- define "streambus.scrapeSecret" -}}
{{- $monitoring := .Values.monitoring -}}
{{- if and .Values.auth.enabled .Values.auth.authorize (or $monitoring.serviceMonitor $monitoring.podMonitor $monitoring.tokenSecret) -}}
{{ $monitoring.tokenSecret | default (print (include "streambus.name" .) "-scrape") }}
{{- end -}}
{{- end }}
