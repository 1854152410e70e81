{{- $issuer := .Values.tls.certManager }}
{{- if and .Values.tls.enabled $issuer.issuerName }}
{{- $name := include "streambus.name" . }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "streambus.metadata" (dict "root" .) | nindent 2 }}
spec:
  secretName: {{ include "streambus.tlsSecret" . | quote }}
  issuerRef: {{ dict "name" $issuer.issuerName "kind" $issuer.issuerKind "group" $issuer.issuerGroup | toJson }}
  commonName: {{ $name | quote }}
  subject:
    organizationalUnits: [StreamBus nodes]
  # A node is the client of other nodes.
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, size: 256}
  dnsNames:
    - {{ $name | quote }}
    - {{ $name }}.{{ .Release.Namespace }}
    - {{ $name }}.{{ .Release.Namespace }}.svc
    - {{ include "streambus.host" . }}
    - "*.{{ $name }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}"
    {{- if .Values.external.enabled }}
    - "*.{{ .Values.external.domain }}"
    {{- end }}
{{- end }}
