{{- /* Renders nothing. It refuses what the schema cannot: values that exclude each other, and unsafe changes. */}}
{{- $v := .Values }}
{{- $name := include "streambus.name" . }}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,38}[a-z0-9])?$" $name) }}
  {{- fail (printf "the name %q must be 1 to 40 of a-z, 0-9 and -, and begin with a letter; set fullnameOverride" $name) }}
{{- end }}
{{- $hasCertificate := or $v.tls.secretName $v.tls.certManager.issuerName }}
{{- if and $v.tls.enabled (not $hasCertificate) }}
  {{- fail "tls.enabled needs tls.secretName or tls.certManager.issuerName" }}
{{- else if and $hasCertificate (not $v.tls.enabled) }}
  {{- fail "tls.secretName and tls.certManager protect nothing without tls.enabled; set it, or remove them" }}
{{- else if and $v.auth.enabled (not $v.auth.adminSecret) }}
  {{- fail "auth.enabled needs auth.adminSecret, a Secret with the key password" }}
{{- else if and $v.auth.adminSecret (not $v.auth.enabled) }}
  {{- fail "auth.adminSecret protects nothing without auth.enabled; set it, or remove the Secret's name" }}
{{- else if and (or $v.auth.kerberosSecret $v.auth.delegationTokenSecret) (not $v.auth.enabled) }}
  {{- fail "auth.kerberosSecret and auth.delegationTokenSecret need auth.enabled; set it, or remove them" }}
{{- else if and $v.auth.enabled (has "PLAIN" $v.auth.mechanisms) (not $v.tls.enabled) }}
  {{- fail "PLAIN in auth.mechanisms sends passwords, so it needs tls.enabled" }}
{{- end }}

{{- $ports := list 9093 9644 (int $v.listeners.client.port) }}
{{- if $v.listeners.registry.enabled }}
  {{- $ports = append $ports 8081 }}
{{- end }}
{{- if $v.external.enabled }}
  {{- $ports = append $ports (int $v.external.port) }}
  {{- $isNodePort := eq $v.external.type "NodePort" }}
  {{- if not (or $v.external.allowInsecure (and $v.tls.enabled $v.auth.enabled)) }}
    {{- fail "external.enabled needs tls.enabled and auth.enabled, or external.allowInsecure" }}
  {{- else if and (not $v.external.domain) (or $v.tls.enabled (not $isNodePort)) }}
    {{- fail "external.enabled needs external.domain, except for NodePort without TLS" }}
  {{- else if and $isNodePort (gt (include "streambus.replicasMax" . | int) 10) }}
    {{- fail "external.type NodePort serves up to 10 nodes; use LoadBalancer" }}
  {{- else if and $isNodePort $v.external.sourceRanges }}
    {{- fail "external.sourceRanges protects nothing with NodePort; use LoadBalancer, or remove it and use a firewall" }}
  {{- end }}
{{- end }}
{{- if ne (len $ports) (len (uniq $ports)) }}
  {{- fail "listeners.client.port and external.port must differ from each other, and from 8081, 9093 and 9644" }}
{{- end }}
{{- if eq $v.listeners.client.advertise "core" }}
  {{- /* A node has up to 256 cores. The Pod that checks the settings does not know how many. */}}
  {{- $first := add $v.listeners.client.port 1000 }}
  {{- $last := add $first 255 }}
  {{- range $ports }}
    {{- if and (ge . $first) (le . $last) }}
      {{- fail (printf "cores listen at the ports %d to %d, and %d has another use; change listeners.client.port or external.port" $first $last .) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- if and (has $v.tracing.exporter (list "otlp-grpc" "otlp-http" "zipkin")) (not $v.tracing.endpoint) }}
  {{- fail (printf "tracing.exporter %s needs tracing.endpoint" $v.tracing.exporter) }}
{{- else if and $v.monitoring.serviceMonitor $v.monitoring.podMonitor }}
  {{- fail "monitoring.serviceMonitor and monitoring.podMonitor would scrape each node twice; choose one" }}
{{- else if and $v.autoscaling.enabled (lt (int $v.autoscaling.maxReplicas) (int $v.replicas)) }}
  {{- fail "autoscaling.maxReplicas is below replicas; raise it" }}
{{- else if and $v.autoscaling.enabled (eq (int $v.replicas) 1) }}
  {{- fail "autoscaling.enabled needs more than 1 in replicas: a lone seed that loses its volume founds a second cluster" }}
{{- else if and $v.zones.asRacks $v.zones.checkVersion (semverCompare "<1.35.0-0" .Capabilities.KubeVersion.Version) }}
  {{- fail (printf "zones.asRacks needs Kubernetes 1.35, and this is %s; if something else labels Pods with their zones, set zones.checkVersion to false" .Capabilities.KubeVersion.Version) }}
{{- else if and $v.autoscaling.enabled (not (dig "requests" "cpu" "" $v.resources)) }}
  {{- fail "autoscaling.enabled needs resources.requests.cpu" }}
{{- end }}

{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
  {{- $decommissioned := list }}
  {{- range $v.decommissioned }}
    {{- $decommissioned = append $decommissioned (int .) }}
  {{- end }}
  {{- range untilStep (include "streambus.replicasMax" $ | int) (int .spec.replicas) 1 }}
    {{- if not (has . $decommissioned) }}
      {{- fail (printf "this would stop node %d with its partitions; run `streambus cluster decommission %d` unless it never joined, then list the node in the value decommissioned" . .) }}
    {{- end }}
  {{- end }}
  {{- $claim := (first .spec.volumeClaimTemplates).spec }}
  {{- $size := $claim.resources.requests.storage }}
  {{- /* Kubernetes writes 2048Gi as 2Ti. */}}
  {{- $bytes := list }}
  {{- range list $size $v.storage.size }}
    {{- $unit := get (dict "G" 1000000000 "T" 1000000000000 "Gi" 1073741824 "Ti" 1099511627776) (regexFind "[A-Za-z]+" .) }}
    {{- $bytes = append $bytes (mul (regexFind "[0-9]+" .) $unit) }}
  {{- end }}
  {{- if or (ne (first $bytes) (last $bytes)) (ne ($claim.storageClassName | default "") $v.storage.className) }}
    {{- fail (printf "a StatefulSet's storage cannot change, and this one has %s; to grow it, grow each claim, run `kubectl delete statefulset %s --cascade=orphan`, and upgrade again" $size $name) }}
  {{- end }}
  {{- if ne (eq (first .spec.template.spec.containers).readinessProbe.httpGet.scheme "HTTPS") $v.tls.enabled }}
    {{- fail "tls.enabled cannot change while nodes run; uninstall the release, which keeps the volumes, and install it again" }}
  {{- end }}
  {{- range .spec.template.spec.volumes }}
    {{- if and (eq .name "admin") (not $v.auth.enabled) }}
      {{- fail "this would turn logins off, and open the cluster to everybody; keep auth.enabled, or uninstall the release, which keeps the volumes, and install it again" }}
    {{- end }}
  {{- end }}
  {{- range (first .spec.template.spec.containers).env }}
    {{- if and (eq .name "STREAMBUS_CLUSTER__ADDRESS") (contains "$(POD_NAMESPACE).svc." (.value | default "")) }}
      {{- $domain := splitList "$(POD_NAMESPACE).svc." .value | last | trimSuffix ":9093" }}
      {{- if ne $domain $v.clusterDomain }}
        {{- fail (printf "clusterDomain cannot change while nodes run, because their addresses contain it; set it to %s" $domain) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- else }}
  {{- if .Release.IsUpgrade }}
    {{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
      {{- $isOurs := eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" .) $.Release.Name }}
      {{- if and $isOurs (eq (dig "metadata" "labels" "app.kubernetes.io/name" "" .) "streambus") }}
        {{- fail (printf "this would replace the cluster %s by an empty one named %s; set fullnameOverride to %s" .metadata.name $name .metadata.name) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
