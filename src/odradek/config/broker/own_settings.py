"""Node settings that Apache Kafka does not have. Nearly all can be set only in the properties file, and Kafka's tools do not know them.

They are not in `BROKER_SETTINGS`, which DescribeConfigs returns and which matches Kafka's table exactly.
"""

from __future__ import annotations

from collections.abc import Mapping

from odradek.config.broker.quorum_addresses import QuorumVoters
from odradek.config.declaration import CLUSTER_WIDE, boolean, integer, listing, long, optional_string, password, string
from odradek.config.setting import Setting

LEADER_IMBALANCE_PER_BROKER_PERCENTAGE = integer(
    "leader.imbalance.per.broker.percentage",
    0,
    "A broker's preferred leaderships are restored when other brokers hold more than this percentage of them. Kafka removed it in 4.0.",
    minimum=0,
    maximum=100,
)

WRITE_CACHING = boolean(
    "write.caching",
    False,
    "Whether records are acknowledged before they are synced to disk, as in Apache Kafka. A power loss can then lose them.",
    scope=CLUSTER_WIDE,
)

FENCE_ENDED_BROKERS = boolean(
    "odradek.fence.ended.brokers",
    True,
    "Whether a broker whose process has exited is fenced immediately instead of after broker.session.timeout.ms.",
)

PLAIN_ACCEPTS_SCRAM_USERS = boolean(
    "odradek.sasl.plain.accepts.scram.users",
    False,
    "Whether SCRAM users can also authenticate with PLAIN, on a broker's listeners with TLS. `odradek up --secure` enables it.",
)

SSL_RENEWAL_AUTHORITY = optional_string(
    "odradek.ssl.renewal.authority",
    "A PEM file with the key and certificate of the CA that issued the PEM file in ssl.keystore.location. The node then renews that file "
    "60 days before it expires. `odradek up --secure` sets it.",
)

CLUSTER_SECRET_FOLDER = optional_string(
    "odradek.cluster.secret.folder",
    "The security folder, whose cluster secrets the node accepts during a rotation. `odradek up --secure` sets it.",
)

UNCLEAN_RECOVERY_TIMEOUT_MS = integer(
    "odradek.unclean.recovery.timeout.ms",
    30_000,
    "How long the controller waits for missing replicas after an unclean shutdown of a whole ISR, before it elects the longest log among "
    "the others. If the last leader has lost its log directory, the controller waits without a limit.",
    minimum=0,
)

SELF_BALANCING_ENABLE = boolean(
    "odradek.self.balancing.enable",
    False,
    "Whether the active controller moves replicas to new brokers, off lost brokers and off nearly full disks. Set it on every node, "
    "or as a dynamic cluster default, which also pauses and resumes it.",
    scope=CLUSTER_WIDE,
)

SELF_BALANCING_EXCLUDE_TOPICS = listing(
    "odradek.self.balancing.exclude.topics",
    (),
    "The topics that self-balancing moves only to rebuild lost replicas. `*` matches any characters.",
    scope=CLUSTER_WIDE,
)

SELF_BALANCING_INTERVAL_MS = integer(
    "odradek.self.balancing.interval.ms",
    30_000,
    "How often self-balancing measures the brokers, and how long it waits after a broker has joined or an operator has moved replicas.",
    minimum=500,
)

SELF_BALANCING_BROKER_TIMEOUT_MS = integer(
    "odradek.self.balancing.broker.timeout.ms",
    900_000,
    "How long a broker must be down before self-balancing rebuilds its replicas on other brokers.",
    minimum=0,
)

SELF_BALANCING_MAX_MOVES = integer(
    "odradek.self.balancing.max.moves",
    10,
    "The maximum number of partitions that self-balancing moves at a time.",
    minimum=1,
    maximum=1_000,
)

SELF_BALANCING_MAX_DOWN_PERCENTAGE = integer(
    "odradek.self.balancing.max.down.percentage",
    34,
    "Self-balancing starts no move while more than this percentage of the brokers is down.",
    minimum=0,
    maximum=100,
)

SELF_BALANCING_THROTTLE_BYTES_PER_SECOND = long(
    "odradek.self.balancing.throttle.bytes.per.second",
    50 << 20,
    "The maximum bytes per second that a broker sends, and that it receives, for the new replicas of reassignments that have no throttle "
    "of their own; 0 or -1 is no limit. It applies on brokers that have this setting or odradek.self.balancing.enable.",
    minimum=-1,
)

AUTOMATIC_REPLICATION_SETTINGS = listing(
    "odradek.automatic.replication.settings",
    (),
    "Replication factor and minimum ISR settings that follow the number of registered brokers instead of their configured value: up to "
    "three replicas, and a minimum ISR of two from three brokers on. `NAME:LIMIT` sets another upper limit. `odradek up` "
    "fills in this list.",
)

AUTOMATIC_REPLICATION_ENABLE = boolean(
    "odradek.automatic.replication.enable",
    False,
    "Whether default.replication.factor and min.insync.replicas follow the number of brokers unless the controller's file sets them. "
    "`odradek storage format` makes true the dynamic default of a new cluster.",
    scope=CLUSTER_WIDE,
)

CONTROLLER_ADDRESSES = listing(
    "odradek.controller.addresses",
    (),
    "Overrides the controller addresses in the metadata log, each as id@host:port. Use it when all voters of a dynamic quorum have moved "
    "at the same time and cannot find each other.",
    validator=QuorumVoters(),
)

REMOTE_STORE_URL = optional_string(
    "odradek.remote.store.url",
    "Where remote.log.storage.system.enable copies closed segments: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or "
    "file:///DIRECTORY. Options of the store, such as its endpoint and credentials, are given as rsm.config.NAME and never shown.",
)

SUPER_USERS = string(
    "super.users",
    "",
    "Principals that are allowed every operation regardless of ACLs, such as User:admin, separated by semicolons. Kafka's authorizer has "
    "the same setting.",
)

ALLOW_EVERYONE_IF_NO_ACL_FOUND = boolean(
    "allow.everyone.if.no.acl.found",
    False,
    "Whether every user may access a resource that has no ACLs. Kafka's authorizer has the same setting.",
)

AUDIT_FILE = string(
    "odradek.audit.file",
    "",
    "The audit log file. Each line is a JSON object with the principal, operation, resource, client address and result.",
)

AUDIT_TOPIC = string(
    "odradek.audit.topic", "", "A topic for the audit log. It must exist, and only operators should be allowed to read it."
)

AUDIT_ALLOWED_PER_SECOND = integer(
    "odradek.audit.allowed.per.second",
    10,
    "The maximum audit entries per second for allowed read, write and describe operations. Denials and changes do not count.",
    minimum=0,
)

ICEBERG_WAREHOUSE = string(
    "odradek.iceberg.warehouse",
    "",
    "The location of the tables of topics with odradek.iceberg.enable: a directory, s3://BUCKET/PATH, or a REST catalog's warehouse name.",
)

ICEBERG_CATALOG = string(
    "odradek.iceberg.catalog",
    "",
    "The Iceberg catalog: a REST catalog URL or a SQLAlchemy database URL; defaults to a file in the warehouse.",
)

ICEBERG_NAMESPACE = string(
    "odradek.iceberg.namespace", "kafka", "The namespace of the Iceberg tables, which are named after their topics by default."
)

ICEBERG_COMMIT_INTERVAL_MS = integer(
    "odradek.iceberg.commit.interval.ms",
    60_000,
    "How often new records are committed to the Iceberg tables. Each commit creates a file per topic.",
    minimum=100,
)

ICEBERG_REGISTRY = string(
    "odradek.iceberg.registry",
    "",
    "The URL of the schema registry for topics with Iceberg tables; the fields of their values become columns. "
    "If it equals confluent.schema.registry.url, the credentials and certificates of that registry apply.",
)

ICEBERG_SCHEMA_TYPES = boolean(
    "odradek.iceberg.schema.types",
    False,
    "Whether new Iceberg tables take their column types from the registered schemas, instead of storing decimals and times as text.",
)

LOGIN_MAX_MS = integer(
    "odradek.login.max.ms",
    60_000,
    "The time limit for the TLS handshake and authentication together, after which the client is disconnected; -1 is no limit.",
    minimum=-1,
)

REQUEST_MAX_MS = integer(
    "odradek.request.max.ms",
    300_000,
    "The time limit for receiving a request from its first byte to its last, after which the client is disconnected; -1 is no limit.",
    minimum=-1,
)

REQUEST_MAX_NAMES = integer(
    "odradek.request.max.names",
    100_000,
    "The maximum number of topics, groups or other names in one request; a client that sends more is disconnected.",
    minimum=1,
)

UNSENT_RESPONSES_MAX_BYTES = integer(
    "odradek.unsent.responses.max.bytes",
    256 << 20,
    "The maximum total bytes of unread responses in memory. Above it, the client with the most unread bytes is disconnected; -1 is no "
    "limit.",
    minimum=-1,
)

AUTO_CREATE_TOPICS_MAX = integer(
    "odradek.auto.create.topics.max",
    20_000,
    "Automatic topic creation stops when the cluster has this many topics. Explicit creation is not affected.",
    minimum=0,
)

GROUPS_PER_PARTITION_MAX = integer(
    "odradek.groups.per.partition.max",
    10_000,
    "The maximum number of groups per partition of __consumer_offsets; further groups are rejected with GROUP_MAX_SIZE_REACHED.",
    minimum=1,
)

SETTLING_HEARTBEAT_INTERVAL_MS = integer(
    "odradek.group.consumer.settling.heartbeat.interval.ms",
    1_000,
    "The heartbeat interval of a consumer or streams group during a rebalance, if it is shorter than the group's normal interval. "
    "librdkafka times out a heartbeat that takes longer than this.",
    minimum=1,
)

OPENED_BATCH_MAX_BYTES = integer(
    "odradek.opened.batch.max.bytes",
    128 << 20,
    "The memory limit for decompressing a produced batch to validate its records. A larger batch is rejected with MESSAGE_TOO_LARGE.",
    minimum=1 << 20,
)

WORKER_TASK_MIN_US = integer(
    "odradek.worker.task.min.us",
    1000,
    "TLS and validation tasks that are estimated to take this long go to a worker thread. A saturated node also hands over shorter ones.",
    minimum=0,
)

VALIDATE_RECORDS = boolean(
    "odradek.validate.records",
    True,
    "Whether the leader validates every produced record, as Kafka does. False saves CPU if all producers are trusted: records are then "
    "validated only where the topic's settings or an unset header timestamp require it, and a malformed batch blocks its consumers.",
)

REMOTE_TRUST_TIMESTAMPS = boolean(
    "odradek.remote.trust.timestamps",
    False,
    "Whether lookups and retention rely on the batch headers of remote segments that Apache Kafka or a release before 0.2.0 copied. "
    "True saves reading them, and is safe unless such a release stored batches without a maximum timestamp.",
)

SCHEMA_REGISTRY_URL = optional_string(
    "confluent.schema.registry.url", "The schema registry for topics that validate schema ids. Several URLs are separated by commas."
)

SCHEMA_REGISTRY_CREDENTIALS_SOURCE = string(
    "confluent.basic.auth.credentials.source", "URL", "URL or USER_INFO. With either, confluent.basic.auth.user.info is used if it is set."
)

SCHEMA_REGISTRY_USER_INFO = password("confluent.basic.auth.user.info", "The credentials for the schema registry, as user:password.")

SCHEMA_REGISTRY_TOKEN = password("confluent.bearer.auth.token", "A bearer token for the schema registry, instead of a password.")

SCHEMA_REGISTRY_TRUSTSTORE = optional_string(
    "confluent.ssl.truststore.location", "A PEM or PKCS12 file with the schema registry's CA. It replaces the system's CAs."
)

SCHEMA_REGISTRY_TRUSTSTORE_PASSWORD = password("confluent.ssl.truststore.password", "The password of confluent.ssl.truststore.location.")

SCHEMA_REGISTRY_KEYSTORE = optional_string(
    "confluent.ssl.keystore.location", "A PEM or PKCS12 file with the key and certificates for mTLS with the schema registry."
)

SCHEMA_REGISTRY_KEYSTORE_PASSWORD = password("confluent.ssl.keystore.password", "The password of confluent.ssl.keystore.location.")

SCHEMA_REGISTRY_KEY_PASSWORD = password("confluent.ssl.key.password", "The password of the key in confluent.ssl.keystore.location.")

LOG_DIR_STALL_TIMEOUT_MS = integer(
    "odradek.log.dir.stall.timeout.ms",
    30_000,
    "How long a disk may stall before its log directory goes offline until the next start, and its leaderships move to other replicas. "
    "0 waits indefinitely. It does not apply to the directory of the metadata log.",
    minimum=0,
)

LOG_DIR_RESERVE_BYTES = long(
    "odradek.log.dir.reserve.bytes",
    -1,
    "The free space of each log directory that producers cannot use, so that offset commits and metadata changes work on a full disk. "
    "-1 is 1% of the disk, between 64 MiB and 1 GiB, and at most an eighth of it. 0 reserves nothing.",
    minimum=-1,
)

METADATA_STALE_TIMEOUT_MS = integer(
    "odradek.metadata.stale.timeout.ms",
    15_000,
    "How long a broker keeps serving after it has learned of committed metadata that it cannot apply. 0 keeps serving indefinitely.",
    minimum=0,
)

UNREACHABLE_TIMEOUT_MS = integer(
    "odradek.unreachable.timeout.ms",
    15_000,
    "How long other brokers must fail to connect to a broker before it hands its partitions over. "
    "Keep it at least 10 seconds below replica.lag.time.max.ms. 0 disables the check.",
    minimum=0,
)

LOG_SCRUB_BYTES_PER_SECOND = long(
    "odradek.log.scrub.bytes.per.second",
    4 << 20,
    "The maximum rate at which a broker reads its local segments, including active ones, in the background to find corrupt batches. "
    "0 disables all checks and repairs.",
    minimum=0,
)

STANDBY_OF = string(
    "odradek.standby.of",
    "",
    "The bootstrap servers of the primary. A new cluster with this setting starts as its read-only standby. Set it on every node. "
    "It has no effect after a promotion. `odradek up --standby-of` sets it.",
)

STANDBY_CLIENT_PROPERTIES = password(
    "odradek.standby.client.properties",
    "The text of a client.properties with the TLS and SASL settings for the primary. Its user must be a super user there.",
)

STANDBY_POINT_INTERVAL_MS = integer(
    "odradek.standby.point.interval.ms", 1_000, "How often a standby requests a consistent point from its primary.", minimum=50
)

STANDBY_HOLD_MAX_MS = integer(
    "odradek.standby.hold.max.ms",
    500,
    "The longest time for which the brokers of a primary hold their high watermarks for a consistent point. A hold ends after one round "
    "trip between them, or is abandoned after 10 ms. That limit doubles up to this value while holds keep being abandoned.",
    minimum=1,
    maximum=2_000,
)

GROUPS_CLAIM_NAME = string(
    "odradek.oauthbearer.groups.claim.name",
    "groups",
    "The claim of an OIDC token that lists the user's groups, which ACLs name as Group:NAME. It can be a path, such as realm_access.roles.",
)

STANDBY_LEASE_MS = long(
    "odradek.standby.lease.ms",
    86_400_000,
    "How long a primary keeps tombstones and transaction markers for a standby that is away. A standby that returns later stops "
    "following, and `odradek standby rejoin` copies its compacted topics again.",
    minimum=1_000,
)

OWN_SETTINGS: Mapping[str, Setting[object]] = {
    row.name: row for row in sorted((row for row in list(vars().values()) if isinstance(row, Setting)), key=lambda row: row.name)
}
