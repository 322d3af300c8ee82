{{/* What the pods of nodes, services and the Job share. `own` has the workload's values, and `spread` and `apart` are pod labels. */}}
{{- define "odradek.pod" -}}
{{- $own := .own }}
{{- $values := pick .root.Values "podSecurityContext" "nodeSelector" "tolerations" "topologySpreadConstraints" "priorityClassName" "terminationGracePeriodSeconds" }}
{{- range $name, $value := $own }}
{{- $_ := set $values $name $value }}
{{- end -}}
automountServiceAccountToken: false
enableServiceLinks: false
terminationGracePeriodSeconds: {{ $values.terminationGracePeriodSeconds }}
imagePullSecrets: {{ ($own.image).pullSecrets | default .root.Values.image.pullSecrets | toJson }}
nodeSelector: {{ toJson $values.nodeSelector }}
tolerations: {{ toJson $values.tolerations }}
{{- with $values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
securityContext:
  {{- if $values.podSecurityContext }}
  {{- toYaml $values.podSecurityContext | nindent 2 }}
  {{- else }}
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
  {{- end }}
{{- if and .spread $values.topologySpreadConstraints }}
topologySpreadConstraints:
  {{- range $values.topologySpreadConstraints }}
  - {{ set (deepCopy .) "labelSelector" (.labelSelector | default (dict "matchLabels" $.spread)) | toJson }}
  {{- end }}
{{- end }}
{{- if $own.affinity }}
affinity: {{- toYaml $own.affinity | nindent 2 }}
{{- else if .apart }}
affinity:
  podAntiAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 100
        podAffinityTerm:
          topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels: {{- toYaml .apart | nindent 14 }}
{{- end }}
{{- end }}

{{- define "odradek.container" -}}
{{- $image := merge dict (.own.image | default dict) .root.Values.image -}}
image: {{ printf "%s:%s" $image.repository (toString ($image.tag | default .root.Chart.AppVersion)) | quote }}
imagePullPolicy: {{ $image.pullPolicy }}
resources: {{ toJson .own.resources }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{- define "odradek.probes" -}}
startupProbe:
  httpGet: {path: /livez, port: {{ .port }}, scheme: {{ .scheme }}}
  periodSeconds: 5
  timeoutSeconds: 5
  failureThreshold: 120
livenessProbe:
  httpGet: {path: /livez, port: {{ .port }}, scheme: {{ .scheme }}}
  periodSeconds: 10
  timeoutSeconds: 10
  failureThreshold: 6
readinessProbe:
  httpGet: {path: {{ .ready }}, port: {{ .port }}, scheme: {{ .scheme }}}
  periodSeconds: 5
  timeoutSeconds: 5
{{- end }}

{{/* The rest of this file is for the cluster's clients, which are the services and the Job. */}}

{{/* The name differs from that of the nodes, whose Services and disruption budget select by name and instance alone. */}}
{{- define "odradek.clientSelector" -}}
app.kubernetes.io/name: odradek-services
app.kubernetes.io/instance: {{ .root.Release.Name | quote }}
app.kubernetes.io/component: {{ .own.component }}
{{- end }}

{{- define "odradek.clientLabels" -}}
{{ merge (include "odradek.clientSelector" . | fromYaml) (include "odradek.labels" .root | fromYaml) | toYaml }}
{{- end }}

{{- define "odradek.clientResources" -}}
{{ . | default (dict "requests" (dict "cpu" "100m" "memory" "256Mi")) | toYaml }}
{{- end }}

{{- define "odradek.clientContainer" -}}
{{ include "odradek.container" . }}
env:
  - {name: XDG_CONFIG_HOME, value: /etc}
  - name: POD_NAME
    valueFrom:
      fieldRef: {fieldPath: metadata.name}
  {{- range .root.Values.auth.enabled | ternary .own.passwords list }}
  - name: {{ upper . }}_PASSWORD
    valueFrom:
      secretKeyRef: {name: {{ include "odradek.secret" $.root }}, key: {{ . }}-password}
  {{- end }}
  {{- range .own.extraEnv }}
  - {{ toJson . }}
  {{- end }}
volumeMounts:
  - {name: config, mountPath: /etc/odradek, readOnly: true}
  - {name: tmp, mountPath: /tmp}
  - {name: home, mountPath: /var/lib/odradek}
  {{- if .root.Values.tls.existingSecret }}
  - {name: tls, mountPath: /etc/kafka/secrets, readOnly: true}
  {{- end }}
  {{- range .own.extraVolumeMounts }}
  - {{ toJson . }}
  {{- end }}
{{- end }}

{{- define "odradek.clientVolumes" -}}
- {name: config, configMap: {name: {{ .own.name }}}}
- {name: tmp, emptyDir: {}}
{{- if not .own.storage }}
- {name: home, emptyDir: {}}
{{- end }}
{{- if .root.Values.tls.existingSecret }}
- name: tls
  secret:
    secretName: {{ .own.tlsSecret | default .root.Values.tls.existingSecret }}
    defaultMode: 288 # 0440
    {{- if ne (toString .own.scheme) "https" }}
    items: [{key: ca.crt, path: ca.crt}]
    {{- end }}
{{- end }}
{{- range .own.extraVolumes }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{/*
An init container that waits for the client's user and for the brokers. A new state topic gets no more replicas than there are running
brokers, so the first start waits for three nodes. Once the topic exists, a node that is down does not delay a restart.
*/}}
{{- define "odradek.wait" -}}
{{- $check := .root.Values.auth.enabled | ternary "odradek acl list" "odradek topic list" }}
{{- $checks := list }}
{{- range until (int (min 3 .root.Values.controllers)) }}
{{- $checks = append $checks (printf "%s --context cluster -b %s-%d.%s:9092" $check (include "odradek.name" $.root) . (include "odradek.domain" $.root)) }}
{{- end -}}
- name: wait
  {{- include "odradek.clientContainer" . | nindent 2 }}
  command:
    - sh
    - -c
    - |
      trap 'exit 1' TERM
      until
        {{- if eq .own.component "mirror" "backup" }}
        {{ $check }}
        {{- else }}
        {{- with .own.stateTopic }}
        odradek topic describe {{ squote . }} 2>&1 ||
        {{- end }}
        { {{ join " &&\n          " $checks }}; }
        {{- end }}
      do sleep 5; done >/dev/null
{{- end }}

{{- define "odradek.connection" -}}
bootstrap.servers: {{ include "odradek.name" .root }}.{{ .root.Release.Namespace }}.svc.{{ .root.Values.clusterDomain }}:9092
security.protocol: {{ include "odradek.protocol" .root }}
{{- if .root.Values.tls.existingSecret }}
ssl.truststore.location: /etc/kafka/secrets/ca.crt
{{- end }}
{{- if .root.Values.auth.enabled }}
sasl.mechanism: {{ eq .own.user "admin" | ternary "PLAIN" "SCRAM-SHA-512" }}
sasl.username: {{ .own.user }}
sasl.password: ${env:{{ first .own.passwords | upper }}_PASSWORD}
{{- end }}
{{- end }}

{{/* The current context of every command in the pod, also with `kubectl exec`. */}}
{{- define "odradek.context" -}}
current=cluster
[cluster]
config.providers=env,dir,file
{{- include "odradek.properties" (merge (include "odradek.connection" . | fromYaml) (.own.context | default dict)) }}
{{- end }}

{{- define "odradek.properties" -}}
{{- range $name, $value := . }}
{{ $name }}={{ include "odradek.value" $value | replace "\n" "\\n" }}
{{- end }}
{{- end }}
