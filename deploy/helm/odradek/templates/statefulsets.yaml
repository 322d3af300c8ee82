{{- if not (has (int .Values.controllers) (list 1 3 5)) }}
{{- fail "controllers must be 1, 3 or 5" }}
{{- end }}
{{- if and .Values.external.enabled (not (and .Values.auth.enabled .Values.tls.existingSecret .Values.external.domain)) }}
{{- fail "external.enabled requires auth.enabled, tls.existingSecret and external.domain" }}
{{- end }}
{{- if and .Values.external.enabled (eq .Values.external.serviceType "NodePort") }}
{{- fail "external.serviceType cannot be NodePort: the brokers advertise port 9094, which is not a node port; use LoadBalancer" }}
{{- end }}
{{- range $role, $pool := include "odradek.pools" . | fromYaml }}
{{- /* With the Parallel policy, Kubernetes replaces a pod even while another one is down. Disruption budgets do not limit updates. */}}
{{- if and $.Release.IsUpgrade (not $.Values.allowUnreadyUpgrade) }}
{{- with lookup "apps/v1" "StatefulSet" $.Release.Namespace $pool.name }}
{{- if lt (int .status.readyReplicas) (int .spec.replicas) }}
{{- fail (printf "only %d of the %d pods of %s are ready, so an upgrade could cost the quorum; repair them first, or set allowUnreadyUpgrade=true" (int .status.readyReplicas) (int .spec.replicas) $pool.name) }}
{{- end }}
{{- end }}
{{- end }}
{{- $settings := include "odradek.settings" (dict "root" $ "isController" (eq $role "controller")) | fromYaml }}
{{- range $name, $value := $.Values.config }}
{{- $_ := set $settings $name $value }}
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $pool.name }}
  labels: {{- include "odradek.labels" $ | nindent 4 }}
spec:
  serviceName: {{ include "odradek.name" $ }}-nodes
  replicas: {{ $pool.count }}
  ordinals:
    start: {{ $pool.first }}
  # No node becomes ready without a quorum, so the pods must start together. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "odradek.selector" $ | nindent 6 }}
      app.kubernetes.io/component: {{ $role }}
  template:
    metadata:
      labels:
        {{- merge (include "odradek.labels" $ | fromYaml) (default dict $.Values.podLabels) | toYaml | nindent 8 }}
        app.kubernetes.io/component: {{ $role }}
      annotations: {{- toYaml $.Values.podAnnotations | nindent 8 }}
    spec:
      {{- $selector := set (include "odradek.selector" $ | fromYaml) "app.kubernetes.io/component" $role }}
      {{- include "odradek.pod" (dict "root" $ "own" $.Values "spread" $selector "apart" (include "odradek.selector" $ | fromYaml)) | nindent 6 }}
      {{- with include "odradek.nodeAccount" $ }}
      serviceAccountName: {{ . }}
      {{- end }}
      {{- if ($.Values.rack).enabled }}
      initContainers:
        - name: rack
          {{- include "odradek.container" (dict "root" $ "own" $.Values) | nindent 10 }}
          command: [python, -m, odradek.cli.node.container.rack]
          args:
            - --node=$(NODE_NAME)
            - --label={{ $.Values.rack.topologyKey | default "topology.kubernetes.io/zone" }}
            - --credentials=/var/run/rack
            - --output=/var/lib/odradek/rack
          env:
            - name: NODE_NAME
              valueFrom:
                fieldRef: {fieldPath: spec.nodeName}
          volumeMounts:
            - {name: home, mountPath: /var/lib/odradek}
            - {name: rack-token, mountPath: /var/run/rack, readOnly: true}
      {{- end }}
      containers:
        - name: odradek
          {{- include "odradek.container" (dict "root" $ "own" $.Values) | nindent 10 }}
          command:
            - odradek
            - start
            - --from-env
            - --log-format={{ $.Values.logFormat }}
            - --health-port=*:9405
            {{- if $.Values.moved }}
            - --moved
            {{- end }}
            {{- if $.Values.metrics.enabled }}
            - --metrics-port=*:9404
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_INDEX
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
            - name: CLUSTER_ID
              {{- /* 21 hexadecimal digits and an A are a valid base64 UUID. */}}
              value: {{ $.Values.clusterId | default (printf "%s/%s" $.Release.Namespace $.Release.Name | sha256sum | printf "%.21sA") | quote }}
            {{- if $.Values.auth.enabled }}
            {{- range list "node" "admin" }}
            - name: {{ upper . }}_PASSWORD
              valueFrom:
                secretKeyRef: {name: {{ include "odradek.secret" $ }}, key: {{ . }}-password}
            {{- end }}
            {{- end }}
            {{- range $name, $value := $settings }}
            - name: KAFKA_{{ $name | replace "_" "__" | replace "-" "___" | replace "." "_" | upper }}
              value: {{ include "odradek.value" $value | quote }}
            {{- end }}
            {{- with $.Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: health, containerPort: 9405}
            {{- if eq $role "controller" }}
            - {name: controller, containerPort: 9093}
            {{- end }}
            {{- if $.Values.external.enabled }}
            - {name: external, containerPort: 9094}
            {{- end }}
            {{- if $.Values.metrics.enabled }}
            - {name: metrics, containerPort: 9404}
            {{- end }}
          {{- include "odradek.probes" (dict "port" "health" "scheme" "HTTP" "ready" "/readyz") | nindent 10 }}
            # A replaced pod's old address can stay in DNS caches for 30 seconds. The next pod must not hand it leaderships before that.
            # Older Kubernetes versions, such as 1.31, ignore minReadySeconds under the Parallel policy, but all wait for readiness.
            initialDelaySeconds: 35
          volumeMounts:
            - {name: data, mountPath: /var/lib/kafka/data}
            - {name: tmp, mountPath: /tmp}
            - {name: home, mountPath: /var/lib/odradek}
            {{- if $.Values.tls.existingSecret }}
            - {name: tls, mountPath: /etc/kafka/secrets, readOnly: true}
            {{- end }}
            {{- with $.Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: tmp
          emptyDir: {}
        - name: home
          emptyDir: {}
        {{- if $.Values.tls.existingSecret }}
        - name: tls
          secret: {secretName: {{ $.Values.tls.existingSecret }}, defaultMode: 288} # 0440
        {{- end }}
        {{- if ($.Values.rack).enabled }}
        - name: rack-token
          projected:
            sources:
              - serviceAccountToken: {path: token, expirationSeconds: 600}
              - configMap: {name: kube-root-ca.crt}
        {{- end }}
        {{- with $.Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
        annotations:
          # Kubernetes rejects changes to a claim template, so an upgrade cannot resize the static quorum.
          # New voters with empty volumes could outvote the old ones and erase the cluster's metadata.
          odradek/controllers: {{ int $.Values.controllers | quote }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $.Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ $.Values.storage.size }}
{{- end }}
