{{- /* These Pods lack the nodes' labels, so that no Service selects them. */}}
{{- $name := include "streambus.name" . }}
{{- $labels := omit .Values.podLabels "app.kubernetes.io/name" "app.kubernetes.io/instance" }}
{{- if .Values.checkSettings }}
# Only the image knows its settings. If it refuses them, Helm stops before it has changed anything.
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-check-settings
  namespace: {{ .Release.Namespace | quote }}
  labels: {{ toJson $labels }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
    streambus.io/settings: {{ include "streambus.settings" . | toJson }}
spec:
  restartPolicy: Never
  {{- include "streambus.pod" . | nindent 2 }}
  containers:
    - {{- include "streambus.container" . | nindent 6 }}
      args: [config, show, --config=/etc/streambus/streambus.toml]
      resources: {{ include "streambus.hookResources" . }}
      volumeMounts:
        - {name: settings, mountPath: /etc/streambus, readOnly: true}
  volumes:
    - name: settings
      downwardAPI:
        items:
          - {path: streambus.toml, fieldRef: {fieldPath: "metadata.annotations['streambus.io/settings']"}}
{{- end }}
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-test
  namespace: {{ .Release.Namespace | quote }}
  labels: {{ merge (dict "streambus.io/test-of" $name) $labels | toJson }}
  annotations:
    {{- include "streambus.files" . | nindent 4 }}
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  restartPolicy: Never
  activeDeadlineSeconds: 240
  {{- include "streambus.pod" . | nindent 2 }}
  containers:
    - {{- include "streambus.container" . | nindent 6 }}
      args:
        - cluster
        - health
        - --watch
        - --exit-when-healthy
        - --bootstrap
        - {{ include "streambus.host" . }}:{{ int .Values.listeners.client.port }}
      {{- if or .Values.tls.enabled .Values.auth.enabled }}
      env:
        - {name: STREAMBUS_PROFILE, value: /etc/streambus/admin.profile}
      {{- end }}
      resources: {{ include "streambus.hookResources" . }}
      volumeMounts:
        {{- include "streambus.mounts" . | nindent 8 }}
  volumes:
    {{- include "streambus.volumes" . | nindent 4 }}
