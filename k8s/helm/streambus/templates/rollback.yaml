{{- /*
A rollback renders nothing, so it skips refusals.yaml. It only runs the hooks of the revision that it goes to.
So the running revision lists what it refuses in a ConfigMap, and the hook looks its own values up there.

The hook needs no role, and works with the image of any release. That image has no shell. So each entry becomes
the value of a setting that takes only true or false, and `config show` fails with the entry's text.
*/}}
{{- $v := .Values }}
{{- $name := include "streambus.name" . }}
{{- $fixed := list $v.tls.enabled $v.clusterDomain $v.storage.size $v.storage.className | toJson | sha256sum | trunc 16 }}
{{- $given := dict }}
{{- include "streambus.flatten" (dict "table" $v.settings "prefix" "" "into" $given) }}
{{- $tiers := ternary (ternary "encrypted" "plain" (hasKey $given "tiering.key_file")) "none" (hasKey $given "tiering.url") }}
{{- /* After a failed hook, Helm keeps the rollback as pending, and refuses upgrades. */}}
{{- $pending := printf "owner=helm,name=%s,status=pending-rollback" .Release.Name }}
{{- $remedy := printf "run `kubectl delete secret -n %s -l %s`, then use helm upgrade" .Release.Namespace $pending }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "streambus.metadata" (dict "root" . "suffix" "-rollback") | nindent 2 }}
# Hooks of earlier charts read these keys, so keep their names.
data:
  {{- range untilStep 1 (include "streambus.replicasMax" . | int) 1 }}
  {{- if lt . (int $v.replicas) }}
  replicas-{{ . }}: "ROLLBACK REFUSED: it would stop node {{ . }} with its partitions; {{ $remedy }}"
  {{- else }}
  replicas-{{ . }}: "ROLLBACK REFUSED: it would stop any node that the autoscaler has added; {{ $remedy }}"
  {{- end }}
  {{- end }}
  {{- if $v.auth.enabled }}
  logins-false: "ROLLBACK REFUSED: it would turn logins off, and open the cluster to everybody; {{ $remedy }}"
  {{- end }}
  {{- if and $v.auth.enabled $v.auth.authorize }}
  acls-false: "ROLLBACK REFUSED: it would turn ACLs off, and let every user do everything; {{ $remedy }}"
  {{- end }}
  {{- if ne $tiers "none" }}
  tiers-none: "ROLLBACK REFUSED: it would remove tiering.url, and uploaded records could not be read; {{ $remedy }}"
  {{- end }}
  {{- if eq $tiers "encrypted" }}
  tiers-plain: "ROLLBACK REFUSED: it would remove tiering.key_file, and uploaded records could not be read; {{ $remedy }}"
  {{- end }}
  # Every hook gets this refusal, and only one with the same values finds the entry that overrides it.
  STREAMBUS_ADMIN__ENABLED: "ROLLBACK REFUSED: it would change tls.enabled, clusterDomain or storage; {{ $remedy }}"
  fixed-{{ $fixed }}: "true"
{{- /* `helm upgrade --reuse-values` lacks the value, if an earlier chart did not have it. */}}
{{- if ne (toString $v.checkRollback) "false" }}
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-check-rollback
  namespace: {{ .Release.Namespace | quote }}
  labels: {{ omit $v.podLabels "app.kubernetes.io/name" "app.kubernetes.io/instance" | toJson }}
  annotations:
    helm.sh/hook: pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  restartPolicy: Never
  {{- include "streambus.pod" . | nindent 2 }}
  containers:
    - {{- include "streambus.container" . | nindent 6 }}
      args: [config, show]
      resources: {{ include "streambus.hookResources" . }}
      envFrom:
        - configMapRef: {name: {{ $name }}-rollback, optional: true}
      env:
        - name: STREAMBUS_PROFILING__ENABLED
          valueFrom: {configMapKeyRef: {name: {{ $name }}-rollback, key: replicas-{{ int $v.replicas }}, optional: true}}
        - name: STREAMBUS_SECURITY__AUTHORIZE
          valueFrom: {configMapKeyRef: {name: {{ $name }}-rollback, key: logins-{{ $v.auth.enabled }}, optional: true}}
        - name: STREAMBUS_CLUSTER__TLS_REQUIRED
          valueFrom: {configMapKeyRef: {name: {{ $name }}-rollback, key: acls-{{ $v.auth.authorize }}, optional: true}}
        - name: STREAMBUS_CLUSTER__AUTO_REBALANCE
          valueFrom: {configMapKeyRef: {name: {{ $name }}-rollback, key: tiers-{{ $tiers }}, optional: true}}
        - name: STREAMBUS_ADMIN__ENABLED
          valueFrom: {configMapKeyRef: {name: {{ $name }}-rollback, key: fixed-{{ $fixed }}, optional: true}}
{{- end }}
