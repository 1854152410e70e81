{{- /* Only Pods of an earlier chart mount it, and they need it as it was until they are replaced. */}}
{{- $kept := (lookup "v1" "ConfigMap" .Release.Namespace (include "streambus.name" .)).data }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "streambus.metadata" (dict "root" .) | nindent 2 }}
data:
  {{- if $kept }}
  {{- toYaml $kept | nindent 2 }}
  {{- else }}
  streambus.toml: |
    {{- include "streambus.settings" . | trim | nindent 4 }}
  {{- if or .Values.tls.enabled .Values.auth.enabled }}
  admin.profile: |
    {{- include "streambus.profile" . | trim | nindent 4 }}
  {{- end }}
  {{- end }}
