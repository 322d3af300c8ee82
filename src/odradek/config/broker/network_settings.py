"""Broker settings: listeners, and limits on sockets, requests, connections and quotas."""

from __future__ import annotations

from odradek.config.bounds import INT_MAX
from odradek.config.declaration import (
    CLUSTER_WIDE,
    HIGH,
    INERT,
    LOW,
    PER_BROKER,
    REFUSED,
    class_name,
    integer,
    listing,
    long,
    optional_listing,
    optional_string,
    string,
)
from odradek.config.validators import Elements, OneOf

LISTENERS = listing(
    "listeners",
    ("PLAINTEXT://:9092",),
    "The addresses the node listens on, each as NAME://host:port; an empty host is every interface, port 0 is any free one.",
    importance=HIGH,
    scope=PER_BROKER,
    validator=Elements(is_empty_allowed=False),
)

ADVERTISED_LISTENERS = optional_listing(
    "advertised.listeners",
    "The addresses advertised to clients. The default is the listener's address or the host name; a single node advertises the address "
    "that the client connected to.",
    importance=HIGH,
)

LISTENER_SECURITY_PROTOCOL_MAP = string(
    "listener.security.protocol.map",
    "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT",
    "Maps each listener name to a security protocol.",
    importance=LOW,
    scope=PER_BROKER,
)

INTER_BROKER_LISTENER_NAME = optional_string(
    "inter.broker.listener.name",
    "The listener used for communication between brokers.",
)

SECURITY_INTER_BROKER_PROTOCOL = string(
    "security.inter.broker.protocol",
    "PLAINTEXT",
    "The security protocol between brokers, used if inter.broker.listener.name is not set.",
    validator=OneOf(("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")),
)

SOCKET_SEND_BUFFER_BYTES = integer(
    "socket.send.buffer.bytes",
    102_400,
    "The socket send buffer of a connection until it is sent a large fetch response; -1 uses the OS default.",
    importance=HIGH,
)

SOCKET_RECEIVE_BUFFER_BYTES = integer(
    "socket.receive.buffer.bytes",
    102_400,
    "The socket receive buffer of a connection until it sends a large request; -1 uses the OS default.",
    importance=HIGH,
)

SOCKET_REQUEST_MAX_BYTES = integer(
    "socket.request.max.bytes",
    104_857_600,
    "The maximum request size; a connection that announces a larger request is closed.",
    importance=HIGH,
    minimum=1,
)

SOCKET_LISTEN_BACKLOG_SIZE = integer("socket.listen.backlog.size", 50, "How many connections may wait to be accepted.", minimum=1)

SOCKET_CONNECTION_SETUP_TIMEOUT_MS = long(
    "socket.connection.setup.timeout.ms",
    10_000,
    "How long a follower waits for a connection to its leader.",
)

SOCKET_CONNECTION_SETUP_TIMEOUT_MAX_MS = long(
    "socket.connection.setup.timeout.max.ms",
    30_000,
    "The maximum connection setup timeout after repeated failures.",
    effect=INERT,
)

NUM_NETWORK_THREADS = integer(
    "num.network.threads",
    3,
    "The most threads per listener that encrypt and decrypt, and the most that run TLS handshakes, within the available cores.",
    importance=HIGH,
    scope=CLUSTER_WIDE,
    minimum=1,
)

QUEUED_MAX_REQUESTS = integer(
    "queued.max.requests",
    500,
    "The size of the request queue in a Java broker; Odradek handles a request as soon as it is read.",
    importance=HIGH,
    effect=INERT,
    minimum=1,
)

QUEUED_MAX_REQUEST_BYTES = long(
    "queued.max.request.bytes",
    512 << 20,
    "The maximum bytes of requests in progress before no more are read; -1 is no limit. A larger request is read when no other is.",
)

MAX_CONNECTIONS = integer("max.connections", INT_MAX, "The maximum number of connections to the node.", scope=CLUSTER_WIDE, minimum=0)

MAX_CONNECTIONS_PER_IP = integer(
    "max.connections.per.ip", INT_MAX, "The maximum number of connections from one IP address.", scope=CLUSTER_WIDE, minimum=0
)

MAX_CONNECTIONS_PER_IP_OVERRIDES = string(
    "max.connections.per.ip.overrides", "", "Per-address overrides of max.connections.per.ip, each as address:count.", scope=CLUSTER_WIDE
)

MAX_CONNECTION_CREATION_RATE = integer(
    "max.connection.creation.rate", INT_MAX, "The maximum number of connections accepted per second.", scope=CLUSTER_WIDE, minimum=0
)

CONNECTIONS_MAX_IDLE_MS = long(
    "connections.max.idle.ms",
    600_000,
    "A connection that is idle for this long is closed.",
)

CONNECTIONS_MAX_REAUTH_MS = long(
    "connections.max.reauth.ms", 0, "A SASL client must re-authenticate within this time or is disconnected; 0 disables this."
)

CONNECTION_FAILED_AUTHENTICATION_DELAY_MS = integer(
    "connection.failed.authentication.delay.ms",
    100,
    "The delay before the response to a failed authentication.",
    importance=LOW,
    minimum=0,
)

MAX_REQUEST_PARTITION_SIZE_LIMIT = integer(
    "max.request.partition.size.limit", 2000, "The maximum number of partitions described in one request.", minimum=1
)

FETCH_MAX_BYTES = integer(
    "fetch.max.bytes", 57_671_680, "The maximum bytes that a consumer fetch returns, unless its first batch is larger.", minimum=1024
)

MAX_INCREMENTAL_FETCH_SESSION_CACHE_SLOTS = integer(
    "max.incremental.fetch.session.cache.slots", 1000, "The maximum number of incremental fetch sessions.", minimum=0
)

FETCH_PURGATORY_PURGE_INTERVAL_REQUESTS = integer(
    "fetch.purgatory.purge.interval.requests", 1000, "The purge interval of the fetch purgatory, in requests.", effect=INERT
)

PRODUCER_PURGATORY_PURGE_INTERVAL_REQUESTS = integer(
    "producer.purgatory.purge.interval.requests",
    1000,
    "The purge interval of the produce purgatory, in requests.",
    effect=INERT,
)

DELETE_RECORDS_PURGATORY_PURGE_INTERVAL_REQUESTS = integer(
    "delete.records.purgatory.purge.interval.requests",
    1,
    "The purge interval of the DeleteRecords purgatory, in requests.",
    effect=INERT,
)

SHARE_FETCH_PURGATORY_PURGE_INTERVAL_REQUESTS = integer(
    "share.fetch.purgatory.purge.interval.requests",
    1000,
    "The purge interval of the share fetch purgatory, in requests.",
    effect=INERT,
)

QUOTA_WINDOW_NUM = integer("quota.window.num", 11, "The number of sample windows for client quotas.", importance=LOW, minimum=1)

QUOTA_WINDOW_SIZE_SECONDS = integer(
    "quota.window.size.seconds", 1, "The length of a sample window for client quotas.", importance=LOW, minimum=1
)

REPLICATION_QUOTA_WINDOW_NUM = integer(
    "replication.quota.window.num", 11, "The number of sample windows for replication quotas.", importance=LOW, minimum=1
)

REPLICATION_QUOTA_WINDOW_SIZE_SECONDS = integer(
    "replication.quota.window.size.seconds", 1, "The length of a sample window for replication quotas.", importance=LOW, minimum=1
)

ALTER_LOG_DIRS_REPLICATION_QUOTA_WINDOW_NUM = integer(
    "alter.log.dirs.replication.quota.window.num",
    11,
    "The number of sample windows for the quota on moves between log directories.",
    importance=LOW,
    effect=INERT,
    minimum=1,
)

ALTER_LOG_DIRS_REPLICATION_QUOTA_WINDOW_SIZE_SECONDS = integer(
    "alter.log.dirs.replication.quota.window.size.seconds",
    1,
    "The length of a sample window for the quota on moves between log directories.",
    importance=LOW,
    effect=INERT,
    minimum=1,
)

CONTROLLER_QUOTA_WINDOW_NUM = integer(
    "controller.quota.window.num",
    11,
    "The number of sample windows for controller mutation quotas.",
    importance=LOW,
    minimum=1,
)

CONTROLLER_QUOTA_WINDOW_SIZE_SECONDS = integer(
    "controller.quota.window.size.seconds",
    1,
    "The length of a sample window for controller mutation quotas.",
    importance=LOW,
    minimum=1,
)

CLIENT_QUOTA_CALLBACK_CLASS = class_name(
    "client.quota.callback.class", None, "A Java class that decides which quota a client has.", importance=LOW, effect=REFUSED
)

METRIC_REPORTERS = listing(
    "metric.reporters",
    ("org.apache.kafka.common.metrics.JmxReporter",),
    "Java classes that publish metrics.",
    importance=LOW,
    scope=CLUSTER_WIDE,
    effect=INERT,
)

METRICS_NUM_SAMPLES = integer("metrics.num.samples", 2, "The number of samples per metric.", importance=LOW, effect=INERT, minimum=1)

METRICS_SAMPLE_WINDOW_MS = long(
    "metrics.sample.window.ms", 30_000, "The length of a metric sample.", importance=LOW, effect=INERT, minimum=1
)

METRICS_RECORDING_LEVEL = string(
    "metrics.recording.level", "INFO", "The highest recording level for metrics.", importance=LOW, effect=INERT
)

KAFKA_METRICS_REPORTERS = listing("kafka.metrics.reporters", (), "Java classes that publish Yammer metrics.", importance=LOW, effect=INERT)

KAFKA_METRICS_POLLING_INTERVAL_SECS = integer(
    "kafka.metrics.polling.interval.secs",
    10,
    "The polling interval of kafka.metrics.reporters.",
    importance=LOW,
    effect=INERT,
    minimum=1,
)

TELEMETRY_MAX_BYTES = integer(
    "telemetry.max.bytes", 1_048_576, "The largest batch of metrics a client may push.", importance=LOW, minimum=1
)
