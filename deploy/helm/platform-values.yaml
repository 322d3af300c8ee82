# The whole platform over three zones, with TLS, authentication and ACLs; see docs/deployment.md.
tls: {existingSecret: kafka-tls}
serviceAccount: {create: true}
rack: {enabled: true}
topologySpreadConstraints:
  - {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: DoNotSchedule}

registry: {enabled: true, replicas: 2}
connect: {enabled: true, replicas: 2}
sql: {enabled: true, replicas: 2}
rest: {enabled: true, replicas: 2}
console: {enabled: true}

# Copies topics from another cluster. Remove this if you have none.
mirror:
  enabled: true
  config:
    clusters: east,local
    east->local.enabled: true
    east->local.topics: shipments
    east.bootstrap.servers: kafka.east.example.com:9092
    east.security.protocol: SASL_SSL
    east.ssl.truststore.location: /etc/east/ca.crt
    east.sasl.mechanism: SCRAM-SHA-512
    east.sasl.username: mirror
    east.sasl.password: ${dir:/etc/east:password}
  extraVolumes:
    - {name: east, secret: {secretName: east}}
  extraVolumeMounts:
    - {name: east, mountPath: /etc/east, readOnly: true}
