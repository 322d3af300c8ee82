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

BOOTSTRAP_SERVERS = listing(
    "bootstrap.servers", (), "The addresses for the initial connection to the cluster, as host:port.", importance=HIGH, required=True
)
CLIENT_ID = string("client.id", "", "The name of this client in the logs and quotas of brokers.")
REQUEST_TIMEOUT_MS = integer("request.timeout.ms", 30_000, "How long the client waits for a response.", minimum=0)

METADATA_MAX_AGE_MS = long("metadata.max.age.ms", 300_000, "The age at which cached metadata is refreshed.", importance=LOW, minimum=0)
SOCKET_CONNECTION_SETUP_TIMEOUT_MS = long("socket.connection.setup.timeout.ms", 10_000, "The timeout for opening a connection.", minimum=0)
ENABLE_METRICS_PUSH = boolean(
    "enable.metrics.push", True, "Whether the client pushes the metrics that a broker subscribes to (KIP-714).", importance=LOW
)
INTERCEPTOR_CLASSES = listing("interceptor.classes", (), "Java classes; pass `interceptors` instead.", importance=LOW, effect=REFUSED)

# These have no effect in the Python client. They are accepted so that a configuration can be shared with other clients.
_WITHOUT_USE = (
    long("bootstrap.resolve.timeout.ms", 0, "Names are resolved for each connection attempt.", importance=HIGH, effect=INERT, minimum=0),
    string("client.dns.lookup", "use_all_dns_ips", "Every address of a name is tried.", effect=INERT),
    long("connections.max.idle.ms", 540_000, "Brokers close idle connections.", effect=INERT),
    string(
        "metadata.recovery.strategy", "rebootstrap", "The client always falls back to the bootstrap servers.", importance=LOW, effect=INERT
    ),
    long(
        "metadata.recovery.rebootstrap.trigger.ms",
        300_000,
        "The client always falls back to the bootstrap servers.",
        importance=LOW,
        effect=INERT,
    ),
    boolean("metadata.cluster.check.enable", True, "The client does not send the ids to check.", importance=LOW, effect=INERT),
    listing("metric.reporters", (), "Java classes.", importance=LOW, effect=INERT),
    integer("metrics.num.samples", 2, "Only for the Java client's metrics.", importance=LOW, effect=INERT),
    string("metrics.recording.level", "INFO", "Only for the Java client's metrics.", importance=LOW, effect=INERT),
    long("metrics.sample.window.ms", 30_000, "Only for the Java client's metrics.", importance=LOW, effect=INERT),
    integer("receive.buffer.bytes", 32_768, "The operating system chooses.", effect=INERT),
    integer("send.buffer.bytes", 131_072, "The operating system chooses.", effect=INERT),
    long("retry.backoff.ms", 100, "Always the default; the backoff doubles with each retry.", importance=LOW, effect=INERT, minimum=0),
    long("retry.backoff.max.ms", 1_000, "Always the default.", importance=LOW, effect=INERT, minimum=0),
    long("reconnect.backoff.ms", 50, "The client reconnects after `retry.backoff.ms`.", importance=LOW, effect=INERT),
    long("reconnect.backoff.max.ms", 1_000, "The client reconnects after `retry.backoff.ms`.", importance=LOW, effect=INERT),
    long("socket.connection.setup.timeout.max.ms", 30_000, "Every attempt uses `socket.connection.setup.timeout.ms`.", effect=INERT),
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
