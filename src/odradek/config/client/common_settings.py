"""Settings that producers and consumers share."""

from __future__ import annotations

from odradek.config.client.security_settings import SECURITY_SETTINGS
from odradek.config.declaration import (
    HIGH,
    INERT,
    LOW,
    REFUSED,
    boolean,
    integer,
    listing,
    long,
    optional_string,
    string,
)

BOOTSTRAP_SERVERS = listing("bootstrap.servers", (), "Where the cluster is found at first, as host:port.", importance=HIGH, required=True)
CLIENT_ID = string("client.id", "", "The name of this client in the logs and quotas of brokers.")
REQUEST_TIMEOUT_MS = integer("request.timeout.ms", 30_000, "How long a broker may take for a response.", minimum=0)

METADATA_MAX_AGE_MS = long("metadata.max.age.ms", 300_000, "How old knowledge of leaders and partitions may be.", importance=LOW, minimum=0)
SOCKET_CONNECTION_SETUP_TIMEOUT_MS = long(
    "socket.connection.setup.timeout.ms", 10_000, "How long opening a connection may take.", minimum=0
)
ENABLE_METRICS_PUSH = boolean(
    "enable.metrics.push", True, "Whether a broker that asks for metrics of this client gets them (KIP-714).", importance=LOW
)
INTERCEPTOR_CLASSES = listing("interceptor.classes", (), "Java classes; pass `interceptors` instead.", importance=LOW, effect=REFUSED)

# These have no effect in the Python client. They are accepted so that a configuration can be shared with other clients.
_WITHOUT_USE = (
    string("client.dns.lookup", "use_all_dns_ips", "Every address of a name is tried.", effect=INERT),
    long("connections.max.idle.ms", 540_000, "Brokers close idle connections.", effect=INERT),
    string("metadata.recovery.strategy", "rebootstrap", "The first addresses are always a last resort.", importance=LOW, effect=INERT),
    long("metadata.recovery.rebootstrap.trigger.ms", 300_000, "As above.", importance=LOW, effect=INERT),
    listing("metric.reporters", (), "Java classes.", importance=LOW, effect=INERT),
    integer("metrics.num.samples", 2, "Of Java's metrics.", importance=LOW, effect=INERT),
    string("metrics.recording.level", "INFO", "Of Java's metrics.", importance=LOW, effect=INERT),
    long("metrics.sample.window.ms", 30_000, "Of Java's metrics.", importance=LOW, effect=INERT),
    integer("receive.buffer.bytes", 32_768, "The operating system chooses.", effect=INERT),
    integer("send.buffer.bytes", 131_072, "The operating system chooses.", effect=INERT),
    long("retry.backoff.ms", 100, "Always the default; the pause doubles each time.", importance=LOW, effect=INERT, minimum=0),
    long("retry.backoff.max.ms", 1_000, "Always the default.", importance=LOW, effect=INERT, minimum=0),
    long("reconnect.backoff.ms", 50, "A connection is made again after `retry.backoff.ms`.", importance=LOW, effect=INERT),
    long("reconnect.backoff.max.ms", 1_000, "As above.", importance=LOW, effect=INERT),
    long("socket.connection.setup.timeout.max.ms", 30_000, "The first timeout holds for all.", effect=INERT),
    listing("config.providers", (), "Java classes.", importance=LOW, effect=INERT),
    optional_string("security.providers", "Java classes.", importance=LOW, effect=INERT),
)

COMMON_SETTINGS = (
    BOOTSTRAP_SERVERS,
    CLIENT_ID,
    REQUEST_TIMEOUT_MS,
    METADATA_MAX_AGE_MS,
    SOCKET_CONNECTION_SETUP_TIMEOUT_MS,
    ENABLE_METRICS_PUSH,
    INTERCEPTOR_CLASSES,
    *SECURITY_SETTINGS,
    *_WITHOUT_USE,
)
