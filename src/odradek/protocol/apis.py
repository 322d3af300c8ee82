"""Kafka's APIs: keys, versions, the listeners that offer them, and their message classes.

The data is in `protocol.api_table`, which is generated from the schemas. Importing this module loads no messages: `request_type` and
`response_type` import an API's module on first use.

A node serves `version_min` to `version_max`. `advertised_min` is lower only for Produce: a 4.x broker advertises it from version 0 and
rejects versions 0 to 2, because librdkafka otherwise concludes that the broker does not support compression (KAFKA-18659).
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from importlib import import_module
from types import MappingProxyType

from odradek.base.errors import ProtocolViolation
from odradek.base.quick_dataclass import dataclass
from odradek.protocol.api_keys import API_VERSIONS, GET_TELEMETRY_SUBSCRIPTIONS, PUSH_TELEMETRY
from odradek.protocol.api_table import ROWS
from odradek.protocol.message import Message

# A broker advertises GetTelemetrySubscriptions and PushTelemetry only if it has a telemetry receiver (KIP-714), but always serves them.
TELEMETRY_KEYS = frozenset({GET_TELEMETRY_SUBSCRIPTIONS, PUSH_TELEMETRY})


@dataclass(frozen=True, slots=True)
class ApiEntry:
    """An API. `flexible_version_min` is 32767 if no version is flexible. `module` is its module in `protocol.messages`."""

    key: int
    name: str
    version_min: int
    version_max: int
    advertised_min: int
    flexible_version_min: int
    is_on_broker: bool
    is_on_controller: bool
    is_forwarded: bool
    module: str

    def serves(self, version: int) -> bool:
        """Whether a node serves this version."""
        return self.version_min <= version <= self.version_max


API_BY_KEY: Mapping[int, ApiEntry] = MappingProxyType({row[0]: ApiEntry(*row) for row in ROWS})


def api_of(key: int) -> ApiEntry:
    """The API of `key`.

    Raises:
        ProtocolViolation: there is no such API.
    """
    entry = API_BY_KEY.get(key)
    if entry is None:
        raise ProtocolViolation(f"unknown API key {key}")
    return entry


def advertised_on_broker() -> list[ApiEntry]:
    """Return the APIs that a broker without a telemetry receiver advertises, in key order."""
    return [entry for entry in API_BY_KEY.values() if entry.is_on_broker and entry.key not in TELEMETRY_KEYS]


def advertised_on_controller() -> list[ApiEntry]:
    """Return the APIs that a controller advertises, in key order."""
    return [entry for entry in API_BY_KEY.values() if entry.is_on_controller]


@cache
def _message_type(key: int, suffix: str) -> type[Message]:
    entry = api_of(key)
    module = import_module(f"odradek.protocol.messages.{entry.module}")
    found: type[Message] = getattr(module, entry.name + suffix)
    return found


def request_type(key: int) -> type[Message]:
    """The class of the API's requests; imports its module at the first call.

    Raises:
        ProtocolViolation: there is no such API.
    """
    return _message_type(key, "Request")


def response_type(key: int) -> type[Message]:
    """The class of the API's responses; imports its module at the first call.

    Raises:
        ProtocolViolation: there is no such API.
    """
    return _message_type(key, "Response")


def request_header_version(key: int, version: int) -> int:
    """Return 2 for flexible versions, otherwise 1 (KIP-482). An unknown key gets 1, because its body is never read."""
    entry = API_BY_KEY.get(key)
    return 2 if entry is not None and version >= entry.flexible_version_min else 1


def response_header_version(key: int, version: int) -> int:
    """Return 1 for flexible versions, otherwise 0. ApiVersions always uses 0, since it precedes version negotiation (KIP-511)."""
    entry = API_BY_KEY.get(key)
    is_flexible = entry is not None and version >= entry.flexible_version_min
    return 1 if is_flexible and key != API_VERSIONS else 0
