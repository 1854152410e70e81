{{/* What the nodes and the Pods of hooks have in common. All meet the "restricted" Pod standard. */}}
{{- define "streambus.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  {{- with .Values.runAsUser | int }}
  runAsUser: {{ . }}
  runAsGroup: {{ . }}
  fsGroup: {{ . }}
  {{- end }}
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    {{- if .Values.seccompProfile }}
    type: Localhost
    localhostProfile: {{ .Values.seccompProfile | quote }}
    {{- else }}
    type: RuntimeDefault
    {{- end }}
{{- range $key, $value := pick .Values "imagePullSecrets" "tolerations" "nodeSelector" "priorityClassName" }}
{{- if $value }}
{{ toYaml (dict $key $value) }}
{{- end }}
{{- end }}
{{- end }}

{{- define "streambus.container" -}}
name: streambus
image: {{ printf "%s:%s" .Values.image.repository .Values.image.tag | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}

{{- define "streambus.hookResources" -}}
{requests: {cpu: 50m, memory: 64Mi}, limits: {cpu: "1", memory: 256Mi}}
{{- end }}

{{- define "streambus.mounts" -}}
- {name: settings, mountPath: /etc/streambus, readOnly: true}
{{- if .Values.tls.enabled }}
- {name: tls, mountPath: /run/streambus/tls, readOnly: true}
{{- end }}
{{- if .Values.auth.enabled }}
- {name: admin, mountPath: /run/streambus/admin, readOnly: true}
{{- end }}
{{- if .Values.auth.kerberosSecret }}
- {name: kerberos, mountPath: /run/streambus/kerberos, readOnly: true}
{{- end }}
{{- if .Values.auth.delegationTokenSecret }}
- {name: tokens, mountPath: /run/streambus/tokens, readOnly: true}
{{- end }}
{{- end }}

{{/* Each Pod has its own copy of the files. An old Pod that restarts during a roll must not get new settings. */}}
{{- define "streambus.files" -}}
streambus.io/settings: {{ include "streambus.settings" . | toJson }}
{{- if or .Values.tls.enabled .Values.auth.enabled }}
streambus.io/profile: {{ include "streambus.profile" . | toJson }}
{{- end }}
{{- end }}

{{/* 288 is the mode 0440. */}}
{{- define "streambus.volumes" -}}
- name: settings
  downwardAPI:
    items:
      - {path: streambus.toml, fieldRef: {fieldPath: "metadata.annotations['streambus.io/settings']"}}
      {{- if or .Values.tls.enabled .Values.auth.enabled }}
      - {path: admin.profile, fieldRef: {fieldPath: "metadata.annotations['streambus.io/profile']"}}
      {{- end }}
{{- if .Values.tls.enabled }}
- name: tls
  secret: {secretName: {{ include "streambus.tlsSecret" . | quote }}, defaultMode: 288}
{{- end }}
{{- if .Values.auth.enabled }}
- name: admin
  secret: {secretName: {{ .Values.auth.adminSecret | quote }}, defaultMode: 288}
{{- end }}
{{- with .Values.auth.kerberosSecret }}
- name: kerberos
  secret: {secretName: {{ quote . }}, defaultMode: 288}
{{- end }}
{{- with .Values.auth.delegationTokenSecret }}
- name: tokens
  secret: {secretName: {{ quote . }}, defaultMode: 288}
{{- end }}
{{- end }}

{{- define "streambus.variables" -}}
{{- $v := .Values }}
{{- $name := include "streambus.name" . }}
{{- $domain := printf "%s-nodes.$(POD_NAMESPACE).svc.%s" $name $v.clusterDomain }}
{{- /* Three seeds at most, so that further nodes restart no Pod. */}}
{{- $seeds := list }}
{{- range until (min 3 (int $v.replicas) | int) }}
  {{- $seeds = append $seeds (printf "%s-%d.%s:9093" $name . $domain) }}
{{- end }}
{{- $given := dict }}
{{- include "streambus.flatten" (dict "table" $v.settings "prefix" "" "into" $given) -}}
- name: POD_NAME
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
- name: POD_NAMESPACE
  valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
- name: POD_HOLD_FILE
  value: /run/streambus/hold/$(POD_NAME)
- name: STREAMBUS_NODE__ID
  valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
- name: STREAMBUS_CLUSTER__ADDRESS
  value: $(POD_NAME).{{ $domain }}:9093
- name: STREAMBUS_CLUSTER__SEEDS
  value: {{ join "," $seeds }}
- name: STREAMBUS_LISTENERS__MAIN__ADVERTISED_HOST
  value: $(POD_NAME).{{ $domain }}
{{- if not (hasKey $given "node.cores") }}
- name: STREAMBUS_NODE__CORES
  valueFrom: {resourceFieldRef: {resource: requests.cpu, divisor: "1"}}
{{- end }}
{{- if $v.zones.asRacks }}
- name: STREAMBUS_NODE__RACK
  valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
{{- end }}
{{- if $v.external.enabled }}
- name: STREAMBUS_LISTENERS__EXTERNAL__ADVERTISED_HOST
  {{- if $v.external.domain }}
  value: $(POD_NAME).{{ $v.external.domain }}
  {{- else }}
  valueFrom: {fieldRef: {fieldPath: status.hostIP}}
  {{- end }}
{{- if eq $v.external.type "NodePort" }}
{{- /* Variables can be joined, but not added. So the node's number is the port's last digit. */}}
- name: STREAMBUS_LISTENERS__EXTERNAL__ADVERTISED_PORT
  value: {{ div (int $v.external.firstNodePort) 10 }}$(STREAMBUS_NODE__ID)
{{- end }}
{{- end }}
{{- if or $v.tls.enabled $v.auth.enabled }}
- name: STREAMBUS_PROFILE
  value: /etc/streambus/admin.profile
{{- else if ne (int $v.listeners.client.port) 9092 }}
- name: STREAMBUS_BOOTSTRAP
  value: 127.0.0.1:{{ int $v.listeners.client.port }}
{{- end }}
{{- $defaults := list }}
{{- if and $v.auth.enabled (not $v.tls.enabled) }}
  {{- $defaults = append $defaults "security.allow_clear_text_http=true" }}
  {{- if ne (toString (get $given "cluster.trust_network")) "true" }}
    {{- $defaults = append $defaults "cluster.secret_file=/run/streambus/admin/password" }}
  {{- end }}
{{- end }}
{{- if include "streambus.scrapeSecret" . }}
  {{- $defaults = append $defaults "metrics.token_file=/run/streambus/scrape/token" }}
{{- end }}
{{- with $defaults }}
{{- /* The image of an earlier release ignores this variable, and would refuse these settings in the file. */}}
- name: POD_DEFAULTS
  value: {{ join " " . }}
{{- end }}
{{- if $v.auth.kerberosSecret }}
- name: KRB5_CONFIG
  value: /run/streambus/kerberos/krb5.conf
{{- end }}
{{- with $v.env }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- define "streambus.placement" -}}
{{- $selector := dict "matchLabels" (include "streambus.selector" . | fromYaml) }}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector }}
{{- $affinity := deepCopy .Values.affinity }}
{{- if hasKey $affinity "podAntiAffinity" }}
{{- else if eq .Values.antiAffinity "required" }}
  {{- $_ := set $affinity "podAntiAffinity" (dict "requiredDuringSchedulingIgnoredDuringExecution" (list $term)) }}
{{- else if eq .Values.antiAffinity "preferred" }}
  {{- $weighted := dict "weight" 100 "podAffinityTerm" $term }}
  {{- $_ := set $affinity "podAntiAffinity" (dict "preferredDuringSchedulingIgnoredDuringExecution" (list $weighted)) }}
{{- end -}}
affinity: {{ toYaml $affinity | nindent 2 }}
{{- if ne .Values.zones.spread "none" }}
topologySpreadConstraints:
  - topologyKey: topology.kubernetes.io/zone
    maxSkew: 1
    whenUnsatisfiable: {{ eq .Values.zones.spread "required" | ternary "DoNotSchedule" "ScheduleAnyway" }}
    labelSelector: {{ toYaml $selector | nindent 6 }}
{{- end }}
{{- end }}
