{{- if (.Values.metrics.podMonitor).enabled }}
{{- if not .Values.metrics.enabled }}
{{- fail "metrics.podMonitor.enabled requires metrics.enabled" }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "odradek.name" . }}
  labels: {{- merge (include "odradek.labels" . | fromYaml) .Values.metrics.podMonitor.labels | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "odradek.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      # Strimzi's dashboards filter on these labels.
      relabelings:
        - {targetLabel: strimzi_io_cluster, replacement: {{ include "odradek.name" . | quote }}}
        - {targetLabel: kubernetes_pod_name, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
