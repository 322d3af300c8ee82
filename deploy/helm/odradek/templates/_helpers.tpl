{{/* The limit leaves space for the suffixes of pods and services. */}}
{{- define "odradek.name" -}}
{{- (contains "odradek" .Release.Name | ternary .Release.Name (printf "%s-odradek" .Release.Name)) | trunc 40 | trimSuffix "-" -}}
{{- end }}

{{- define "odradek.selector" -}}
app.kubernetes.io/name: odradek
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "odradek.labels" -}}
{{ include "odradek.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{- define "odradek.domain" -}}
{{ include "odradek.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "odradek.secret" -}}
{{ .Values.auth.existingSecret | default (include "odradek.name" .) }}
{{- end }}

{{- define "odradek.protocol" -}}
{{ if .Values.auth.enabled }}SASL_{{ end }}{{ if .Values.tls.existingSecret }}SSL{{ else }}PLAINTEXT{{ end }}
{{- end }}

{{/* Empty for the namespace's default account. */}}
{{- define "odradek.nodeAccount" -}}
{{- with .Values.serviceAccount }}{{ if .name }}{{ .name }}{{ else if .create }}{{ include "odradek.name" $ }}{{ end }}{{ end }}
{{- end }}

{{/* The StatefulSets. A pod's ordinal is its node id. */}}
{{- define "odradek.pools" -}}
controller: {name: {{ include "odradek.name" . }}, first: 0, count: {{ int .Values.controllers }}}
{{- if gt (int .Values.brokers) 0 }}
broker: {name: {{ include "odradek.name" . }}-broker, first: 100, count: {{ int .Values.brokers }}}
{{- end }}
{{- end }}

{{/* The broker settings of one pool, as YAML. Kubernetes expands $(NAME), and Odradek's config providers expand ${...}. */}}
{{- define "odradek.settings" -}}
{{- $values := .root.Values }}
{{- $name := include "odradek.name" .root }}
{{- $domain := include "odradek.domain" .root }}
{{- $protocol := include "odradek.protocol" .root }}
{{- $replicas := min 3 $values.controllers }}
{{- $minIsr := min 2 $replicas }}
{{- $voters := list }}
{{- range until (int $values.controllers) }}
{{- $voters = append $voters (printf "%d@%s-%d.%s:9093" . $name . $domain) }}
{{- end }}
node.id: $(POD_INDEX)
process.roles: broker{{ if .isController }},controller{{ end }}
controller.quorum.voters: {{ join "," $voters }}
controller.listener.names: CONTROLLER
inter.broker.listener.name: INTERNAL
listeners: INTERNAL://:9092{{ if .isController }},CONTROLLER://:9093{{ end }}{{ if $values.external.enabled }},EXTERNAL://:9094{{ end }}
advertised.listeners: INTERNAL://$(POD_NAME).{{ $domain }}:9092
  {{- if .isController }},CONTROLLER://$(POD_NAME).{{ $domain }}:9093{{ end }}
  {{- if $values.external.enabled }},EXTERNAL://$(POD_NAME).{{ $values.external.domain }}:9094{{ end }}
listener.security.protocol.map: INTERNAL:{{ $protocol }},CONTROLLER:{{ $protocol }},EXTERNAL:{{ $protocol }}
log.dirs: /var/lib/kafka/data
default.replication.factor: {{ $replicas }}
min.insync.replicas: {{ $minIsr }}
offsets.topic.replication.factor: {{ $replicas }}
transaction.state.log.replication.factor: {{ $replicas }}
transaction.state.log.min.isr: {{ $minIsr }}
share.coordinator.state.topic.replication.factor: {{ $replicas }}
share.coordinator.state.topic.min.isr: {{ $minIsr }}
config.providers: env,dir
config.providers.env.class: org.apache.kafka.common.config.provider.EnvVarConfigProvider
config.providers.dir.class: org.apache.kafka.common.config.provider.DirectoryConfigProvider
{{- if $values.auth.enabled }}
{{- $node := `username="node" password="${env:NODE_PASSWORD}" user_node="${env:NODE_PASSWORD}"` }}
{{- $admin := `user_admin="${env:ADMIN_PASSWORD}"` }}
authorizer.class.name: org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users: User:admin;User:node
sasl.enabled.mechanisms: PLAIN,SCRAM-SHA-256,SCRAM-SHA-512
sasl.mechanism.inter.broker.protocol: PLAIN
sasl.mechanism.controller.protocol: PLAIN
listener.name.controller.sasl.enabled.mechanisms: PLAIN
listener.name.controller.plain.sasl.jaas.config: PlainLoginModule required {{ $node }};
listener.name.internal.plain.sasl.jaas.config: PlainLoginModule required {{ $node }} {{ $admin }};
{{- if $values.external.enabled }}
listener.name.external.plain.sasl.jaas.config: PlainLoginModule required {{ $admin }};
{{- end }}
{{- end }}
{{- if $values.tls.existingSecret }}
ssl.keystore.type: PEM
{{- if $values.tls.combinedPem }}
ssl.keystore.location: /etc/kafka/secrets/{{ $values.tls.combinedPem }}
{{- else }}
ssl.keystore.key: ${dir:/etc/kafka/secrets:tls.key}
ssl.keystore.certificate.chain: ${dir:/etc/kafka/secrets:tls.crt}
{{- end }}
ssl.truststore.type: PEM
ssl.truststore.location: /etc/kafka/secrets/ca.crt
{{- end }}
{{- if ($values.rack).enabled }}
broker.rack: ${dir:/var/lib/odradek:rack}
{{- end }}
{{- /* A registry that the operator has named must not receive the nodes' password. */}}
{{- if not (regexMatch "(?i)confluent.schema.registry.url" (toJson (list $values.config $values.extraEnv))) }}
{{- with (include "odradek.services" .root | fromYaml).registry }}
confluent.schema.registry.url: {{ .url }}
{{- if $values.tls.existingSecret }}
confluent.ssl.truststore.location: /etc/kafka/secrets/ca.crt
{{- end }}
{{- if $values.auth.enabled }}
confluent.basic.auth.user.info: node:${env:NODE_PASSWORD}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* Helm reads every number as a float, and would print a large one as 1e+09. */}}
{{- define "odradek.value" -}}
{{- if and (kindIs "float64" .) (eq (floor .) .) }}{{ int64 . }}{{ else }}{{ toString . | replace "\\" "\\\\" }}{{ end }}
{{- end }}

{{- define "odradek.account" -}}
{{- if .values.create }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ .name }}
  labels: {{- .labels | nindent 4 }}
  annotations: {{ .values.annotations | default dict | toJson }}
automountServiceAccountToken: false
{{- else if .values.annotations }}
{{- fail "serviceAccount.annotations requires serviceAccount.create" }}
{{- end }}
{{- end }}
