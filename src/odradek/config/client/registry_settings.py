"""Schema registry client settings, with the names of Confluent's Java client.

The TLS settings are those of `security_settings` with the prefix `schema.registry.`.
"""

from __future__ import annotations

from collections.abc import Mapping

from odradek.config.declaration import HIGH, LOW, integer, listing, optional_string, password, string
from odradek.config.setting import Setting
from odradek.config.validators import OneOfAnyCase

SCHEMA_REGISTRY_URL = listing(
    "schema.registry.url", (), "Where the registry is found; several are tried in turn.", importance=HIGH, required=True
)
BASIC_AUTH_USER_INFO = password("basic.auth.user.info", "User and password, as `user:password`.", importance=HIGH)
BASIC_AUTH_CREDENTIALS_SOURCE = string(
    "basic.auth.credentials.source",
    "URL",
    "Where user and password come from. `basic.auth.user.info` counts whenever it is given.",
    importance=LOW,
    validator=OneOfAnyCase(("URL", "USER_INFO")),
)
BEARER_AUTH_TOKEN = password("bearer.auth.token", "A token; pass `token`, a function, for tokens that expire.", importance=HIGH)
BEARER_AUTH_LOGICAL_CLUSTER = optional_string("bearer.auth.logical.cluster", "The registry that a token is for, in a cloud with many.")
BEARER_AUTH_IDENTITY_POOL_ID = optional_string("bearer.auth.identity.pool.id", "The identity pool that a token belongs to.")
HTTP_CONNECT_TIMEOUT_MS = integer("http.connect.timeout.ms", 10_000, "How long opening a connection may take.", minimum=1)
HTTP_READ_TIMEOUT_MS = integer("http.read.timeout.ms", 30_000, "How long the registry may take for a response.", minimum=1)
MAX_RETRIES = integer("max.retries", 3, "How often a request is sent again when the registry cannot serve it now.", minimum=0, maximum=100)
RETRIES_WAIT_MS = integer("retries.wait.ms", 1_000, "The first pause before that at most; it doubles each time.", minimum=0)
RETRIES_MAX_WAIT_MS = integer("retries.max.wait.ms", 20_000, "The longest pause.", minimum=0)
MAX_SCHEMAS_PER_SUBJECT = integer("max.schemas.per.subject", 1_000, "How many schemas are remembered, of each kind of question.", minimum=1)
LATEST_CACHE_SIZE = integer("latest.cache.size", 1_000, "Of how many subjects the latest version is remembered.", minimum=1)
LATEST_CACHE_TTL_SEC = integer("latest.cache.ttl.sec", -1, "How long a latest version is taken for the latest; -1: for ever.", minimum=-1)

REGISTRY_SETTINGS: Mapping[str, Setting[object]] = {
    row.name: row
    for row in (
        SCHEMA_REGISTRY_URL,
        BASIC_AUTH_USER_INFO,
        BASIC_AUTH_CREDENTIALS_SOURCE,
        BEARER_AUTH_TOKEN,
        BEARER_AUTH_LOGICAL_CLUSTER,
        BEARER_AUTH_IDENTITY_POOL_ID,
        HTTP_CONNECT_TIMEOUT_MS,
        HTTP_READ_TIMEOUT_MS,
        MAX_RETRIES,
        RETRIES_WAIT_MS,
        RETRIES_MAX_WAIT_MS,
        MAX_SCHEMAS_PER_SUBJECT,
        LATEST_CACHE_SIZE,
        LATEST_CACHE_TTL_SEC,
    )
}
