{{- $external := .Values.external }}
{{- if $external.enabled }}
{{- range $node := until (include "streambus.replicasMax" . | int) }}
{{- $pod := printf "%s-%d" (include "streambus.name" $) $node }}
{{- $annotations := deepCopy $external.annotations }}
{{- if $external.domain }}
  {{- $_ := set $annotations "external-dns.alpha.kubernetes.io/hostname" (print $pod "." $external.domain) }}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "streambus.metadata" (dict "root" $ "suffix" (printf "-%d" $node) "component" "external") | nindent 2 }}
  annotations:
    {{- toYaml $annotations | nindent 4 }}
spec:
  type: {{ $external.type }}
  # This keeps the client's address, which ACLs and the audit log use.
  externalTrafficPolicy: Local
  publishNotReadyAddresses: true
  {{- if and $external.sourceRanges (eq $external.type "LoadBalancer") }}
  loadBalancerSourceRanges: {{ toJson $external.sourceRanges }}
  {{- end }}
  selector:
    statefulset.kubernetes.io/pod-name: {{ $pod }}
  ports:
    - name: external
      port: {{ int $external.port }}
      targetPort: external
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ add $external.firstNodePort $node }}
      {{- end }}
{{- end }}
{{- end }}
