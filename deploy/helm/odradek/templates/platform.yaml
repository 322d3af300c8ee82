{{- /* The registry, Connect, SQL, the REST proxy, the console, the mirror and the backup. _services.tpl has their differences. */}}
{{- $services := include "odradek.services" . | fromYaml }}
{{- if $services }}
# Gives each pod of a service its DNS name. A pod can lead its peers before it is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "odradek.name" . }}-services
  labels: {{- include "odradek.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: odradek-services
    app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}
{{- range $component, $own := $services }}
{{- $scope := dict "root" $ "own" $own "services" $services }}
{{- include "odradek.checkService" $scope }}
{{- if not $own.hasFile }}
{{- /* Settings that can refer to secrets go into the context, and the others become options. */}}
{{- $_ := merge $own (dict "context" dict "options" dict) }}
{{- range $name, $value := $own.config }}
{{- $_ := set (regexMatch `^(ssl|schema\.registry)\.` $name | ternary $own.context $own.options) $name $value }}
{{- end }}
{{- if and $own.context $services.registry }}
{{- $_ := set $own.context "schema.registry.url" $services.registry.url }}
{{- end }}
{{- end }}
{{- $selector := include "odradek.clientSelector" $scope | fromYaml }}
{{- $labels := include "odradek.clientLabels" $scope }}
{{- $files := include "odradek.serviceFiles" $scope }}
{{- $account := $own.serviceAccount.name | default ($own.serviceAccount.create | ternary $own.name "default") }}
{{- include "odradek.account" (dict "name" $account "labels" $labels "values" $own.serviceAccount) }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $own.name }}
  labels: {{- $labels | nindent 4 }}
data: {{- $files | nindent 2 }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $own.name }}
  labels: {{- $labels | nindent 4 }}
  annotations: {{ ($own.service).annotations | default dict | toJson }}
spec:
  type: {{ ($own.service).type | default "ClusterIP" }}
  {{- if eq $component "mirror" "backup" }}
  # The metrics of a stalled service must stay reachable.
  publishNotReadyAddresses: true
  {{- end }}
  selector: {{- toYaml $selector | nindent 4 }}
  ports:
    - {name: {{ $own.scheme }}, port: {{ $own.port }}, targetPort: web}
    {{- if eq $component "sql" }}
    - {name: postgres, port: 5432, targetPort: postgres}
    {{- end }}
{{- if gt (int $own.replicas) 1 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $own.name }}
  labels: {{- $labels | nindent 4 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
{{- end }}
---
apiVersion: apps/v1
kind: {{ $own.kind }}
metadata:
  name: {{ $own.name }}
  labels: {{- $labels | nindent 4 }}
spec:
  replicas: {{ int $own.replicas }}
  {{- if eq $own.kind "StatefulSet" }}
  serviceName: {{ include "odradek.name" $ }}-services
  podManagementPolicy: Parallel
  {{- else }}
  # Two mirrors would fence each other, and two consoles would not share their sessions.
  strategy: {type: Recreate}
  {{- end }}
  selector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (fromYaml $labels) ($own.podLabels | default dict) | toYaml | nindent 8 }}
      annotations: {{- merge (dict "checksum/config" (sha256sum $files)) ($own.podAnnotations | default dict) | toYaml | nindent 8 }}
    spec:
      {{- include "odradek.pod" (dict "root" $ "own" $own "spread" $selector "apart" $selector) | nindent 6 }}
      serviceAccountName: {{ $account }}
      {{- if not (eq $component "rest" "console") }}
      initContainers: {{- include "odradek.wait" $scope | nindent 8 }}
      {{- end }}
      containers:
        - name: {{ $component }}
          {{- include "odradek.clientContainer" $scope | nindent 10 }}
          command: {{ prepend $own.command "odradek" | toJson }}
          args: {{- include "odradek.serviceArguments" $scope | nindent 12 }}
          ports:
            - {name: web, containerPort: {{ $own.port }}}
            {{- if eq $component "sql" }}
            - {name: postgres, containerPort: 5432}
            {{- end }}
          {{- include "odradek.probes" (dict "port" "web" "scheme" (upper $own.scheme) "ready" $own.ready) | nindent 10 }}
          {{- if and (eq $own.kind "StatefulSet") (gt (int $own.replicas) 1) }}
            # As for the nodes, a replaced pod's old address must leave the DNS caches before the next pod is replaced.
            initialDelaySeconds: 35
          {{- end }}
          {{- if gt (int $own.replicas) 1 }}
          # Requests keep arriving until every proxy has removed the pod's endpoint.
          lifecycle:
            preStop:
              exec: {command: [sleep, "5"]}
          {{- end }}
      volumes: {{- include "odradek.clientVolumes" $scope | nindent 8 }}
  {{- with $own.storage }}
  volumeClaimTemplates:
    - metadata:
        name: home
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .size }}
  {{- end }}
{{- end }}
