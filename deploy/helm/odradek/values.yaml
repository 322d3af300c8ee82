image:
  # No image is published. Build the Dockerfile, push it to your registry, and name it here.
  repository: registry.example.com/odradek
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Nodes that are both controller and broker: 1, 3 or 5. They form a static quorum, so do not change this after the install.
controllers: 3
# Additional broker-only nodes, with ids from 100. Run `odradek broker drain` before you reduce this.
brokers: 0

# Defaults to a value derived from the namespace and release name. It cannot change after the install.
clusterId: ""
clusterDomain: cluster.local

# Broker settings by name, such as `log.retention.hours: 72`. They override those of the chart.
config: {}

auth:
  # Requires SASL on every listener and enables ACLs. The super user `admin` uses PLAIN, and the users that it creates use SCRAM.
  enabled: true
  # A Secret with the keys admin-password and node-password, which must not contain " or \. By default the chart generates one.
  # Each enabled service needs a key too, such as registry-password.
  existingSecret: ""

tls:
  # A Secret with tls.crt, tls.key and ca.crt, as cert-manager writes it. It enables TLS on every listener.
  existingSecret: ""
  # An entry of that Secret with both the key and the certificate, such as tls-combined.pem. With it, renewals need no restart.
  combinedPem: ""

external:
  # Adds a listener on port 9094 and one Service per pod. Each pod advertises POD.DOMAIN. It requires auth and tls.
  enabled: false
  domain: ""
  serviceType: LoadBalancer
  annotations: {}

metrics:
  # Serves Prometheus metrics on port 9404. They include topic and group names, and need no authentication.
  enabled: false
  # Creates a PodMonitor for the Prometheus operator, with the labels that your Prometheus selects.
  podMonitor:
    enabled: false
    labels: {}

serviceAccount:
  # Creates an account for the nodes. Otherwise they use the account `name`, or the namespace's default.
  create: false
  name: ""
  annotations: {}

rack:
  # Sets broker.rack to this label of the pod's Kubernetes node. It requires a service account, which gets a ClusterRole to read nodes.
  enabled: false
  topologyKey: topology.kubernetes.io/zone

storage:
  # An upgrade alone cannot change this; see docs/reference/deployment.md.
  size: 20Gi
  # Empty selects the default storage class.
  className: ""

resources:
  requests:
    cpu: 500m
    memory: 512Mi

logFormat: json
terminationGracePeriodSeconds: 120
# Upgrade although a pod is not ready, for example to correct the setting that stops it.
allowUnreadyUpgrade: false
# For the first start after the volumes' files were copied. It confirms that the original cluster will not run again.
moved: false
# Replaces the default, which is user and group 1000. For OpenShift: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
podSecurityContext: {}
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
# By default, pods prefer separate Kubernetes nodes.
affinity: {}
# The nodes and the services each spread over zones. A constraint without a labelSelector gets that of its workload.
topologySpreadConstraints:
  - {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway}
priorityClassName: ""
# For example, credentials that `config` refers to as ${env:NAME} or ${dir:/path:file}.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# The services. With auth.enabled, the registry, Connect and SQL require tls.existingSecret. Each service takes these values:
#
#   replicas: 1          # not the console or the mirror
#   config: {}           # its settings, with ${env:NAME} or ${dir:/path:file} for secrets. The registry has only options
#   extraArgs: []        # options of its command, such as --read-only
#   tlsSecret: ""        # its own certificate, with the entries and the CA of tls.existingSecret
#   allowedHosts: []     # further DNS names, such as that of an Ingress; not the mirror
#   service: {type: ClusterIP, annotations: {}}   # other types require auth and tls; not the mirror
#   serviceAccount: {create: true, name: "", annotations: {}}
#   resources: {requests: {cpu: 100m, memory: 256Mi}}
#
# It inherits these from above, and can override them:
#   image, podSecurityContext, nodeSelector, tolerations, topologySpreadConstraints, priorityClassName, terminationGracePeriodSeconds
# It takes these, and does not inherit them:
#   affinity, podLabels, podAnnotations, extraEnv, extraVolumes, extraVolumeMounts
registry:
  enabled: false
connect:
  enabled: false
sql:
  enabled: false
  # Each server's local state. An upgrade alone cannot change this.
  storage:
    size: 10Gi
    className: ""
rest:
  enabled: false
console:
  enabled: false
mirror:
  enabled: false
  # This cluster's name in `config`. The chart supplies its address and credentials.
  alias: local
  # MirrorMaker 2's settings, such as {clusters: "east,local", east.bootstrap.servers: "east:9092", east->local.enabled: true}.
  config: {}
backup:
  enabled: false
  # s3://, gs:// or az://BUCKET/PREFIX, with credentials from extraEnv or the serviceAccount; or a folder in extraVolumeMounts.
  to: ""
  # Every point is kept this long, such as 30d. Empty keeps the stored window, which is 7d for a new backup.
  window: ""

# The Job that creates the services' users and ACLs. It inherits what a service does, and also takes resources and podLabels.
usersJob:
  podAnnotations: {}
