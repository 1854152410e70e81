apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "streambus.metadata" (dict "root" .) | nindent 2 }}
data:
  streambus.toml: |
    {{- include "streambus.settings" . | trim | nindent 4 }}
  {{- if or .Values.tls.enabled .Values.auth.enabled }}
  admin.profile: |
    {{- include "streambus.profile" . | trim | nindent 4 }}
  {{- end }}
