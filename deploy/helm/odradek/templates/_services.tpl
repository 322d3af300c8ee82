{{/*
What differs between the services. Defaults are here because `helm upgrade --reuse-values` ignores a new values.yaml.

A StatefulSet gives each pod a DNS name, which a certificate can cover and at which peers and REST consumers reach it.
One stalled connector or query fails /readyz. Connect and SQL must stay reachable to repair it, so they have other readiness paths.
*/}}
{{- define "odradek.catalog" -}}
registry:
  kind: StatefulSet
  port: 8081
  command: [registry]
  stateTopic: _schemas
connect:
  kind: StatefulSet
  port: 8083
  ready: /health/ready
  command: [connect, run, --config=/etc/odradek/service.properties]
  hasFile: true
  stateTopic: {{ get ((.Values.connect).config | default dict) "config.storage.topic" | default "connect-configs" | quote }}
sql:
  kind: StatefulSet
  port: 8088
  ready: /chc/ready
  command: [sql, serve, /etc/odradek/service.properties, --postgres-port=5432, --state-dir=/var/lib/odradek/sql]
  hasFile: true
  stateTopic: _confluent-ksql-{{ include "odradek.sqlId" . }}_command_topic
  storage: {size: 10Gi}
rest:
  kind: StatefulSet
  port: 8082
  command: [rest]
  calls: [registry]
console:
  kind: Deployment
  port: 8080
  command: [console]
  calls: [registry, connect, sql, mirror]
mirror:
  kind: Deployment
  port: 9404
  command: [mirror, run, /etc/odradek/service.properties, "--metrics-port=*:9404"]
  hasFile: true
  scheme: http
  alias: local
backup:
  kind: Deployment
  port: 9404
  command: [backup, run, "--metrics-port=*:9404"]
  scheme: http
{{- end }}

{{- define "odradek.sqlId" -}}
{{ get ((.Values.sql).config | default dict) "ksql.service.id" | default "default_" }}
{{- end }}

{{/* The enabled services by component, each with its values and defaults. */}}
{{- define "odradek.services" -}}
{{- $services := dict }}
{{- range $component, $entry := include "odradek.catalog" . | fromYaml }}
{{- $given := get $.Values $component | default dict }}
{{- if $given.enabled }}
{{- $name := printf "%s-%s" (include "odradek.name" $) $component }}
{{- $own := dict "component" $component "name" $name "user" (print "odradek-" $component) "passwords" (list $component) }}
{{- $defaults := dict "replicas" 1 "ready" "/readyz" "scheme" (empty $.Values.tls.existingSecret | ternary "http" "https") "serviceAccount" (dict "create" true) }}
{{- $own = mergeOverwrite $own $defaults $entry (deepCopy $given) }}
{{- $_ := set $own "config" ($given.config | default dict) }}
{{- $_ := set $own "resources" (include "odradek.clientResources" $given.resources | fromYaml) }}
{{- $_ := set $own "url" (printf "%s://%s.%s.svc.%s:%d" $own.scheme $name $.Release.Namespace $.Values.clusterDomain (int $own.port)) }}
{{- $_ := set $services $component $own }}
{{- end }}
{{- end }}
{{- toYaml $services }}
{{- end }}

{{- define "odradek.checkService" -}}
{{- $values := .root.Values }}
{{- $component := .own.component }}
{{- if and .own.stateTopic $values.auth.enabled (not $values.tls.existingSecret) }}
{{- fail (printf "%s accepts passwords only over TLS; set tls.existingSecret, or auth.enabled=false for development" $component) }}
{{- end }}
{{- if and .own.tlsSecret (not $values.tls.existingSecret) }}
{{- fail (printf "%s.tlsSecret requires tls.existingSecret" $component) }}
{{- end }}
{{- if and (ne ((.own.service).type | default "ClusterIP") "ClusterIP") (not (and $values.auth.enabled $values.tls.existingSecret)) }}
{{- fail (printf "%s.service.type=%s requires auth.enabled and tls.existingSecret" $component .own.service.type) }}
{{- end }}
{{- if and .own.alias (not (has .own.alias (regexSplit "[, ]+" (toString .own.config.clusters) -1))) }}
{{- fail (printf "mirror.config.clusters must list this cluster, whose mirror.alias is %s" .own.alias) }}
{{- end }}
{{- if and (eq $component "backup") (not (regexMatch "^((s3|gs|az)://|(file://)?/)" (.own.to | default ""))) }}
{{- fail "backup.to must be s3://, gs:// or az://BUCKET/PREFIX, or the path of a mounted volume" }}
{{- end }}
{{- if and (regexMatch "^(file://)?/" (.own.to | default "")) (not .own.extraVolumeMounts) }}
{{- fail "backup.to is a folder, so mount its volume with backup.extraVolumes and backup.extraVolumeMounts" }}
{{- end }}
{{- $fixed := include "odradek.serviceSettings" . | fromYaml }}
{{- if not .own.alias }}
{{- $fixed = merge $fixed (include "odradek.connection" . | fromYaml) }}
{{- with .services.registry }}
{{- $_ := set $fixed "schema.registry.url" .url }}
{{- end }}
{{- end }}
{{- range $name, $value := .own.config }}
{{- if hasKey $fixed $name }}
{{- fail (printf "%s.config cannot override %s, which the chart sets" $component $name) }}
{{- end }}
{{- $isSecret := regexMatch `(password|secret|secret\.(access\.)?key|keystore\.key|token|jaas\.config|user\.info)$` $name }}
{{- if and $isSecret (not (contains "${" (toString $value))) }}
{{- fail (printf "%s.config would expose %s; write ${env:NAME}, and set NAME from a Secret in %s.extraEnv" $component $name $component) }}
{{- end }}
{{- end }}
{{- end }}

{{/* How a service reaches the others, for its properties file. */}}
{{- define "odradek.serviceSettings" -}}
{{- $values := .root.Values }}
{{- if .own.alias }}
{{- range $name, $value := include "odradek.connection" . | fromYaml }}
{{ $.own.alias }}.{{ $name }}: {{ $value }}
{{- end }}
{{- else if and .own.hasFile .services.registry }}
{{- $prefix := eq .own.component "sql" | ternary "ksql.schema.registry" "schema.registry" }}
{{ $prefix }}.url: {{ .services.registry.url }}
{{- if $values.tls.existingSecret }}
{{ $prefix }}.ssl.truststore.location: /etc/kafka/secrets/ca.crt
{{- end }}
{{- if $values.auth.enabled }}
{{ $prefix }}.basic.auth.user.info: {{ .own.user }}:${env:{{ upper .own.component }}_PASSWORD}
{{- end }}
{{- end }}
{{- if and (eq .own.component "sql") .services.connect }}
ksql.connect.url: {{ .services.connect.url }}
{{- if $values.tls.existingSecret }}
ksql.connect.ssl.truststore.location: /etc/kafka/secrets/ca.crt
{{- end }}
{{- end }}
{{- end }}

{{- define "odradek.serviceFiles" -}}
contexts.properties: | {{- include "odradek.context" . | nindent 2 }}
{{- if .own.hasFile }}
{{- $settings := include "odradek.serviceSettings" . | fromYaml }}
{{- if .own.alias }}
{{- /* Copying ACLs needs Alter on the cluster, which would make the mirror an administrator. */}}
{{- $_ := set $settings "sync.topic.acls.enabled" false }}
{{- $_ := set $settings "replication.factor" 3 }}
{{- end }}
{{- $providers := concat (list "env" "dir" "file") (regexSplit "[, ]+" (get .own.config "config.providers") -1) | compact | uniq }}
{{- $settings = mergeOverwrite $settings .own.config (dict "config.providers" (join "," $providers)) }}
service.properties: | {{- include "odradek.properties" $settings | trim | nindent 2 }}
{{- end }}
{{- end }}

{{- define "odradek.serviceArguments" -}}
{{- $values := .root.Values }}
{{- $own := .own }}
{{- $namespace := .root.Release.Namespace }}
{{- $pod := printf "$(POD_NAME).%s-services.%s.svc.%s" (include "odradek.name" .root) $namespace $values.clusterDomain -}}
- --log-format={{ $values.logFormat }}
{{- if eq $own.component "backup" }}
{{- with $own.window }}
- --window={{ . }}
{{- end }}
- {{ quote $own.to }}
{{- else if ne $own.component "mirror" }}
- --host=*
- --port={{ $own.port }}
{{- range list "" (print "." $namespace) (print "." $namespace ".svc") (print "." $namespace ".svc." $values.clusterDomain) }}
- --allowed-host={{ $own.name }}{{ . }}
{{- end }}
{{- range $own.allowedHosts }}
- --allowed-host={{ . }}
{{- end }}
{{- if $values.tls.existingSecret }}
- --tls-certificate=/etc/kafka/secrets/tls.crt
- --tls-key=/etc/kafka/secrets/tls.key
{{- if or (ne $own.component "rest") .services.registry }}
- --tls-ca=/etc/kafka/secrets/ca.crt
{{- end }}
{{- end }}
{{- with get ($values.config | default dict) "odradek.audit.topic" }}
- --audit-topic={{ . }}
{{- end }}
{{- if and $own.stateTopic $values.auth.enabled }}
- --kafka-acls
- {{ get ($values.config | default dict) "super.users" | default "User:admin;User:node" | print "--super-users=" | quote }}
{{- else if not (or $own.stateTopic $values.auth.enabled) }}
- --allow-anonymous
{{- end }}
{{- end }}
{{- if eq $own.component "registry" "sql" }}
- --advertised-host={{ $pod }}
{{- else if eq $own.component "connect" }}
- --set=rest.advertised.host.name={{ $pod }}
{{- else if and (eq $own.component "rest") (gt (int $own.replicas) 1) }}
{{- /* A consumer instance exists only in the proxy that created it. */}}
- --allowed-host={{ $pod }}
- --set=advertised.listeners={{ $own.scheme }}://{{ $pod }}:{{ $own.port }}
{{- end }}
{{- range $own.calls }}
{{- with get $.services . }}
- --{{ .component }}={{ .url }}
{{- end }}
{{- end }}
{{- range $name, $value := $own.options }}
- {{ printf "--set=%s=%s" $name (kindIs "string" $value | ternary $value (include "odradek.value" $value)) | quote }}
{{- end }}
{{- range $own.extraArgs }}
- {{ quote . }}
{{- end }}
{{- end }}

{{/* The resources that hold each service's state. Access to them gives the service's permissions, so the others are denied. */}}
{{- define "odradek.stateResources" -}}
{{- $connect := (.Values.connect).config | default dict -}}
registry:
  - {topic: _schemas}
  - {group: schema-registry}
connect:
  {{- range $setting, $default := dict "config" "configs" "offset" "offsets" "status" "status" }}
  - {topic: {{ get $connect (print $setting ".storage.topic") | default (print "connect-" $default) | quote }}}
  {{- end }}
  {{- $group := get $connect "group.id" | default "connect-cluster" }}
  - {group: {{ quote $group }}}
  - {transactional_id: {{ print $group "-" | quote }}, pattern: prefixed}
sql:
  {{- range list "topic" "group" "transactional_id" }}
  - { {{- . }}: _confluent-ksql-{{ include "odradek.sqlId" $ }}, pattern: prefixed}
  {{- end }}
  - {transactional_id: {{ include "odradek.sqlId" . | quote }}}
{{- end }}

{{/* What a service needs for its users' data. The REST proxy and the console connect as their callers. */}}
{{- define "odradek.dataAcls" -}}
registry:
  - {cluster: true, operations: [Describe]}
connect:
  - {cluster: true, operations: [Describe]}
  - {topic: "*", operations: [Read, Write, Create, DescribeConfigs, AlterConfigs]}
  - {group: "*", operations: [Read, Delete]}
  - {transactional_id: connect-, pattern: prefixed, operations: [Write]}
  - {user: "*", operations: [CreateTokens]}
sql:
  - {cluster: true, operations: [Describe]}
  - {topic: "*", operations: [Read, Write, Create, Delete, DescribeConfigs]}
  # The groups that describe a view to its sinks share only a suffix, which no ACL pattern can match.
  - {group: "*", operations: [Read, Delete]}
  - {user: "*", operations: [CreateTokens]}
mirror:
  - {cluster: true, operations: [Describe]}
  - {topic: "*", operations: [Read, Write, Create, Alter, DescribeConfigs, AlterConfigs]}
  - {group: "*", operations: [Read]}
  - {transactional_id: odradek-mirror-, pattern: prefixed, operations: [Write]}
backup:
  # A snapshot has every user's SCRAM credentials, so it needs ClusterAction. The lease needs AlterConfigs.
  - {cluster: true, operations: [Describe, AlterConfigs, ClusterAction]}
  - {topic: "*", operations: [Read]}
{{- end }}

{{/* The input of `odradek apply`. */}}
{{- define "odradek.users" -}}
{{- $services := include "odradek.services" . | fromYaml -}}
users:
  {{- range $services }}
  {{ .user }}: {password: {env: {{ upper .component }}_PASSWORD}, mechanisms: [SCRAM-SHA-512]}
  {{- end }}
{{- $all := list }}
{{- range $component, $own := $services }}
{{- $acls := get (include "odradek.dataAcls" $ | fromYaml) $component | default list }}
{{- range $owner, $resources := include "odradek.stateResources" $ | fromYaml }}
{{- range hasKey $services $owner | ternary $resources list }}
{{- if eq $owner $component }}
{{- $acls = append $acls (set . "operations" (list "All")) }}
{{- else if and (eq $component "mirror") (or .group (eq $owner "registry")) }}
{{- /* The mirror reads the schemas and every group's offsets for a standby cluster. Read on a group would allow commits. */}}
{{- $changes := hasKey . "group" | ternary (list "Read") (list "Write" "Create" "Alter" "AlterConfigs") }}
{{- $acls = append $acls (merge . (dict "operations" $changes "permission" "deny")) }}
{{- else if and (eq $component "connect" "sql" "mirror") (not .transactional_id) }}
{{- $acls = append $acls (merge . (dict "operations" (list "All") "permission" "deny")) }}
{{- end }}
{{- end }}
{{- end }}
{{- with get ($.Values.config | default dict) "odradek.audit.topic" }}
{{- $acls = append $acls (dict "topic" . "operations" (list "Write")) }}
{{- end }}
{{- range $acls }}
{{- $all = append $all (set . "principal" (print "User:" $own.user)) }}
{{- end }}
{{- end }}
acls: {{- toYaml $all | nindent 2 }}
{{- end }}
