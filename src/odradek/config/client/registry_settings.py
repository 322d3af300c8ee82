"""Schema registry client settings, with the names of Confluent's Java client.

The TLS settings are those of `security_settings` with the prefix `schema.registry.`.
"""

from __future__ import annotations

from collections.abc import Mapping

from odradek.config.declaration import HIGH, LOW, integer, listing, optional_string, password, string
from odradek.config.setting import Setting
from odradek.config.validators import OneOfAnyCase

SCHEMA_REGISTRY_URL = listing(
    "schema.registry.url", (), "The URLs of the schema registry, which are tried in order.", importance=HIGH, required=True
)
BASIC_AUTH_USER_INFO = password("basic.auth.user.info", "User and password, as `user:password`.", importance=HIGH)
BASIC_AUTH_CREDENTIALS_SOURCE = string(
    "basic.auth.credentials.source",
    "URL",
    "The source of the user and password. `basic.auth.user.info` is always used if it is set.",
    importance=LOW,
    validator=OneOfAnyCase(("URL", "USER_INFO")),
)
BEARER_AUTH_TOKEN = password("bearer.auth.token", "A token; pass `token`, a function, for tokens that expire.", importance=HIGH)
BEARER_AUTH_LOGICAL_CLUSTER = optional_string("bearer.auth.logical.cluster", "The registry that a token is for, in a cloud with many.")
BEARER_AUTH_IDENTITY_POOL_ID = optional_string("bearer.auth.identity.pool.id", "The identity pool that a token belongs to.")
ODRADEK_OWNER = optional_string(
    "odradek.owner", "The principal with whose Kafka ACLs Odradek's registry decides. It needs CreateTokens on that user."
)
HTTP_CONNECT_TIMEOUT_MS = integer("http.connect.timeout.ms", 10_000, "The timeout for opening a connection.", minimum=1)
HTTP_READ_TIMEOUT_MS = integer("http.read.timeout.ms", 30_000, "How long the client waits for a response.", minimum=1)
PROXY_HOST = string("proxy.host", "", "The host of an HTTP proxy for requests to the registry.", importance=LOW)
PROXY_PORT = integer("proxy.port", -1, "The port of that proxy.", minimum=-1, maximum=65_535)
MAX_RETRIES = integer(
    "max.retries", 3, "The maximum number of retries when the registry is temporarily unavailable.", minimum=0, maximum=100
)
RETRIES_WAIT_MS = integer("retries.wait.ms", 1_000, "The upper bound of the first retry backoff; it doubles with each retry.", minimum=0)
RETRIES_MAX_WAIT_MS = integer("retries.max.wait.ms", 20_000, "The maximum retry backoff.", minimum=0)
MAX_SCHEMAS_PER_SUBJECT = integer("max.schemas.per.subject", 1_000, "The number of cached schemas per kind of lookup.", minimum=1)
LATEST_CACHE_SIZE = integer("latest.cache.size", 1_000, "The number of subjects whose latest version is cached.", minimum=1)
LATEST_CACHE_TTL_SEC = integer("latest.cache.ttl.sec", -1, "How long a subject's latest version is cached; -1 is no limit.", minimum=-1)

REGISTRY_SETTINGS: Mapping[str, Setting[object]] = {
    row.name: row
    for row in (
        SCHEMA_REGISTRY_URL,
        BASIC_AUTH_USER_INFO,
        BASIC_AUTH_CREDENTIALS_SOURCE,
        BEARER_AUTH_TOKEN,
        BEARER_AUTH_LOGICAL_CLUSTER,
        BEARER_AUTH_IDENTITY_POOL_ID,
        ODRADEK_OWNER,
        HTTP_CONNECT_TIMEOUT_MS,
        HTTP_READ_TIMEOUT_MS,
        PROXY_HOST,
        PROXY_PORT,
        MAX_RETRIES,
        RETRIES_WAIT_MS,
        RETRIES_MAX_WAIT_MS,
        MAX_SCHEMAS_PER_SUBJECT,
        LATEST_CACHE_SIZE,
        LATEST_CACHE_TTL_SEC,
    )
}
