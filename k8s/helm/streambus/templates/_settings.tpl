{{/* Copies the leaves of `table` into the dictionary `into`, by their dotted paths after `prefix`. */}}
{{- define "streambus.flatten" -}}
{{- range $key, $value := .table }}
  {{- $path := print $.prefix $key }}
  {{- if not (regexMatch "^[a-z0-9_-]+(\\.[a-z0-9_-]+)*$" $path) }}
    {{- fail (printf "settings has %q, which is no name of a setting; `streambus config show` lists them" $path) }}
  {{- else if kindIs "map" $value }}
    {{- include "streambus.flatten" (dict "table" $value "prefix" (print $path ".") "into" $.into) }}
  {{- else if and (kindIs "float64" $value) (or (ge $value 9007199254740992.0) (le $value -9007199254740992.0)) }}
    {{- fail (printf "settings has %s, whose number is so large that Helm rounds it; put it in quotes" $path) }}
  {{- else if not (kindIs "invalid" $value) }}
    {{- $_ := set $.into $path $value }}
  {{- end }}
{{- end }}
{{- end }}

{{/* The settings file. It is the same for all nodes; variables carry what differs. */}}
{{- define "streambus.settings" -}}
{{- $v := .Values }}
{{- $any := ternary "[::]" "0.0.0.0" $v.listeners.ipv6 }}
{{- $own := dict "data.dir" "/var/lib/streambus/data" "admin.address" (print $any ":9644") }}
{{- $listeners := dict "main" $v.listeners.client }}
{{- if $v.external.enabled }}
  {{- $_ := set $listeners "external" (dict "port" $v.external.port "advertise" "node") }}
{{- end }}
{{- $mechanisms := $v.auth.mechanisms }}
{{- if $v.auth.kerberosSecret }}
  {{- $mechanisms = append $mechanisms "GSSAPI" }}
  {{- $_ := set $own "security.kerberos_keytab_file" "/run/streambus/kerberos/keytab" }}
{{- end }}
{{- if $v.auth.delegationTokenSecret }}
  {{- $_ := set $own "security.delegation_token_key_file" "/run/streambus/tokens/key" }}
{{- end }}
{{- $secured := list "cluster" "admin" }}
{{- range $name, $listener := $listeners }}
  {{- $_ := set $own (printf "listeners.%s.host" $name) (trimAll "[]" $any) }}
  {{- $_ := set $own (printf "listeners.%s.port" $name) $listener.port }}
  {{- $_ := set $own (printf "listeners.%s.advertise" $name) $listener.advertise }}
  {{- if $v.auth.enabled }}
    {{- $_ := set $own (printf "listeners.%s.sasl" $name) $mechanisms }}
  {{- end }}
  {{- $secured = append $secured (print "listeners." $name) }}
{{- end }}
{{- if $v.tls.enabled }}
  {{- range $secured }}
    {{- $_ := set $own (print . ".tls_cert_file") "/run/streambus/tls/tls.crt" }}
    {{- $_ := set $own (print . ".tls_key_file") "/run/streambus/tls/tls.key" }}
  {{- end }}
  {{- $_ := set $own "cluster.tls_ca_file" "/run/streambus/tls/ca.crt" }}
  {{- $_ := set $own "cluster.tls_node_subjects" $v.tls.nodeSubjects }}
{{- end }}
{{- if $v.auth.enabled }}
  {{- $_ := set $own "security.authorize" $v.auth.authorize }}
  {{- $_ := set $own "security.admin_user" $v.auth.adminUser }}
  {{- $_ := set $own "security.admin_password_file" "/run/streambus/admin/password" }}
{{- end }}
{{- if ne $v.tracing.exporter "off" }}
  {{- range $key, $value := $v.tracing }}
    {{- if ne (toString $value) "" }}
      {{- $_ := set $own (print "tracing." $key) $value }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if $v.profiling.enabled }}
  {{- $_ := set $own "profiling.enabled" true }}
{{- end }}
{{- $given := dict }}
{{- include "streambus.flatten" (dict "table" $v.settings "prefix" "" "into" $given) }}
{{- $reserved := list "node.id" "cluster.address" "cluster.seeds" "admin.enabled" "listeners.main.advertised_host" "listeners.main.core_port_first" }}
{{- if $v.zones.asRacks }}
  {{- $reserved = append $reserved "node.rack" }}
{{- end }}
{{- if $v.external.enabled }}
  {{- $reserved = concat $reserved (list "listeners.external.advertised_host" "listeners.external.advertised_port") }}
{{- end }}
{{- range $path, $value := $given }}
  {{- if or (hasKey $own $path) (has $path $reserved) }}
    {{- fail (printf "settings has %s, which follows from other values; remove it" $path) }}
  {{- end }}
  {{- $_ := set $own $path $value }}
{{- end }}
{{- if $v.listeners.registry.enabled }}
  {{- /* A merge keeps what `settings` has. */}}
  {{- $_ := merge $own (dict "registry.address" (print $any ":8081")) }}
  {{- if not (or $v.auth.enabled (hasKey $given "admin.anonymous")) }}
    {{- $_ := merge $own (dict "registry.anonymous" "on") }}
  {{- end }}
{{- end }}
{{- /* These values are written in TOML as in JSON. */}}
{{- range $path, $value := $own }}
{{- printf "%s = %s\n" $path (toRawJson $value) }}
{{- end }}
{{- end }}

{{/* The profile with which the command line in a Pod reaches a secured cluster. */}}
{{- define "streambus.profile" -}}
{{- printf "bootstrap = \"%s:%d\"\n" (include "streambus.host" .) (int .Values.listeners.client.port) }}
{{- if .Values.tls.enabled }}
  {{- print "ca_file = \"/run/streambus/tls/ca.crt\"\n" }}
{{- end }}
{{- if .Values.auth.enabled }}
  {{- printf "user = %s\n" (toRawJson .Values.auth.adminUser) }}
  {{- printf "mechanism = %q\n" (without .Values.auth.mechanisms "OAUTHBEARER" | first | default "SCRAM-SHA-256") }}
  {{- print "password_file = \"/run/streambus/admin/password\"\n" }}
  {{- /* Commands would guess the Service, and send no password there in clear text. */}}
  {{- if not .Values.tls.enabled }}
    {{- print "registry = \"http://127.0.0.1:9644/registry\"\n" }}
  {{- end }}
{{- end }}
{{- end }}
