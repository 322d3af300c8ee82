{{- $services := include "odradek.services" . | fromYaml }}
{{- if and $services .Values.auth.enabled }}
{{- $name := print (include "odradek.name" .) "-users" }}
{{- $own := dict "component" "users" "name" $name "user" "admin" "passwords" (prepend (keys $services | sortAlpha) "admin") }}
{{- $own = mergeOverwrite $own (.Values.usersJob | default dict) }}
{{- $_ := set $own "resources" (include "odradek.clientResources" $own.resources | fromYaml) }}
{{- $items := list (dict "key" "users.yaml" "path" "users.yaml") }}
{{- $_ := set $own "extraVolumes" (list (dict "name" "users" "configMap" (dict "name" $name "items" $items))) }}
{{- $_ := set $own "extraVolumeMounts" (list (dict "name" "users" "mountPath" "/etc/users" "readOnly" true)) }}
{{- $scope := dict "root" . "own" $own }}
{{- $labels := include "odradek.clientLabels" $scope }}
{{- include "odradek.account" (dict "name" $name "labels" $labels "values" (dict "create" true)) }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
data:
  contexts.properties: | {{- include "odradek.context" $scope | nindent 4 }}
  users.yaml: | {{- include "odradek.users" . | nindent 4 }}
---
# This is not a hook: `helm install --wait` runs hooks after the services are ready, and the services wait for their users.
apiVersion: batch/v1
kind: Job
metadata:
  # A Job's pod is immutable, so each revision has its own Job. `helm template` has no revisions, but the rest of the hash changes.
  name: {{ $name }}-{{ list .Release.Revision (include "odradek.users" .) (include "odradek.usersPod" $scope) | toJson | sha256sum | trunc 8 }}
  labels: {{- $labels | nindent 4 }}
spec:
  backoffLimit: 10
  template: {{- include "odradek.usersPod" $scope | nindent 4 }}
{{- end }}

{{- define "odradek.usersPod" -}}
metadata:
  labels: {{- merge (include "odradek.clientLabels" . | fromYaml) (.own.podLabels | default dict) | toYaml | nindent 4 }}
  annotations: {{ .own.podAnnotations | default dict | toJson }}
spec:
  {{- include "odradek.pod" . | nindent 2 }}
  serviceAccountName: {{ .own.name }}
  restartPolicy: Never
  initContainers: {{- include "odradek.wait" . | nindent 4 }}
  containers:
    - name: users
      {{- include "odradek.clientContainer" . | nindent 6 }}
      command: [odradek, apply, /etc/users, --yes]
  volumes: {{- include "odradek.clientVolumes" . | nindent 4 }}
{{- end }}
