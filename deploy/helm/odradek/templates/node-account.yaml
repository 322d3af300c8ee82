{{- $account := include "odradek.nodeAccount" . }}
{{- include "odradek.account" (dict "name" $account "labels" (include "odradek.labels" .) "values" (.Values.serviceAccount | default dict)) }}
{{- if (.Values.rack).enabled }}
{{- if not $account }}
{{- fail "rack.enabled requires serviceAccount.create or serviceAccount.name" }}
{{- end }}
{{- if hasKey (.Values.config | default dict) "broker.rack" }}
{{- fail "rack.enabled sets broker.rack; remove it from config" }}
{{- end }}
{{- $role := printf "%s:%s:rack" .Release.Namespace (include "odradek.name" .) }}
---
# The downward API does not expose a Kubernetes node's labels, so an init container reads them. Only that container mounts a token.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $role }}
  labels: {{- include "odradek.labels" . | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $role }}
  labels: {{- include "odradek.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ quote $role }}}
subjects:
  - {kind: ServiceAccount, name: {{ $account }}, namespace: {{ quote .Release.Namespace }}}
{{- end }}
