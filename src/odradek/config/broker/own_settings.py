"""Node settings that Apache Kafka 4.3 does not have. They can be set only in the properties file, and Kafka's tools do not know them.

They are not in `BROKER_SETTINGS`, which DescribeConfigs returns and which matches Kafka's table exactly.
"""

from __future__ import annotations

from collections.abc import Mapping

from odradek.config.broker.quorum_addresses import QuorumVoters
from odradek.config.declaration import boolean, integer, listing, optional_string, string
from odradek.config.setting import Setting

LEADER_IMBALANCE_PER_BROKER_PERCENTAGE = integer(
    "leader.imbalance.per.broker.percentage",
    0,
    "A broker gets its leaderships back when more than this part of them, in percent, is elsewhere. Kafka had it until 4.0.",
    minimum=0,
    maximum=100,
)

FENCE_ENDED_BROKERS = boolean(
    "odradek.fence.ended.brokers",
    True,
    "A broker whose process has ended is fenced at once; without it, when its session has ended (broker.session.timeout.ms).",
)

UNCLEAN_RECOVERY_TIMEOUT_MS = integer(
    "odradek.unclean.recovery.timeout.ms",
    30_000,
    "How long the controller waits for missing replicas after an unclean shutdown of a whole ISR, before it elects the longest log among "
    "the others. If the last leader has lost its log directory, the controller waits without a limit.",
    minimum=0,
)

AUTOMATIC_REPLICATION_SETTINGS = listing(
    "odradek.automatic.replication.settings",
    (),
    "Replication factor and minimum ISR settings that follow the number of registered brokers instead of their configured value: up to "
    "three replicas, and a minimum ISR of two from three brokers on. `NAME:LIMIT` sets another upper limit. `odradek up` "
    "fills in this list.",
)

CONTROLLER_ADDRESSES = listing(
    "odradek.controller.addresses",
    (),
    "Where controllers listen now, each as id@host:port, whatever the metadata log says. For a quorum whose voters can change and have all "
    "moved at once: none of them would find another to write it down.",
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
    "Who may do everything, whatever the access control lists say: principals such as User:admin, separated by semicolons. Kafka's "
    "authorizer has it too.",
)

ALLOW_EVERYONE_IF_NO_ACL_FOUND = boolean(
    "allow.everyone.if.no.acl.found",
    False,
    "Everybody may do everything with what no access control list is about. Kafka's authorizer has it too.",
)

AUDIT_FILE = string(
    "odradek.audit.file",
    "",
    "A file to which the authorizer adds a JSON object a line: who did what to which resource from where, and whether he was allowed to.",
)

AUDIT_TOPIC = string(
    "odradek.audit.topic", "", "A topic to which the same is written. It has to exist; nobody but operators should read it."
)

AUDIT_ALLOWED_PER_SECOND = integer(
    "odradek.audit.allowed.per.second",
    10,
    "How many lines a second say that somebody was allowed to read, write or see something. All refusals and all changes are written.",
    minimum=0,
)

ICEBERG_WAREHOUSE = string(
    "odradek.iceberg.warehouse",
    "",
    "Where the Iceberg tables of topics with odradek.iceberg.enable lie: a directory, or s3://BUCKET/PATH.",
)

ICEBERG_CATALOG = string(
    "odradek.iceberg.catalog",
    "",
    "The catalog of these tables: the address of a REST catalog, or a database as SQLAlchemy names it; else a file in the warehouse.",
)

ICEBERG_NAMESPACE = string("odradek.iceberg.namespace", "kafka", "The namespace of these tables, which bear the names of their topics.")

ICEBERG_COMMIT_INTERVAL_MS = integer(
    "odradek.iceberg.commit.interval.ms",
    60_000,
    "How often new records are added to these tables. Each time makes a file for each topic.",
    minimum=100,
)

ICEBERG_REGISTRY = string(
    "odradek.iceberg.registry",
    "",
    "The address of the schema registry that knows the values in these topics: their fields become columns.",
)

LOGIN_MAX_MS = integer(
    "odradek.login.max.ms",
    60_000,
    "How long a client may take to agree on TLS and to log in, together, before it is disconnected; -1 is as long as it likes.",
    minimum=-1,
)

REQUEST_MAX_MS = integer(
    "odradek.request.max.ms",
    300_000,
    "How long a request may take from its first byte to its last before its client is disconnected; -1 is as long as it likes.",
    minimum=-1,
)

REQUEST_MAX_NAMES = integer(
    "odradek.request.max.names",
    100_000,
    "How many topics, groups or others one request may name; a client that names more is disconnected.",
    minimum=1,
)

UNSENT_RESPONSES_MAX_BYTES = integer(
    "odradek.unsent.responses.max.bytes",
    256 << 20,
    "How many bytes of responses may wait in memory for clients that do not read them. Beyond that, the client with the most of them is "
    "disconnected; -1 is no limit.",
    minimum=-1,
)

AUTO_CREATE_TOPICS_MAX = integer(
    "odradek.auto.create.topics.max",
    20_000,
    "A cluster with so many topics gets another one only from those who create it, not from auto.create.topics.enable.",
    minimum=0,
)

GROUPS_PER_PARTITION_MAX = integer(
    "odradek.groups.per.partition.max",
    10_000,
    "How many groups one partition of __consumer_offsets may keep; a new one beyond that is refused with GROUP_MAX_SIZE_REACHED.",
    minimum=1,
)

SETTLING_HEARTBEAT_INTERVAL_MS = integer(
    "odradek.group.consumer.settling.heartbeat.interval.ms",
    1_000,
    "How often members of a consumer group send a heartbeat while partitions change hands, if that is more often than "
    "group.consumer.heartbeat.interval.ms. librdkafka gives up on a heartbeat that takes longer than this.",
    minimum=1,
)

OPENED_BATCH_MAX_BYTES = integer(
    "odradek.opened.batch.max.bytes",
    128 << 20,
    "What the records of a compressed batch may take in memory where the node has to look at each: in compacted topics, and in "
    "topics with a compression.type of their own. A larger one is refused with MESSAGE_TOO_LARGE.",
    minimum=1 << 20,
)

OWN_SETTINGS: Mapping[str, Setting[object]] = {
    row.name: row for row in sorted((row for row in list(vars().values()) if isinstance(row, Setting)), key=lambda row: row.name)
}
