"""The proxy's settings. An unknown name, or a client setting that would break a guarantee, fails the start."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, TypeVar, final
from urllib.parse import urlsplit

from odradek.base.errors import SettingError
from odradek.client import Consumer, Producer
from odradek.client.connection.core.address import parse_addresses
from odradek.config.client.load import load_client_settings
from odradek.config.client.producer_settings import MAX_REQUEST_SIZE
from odradek.config.declaration import integer, listing, optional_string
from odradek.config.setting import Setting
from odradek.serde.registry_client import RegistryClient
from odradek.web.kafka_credentials import CONNECTION_SETTINGS, connector_as

T = TypeVar("T")

READ_WAIT_MS_MAX: Final = 60_000
BODY_BYTES = integer("request.max.bytes", 10 << 20, "The largest body, or record of a v3 stream.", minimum=1)
RECORDS = integer("request.max.records", 100_000, "The most records in one body.", minimum=1)
CONNECTIONS = integer("max.connections", 1_000, "The most HTTP connections.", minimum=1)
STALL_MS = integer("idle.timeout.ms", 30_000, "How long a caller may stall while it sends a request or reads a response.", minimum=1)
USERS = integer("max.users", 200, "The most credentials with open Kafka clients. The longest idle one is closed first.", minimum=1)
CONSUMERS = integer("max.consumers", 200, "The most consumer instances and event streams together.", minimum=0)
USER_CONSUMERS = integer("max.consumers.per.user", 50, "The same for each authenticated user.", minimum=0)
IDLE_MS = integer("consumer.instance.timeout.ms", 300_000, "An instance that is unused for this long is deleted.", minimum=1)
READ_BYTES = integer("consumer.request.max.bytes", 8 << 20, "The most key and value bytes in one read.", minimum=1)
READ_MS = integer("consumer.request.timeout.ms", 1_000, "How long a read collects records.", minimum=0, maximum=READ_WAIT_MS_MAX)
ORIGINS = listing("access.control.allow.origin", (), "The origins of web pages that may call the API.")
ADVERTISED = optional_string("advertised.listeners", "The URL in `base_uri`; by default that of the request.")
_ROWS: Final = (BODY_BYTES, RECORDS, CONNECTIONS, STALL_MS, USERS, CONSUMERS, USER_CONSUMERS, IDLE_MS, READ_BYTES, READ_MS)
TABLE: Final[Mapping[str, Setting[object]]] = {one.name: one for one in (*_ROWS, ORIGINS, ADVERTISED)}

KAFKA_TIMEOUT_S: Final = 15
_COMMON: Final = {"client.id": "odradek-rest", "enable.metrics.push": "false"}
_PRODUCER: Final = {"max.block.ms": "15000", "request.timeout.ms": "15000", "delivery.timeout.ms": "30000", "batch.size": "131072"}
_CONSUMER: Final = {
    "enable.auto.commit": "false",
    "fetch.max.bytes": str(4 << 20),
    "default.api.timeout.ms": str(KAFKA_TIMEOUT_S * 1_000),
}
_REGISTRY: Final = {"max.retries": "1", "retries.wait.ms": "200", "http.connect.timeout.ms": "2000", "http.read.timeout.ms": "10000"}
_RESERVED: Final = (
    "bootstrap.",
    "security.",
    "ssl.",
    "sasl.",
    "transaction",
    "group.id",
    "group.instance.",
    "enable.auto.",
    "auto.commit.",
)


@final
class ProxySettings:
    """Sorts the settings into the proxy's own, and those of the connection, producers, consumers and the registry client."""

    def __init__(self, bootstrap: str, given: Mapping[str, str]) -> None:
        """Raises SettingError or Misuse."""
        self.bootstrap, self.addresses = bootstrap, parse_addresses(bootstrap)
        self.client: dict[str, str] = {}
        self.producer, self.consumer, self.registry = _COMMON | _PRODUCER, _COMMON | _CONSUMER, dict(_REGISTRY)
        own = {}
        for name, value in given.items():
            prefix, _, rest = name.partition(".")
            if is_connection_setting(bare := name.removeprefix("client.")):
                self.client[bare] = value
            elif bare.startswith("sasl."):
                raise SettingError(f"{name} is not supported: each caller sends their own Kafka credentials")
            elif name.startswith(("schema.registry.", "basic.auth.", "bearer.auth.")):
                self.registry[name.removeprefix("schema.registry.")] = value
            elif prefix in ("producer", "consumer") and name not in TABLE:
                if rest.startswith(_RESERVED) or (rest, value.strip()) == ("acks", "0"):
                    raise SettingError(f"{name} cannot have this value: the proxy manages connections, acknowledgements and commits")
                (self.producer if prefix == "producer" else self.consumer)[rest] = value
            else:
                own[name] = value
        self._own = load_client_settings(TABLE, own)
        urls = filter(None, map(str.strip, self.registry.pop("url", "").split(",")))
        self.registry_urls = [url if "://" in url else f"http://{url}" for url in urls]
        protocol = self.client.get("security.protocol", "PLAINTEXT").upper()
        self.has_sasl = protocol.startswith("SASL")
        self.anonymous_connector = connector_as(None, self.client | {"security.protocol": protocol.removeprefix("SASL_")})
        self._check()
        self.record_bytes_max = int(self.producer.get(MAX_REQUEST_SIZE.name, MAX_REQUEST_SIZE.default))

    def __getitem__(self, setting: Setting[T]) -> T:
        return self._own[setting]

    def _check(self) -> None:
        Producer(self.bootstrap, self.producer)
        Consumer(self.bootstrap, self.consumer)
        if self.registry_urls:
            RegistryClient(self.registry_urls, self.registry)
        elif self.registry != _REGISTRY:
            raise SettingError("the registry client has settings but no address: add --registry URL")
        if self.has_sasl and any("@" in url for url in self.registry_urls):
            raise SettingError("all users would share the credentials in the registry's URL; use schema.registry.basic.auth.user.info")
        if "sasl.mechanism" in self.client and not self.has_sasl:
            raise SettingError("sasl.mechanism needs security.protocol=SASL_SSL or SASL_PLAINTEXT")
        for origin in self[ORIGINS]:
            if "*" in origin or origin != "{}://{}".format(*urlsplit(origin.lower())):
                raise SettingError(f"{ORIGINS.name} takes origins such as https://app.example.com, not {origin}")
        if (url := self[ADVERTISED]) is not None and ("," in url or not url.startswith(("http://", "https://"))):
            raise SettingError(f"{ADVERTISED.name} takes one URL, such as https://rest.example.com")


def is_connection_setting(name: str) -> bool:
    return name in CONNECTION_SETTINGS or name == "sasl.mechanism"
