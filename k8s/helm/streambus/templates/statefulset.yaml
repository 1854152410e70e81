{{- $name := include "streambus.name" . }}
{{- $replicas := int .Values.replicas }}
{{- if .Values.autoscaling.enabled }}
  {{- /* An upgrade keeps the nodes that the autoscaler has added. */}}
  {{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "replicas" 0 }}
  {{- $replicas = max $replicas (min $running (int .Values.autoscaling.maxReplicas)) }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "streambus.metadata" (dict "root" .) | nindent 2 }}
spec:
  replicas: {{ $replicas }}
  serviceName: {{ $name }}-nodes
  # No node is ready before all seeds run.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "streambus.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- merge (include "streambus.selector" . | fromYaml) .Values.podLabels | toYaml | nindent 8 }}
      annotations:
        {{- merge (include "streambus.files" . | fromYaml) .Values.podAnnotations | toYaml | nindent 8 }}
    spec:
      serviceAccountName: {{ $name | quote }}
      terminationGracePeriodSeconds: {{ int .Values.terminationGracePeriodSeconds }}
      {{- include "streambus.pod" . | nindent 6 }}
      {{- include "streambus.placement" . | nindent 6 }}
      containers:
        - {{- include "streambus.container" . | nindent 10 }}
          args: [start, --config=/etc/streambus/streambus.toml]
          env:
            {{- include "streambus.variables" . | nindent 12 }}
          ports:
            - {name: kafka, containerPort: {{ int .Values.listeners.client.port }}}
            - {name: cluster, containerPort: 9093}
            - {name: admin, containerPort: 9644}
            {{- if .Values.listeners.registry.enabled }}
            - {name: registry, containerPort: 8081}
            {{- end }}
            {{- if .Values.external.enabled }}
            - {name: external, containerPort: {{ int .Values.external.port }}}
            {{- end }}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          {{- range $kind, $timing := .Values.probes }}
          {{ $kind }}Probe:
            httpGet:
              path: /health/{{ eq $kind "readiness" | ternary "ready" "live" }}
              port: admin
              scheme: {{ $.Values.tls.enabled | ternary "HTTPS" "HTTP" }}
            {{- toYaml $timing | nindent 12 }}
          {{- end }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/streambus}
            {{- include "streambus.mounts" . | nindent 12 }}
            {{- if include "streambus.scrapeSecret" . }}
            - {name: scrape, mountPath: /run/streambus/scrape, readOnly: true}
            {{- end }}
            - {name: hold, mountPath: /run/streambus/hold, readOnly: true}
      volumes:
        {{- include "streambus.volumes" . | nindent 8 }}
        {{- with include "streambus.scrapeSecret" . }}
        - name: scrape
          secret: {secretName: {{ quote . }}, defaultMode: 288}
        {{- end }}
        - {name: hold, configMap: {name: {{ $name }}-hold, optional: true}}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
