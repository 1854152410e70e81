{{- $own := dict "podSelector" (dict "matchLabels" (include "streambus.selector" . | fromYaml)) }}
{{- if .Values.networkPolicy.enabled }}
{{- $test := dict "podSelector" (dict "matchLabels" (dict "streambus.io/test-of" (include "streambus.name" .))) }}
{{- $port := int .Values.listeners.client.port }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "streambus.metadata" (dict "root" .) | nindent 2 }}
spec:
  podSelector: {{ toJson $own.podSelector }}
  policyTypes: [Ingress]
  ingress:
    - from: [{{ toJson $own }}]
    - from: {{ append .Values.networkPolicy.clients $test | toJson }}
      ports:
        - port: {{ $port }}
        {{- if .Values.listeners.registry.enabled }}
        - port: 8081
        {{- end }}
        {{- if eq .Values.listeners.client.advertise "core" }}
        # A node has up to 256 cores.
        - {port: {{ add $port 1000 }}, endPort: {{ add $port 1255 }}}
        {{- end }}
    {{- /* A rule with an empty list of peers would admit everybody. */}}
    {{- with .Values.networkPolicy.admins }}
    - from: {{ toJson . }}
      ports: [{port: 9644}]
    {{- end }}
    {{- if .Values.external.enabled }}
    - ports: [{port: {{ int .Values.external.port }}}]
    {{- end }}
{{- /* `helm upgrade --reuse-values` lacks the value, if an earlier chart did not have it. */}}
{{- else if ne (toString .Values.networkPolicy.closeNodePort) "false" }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "streambus.metadata" (dict "root" . "suffix" "-nodes") | nindent 2 }}
spec:
  podSelector: {{ toJson $own.podSelector }}
  policyTypes: [Ingress]
  ingress:
    - from: [{{ toJson $own }}]
    # A policy can only allow. So this rule has everything but 9093, also for listeners in `settings`.
    - ports:
        - {protocol: TCP, port: 1, endPort: 9092}
        - {protocol: TCP, port: 9094, endPort: 65535}
        - {protocol: UDP}
{{- end }}
