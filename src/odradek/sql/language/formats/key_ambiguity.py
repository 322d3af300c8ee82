"""Explains why a key that is read as a binary number could also be a key of another format.

Such a key is not rejected, because INSERT and Java's serializers write it. Most large numbers look as if they had a schema id, so a reader
compares them with the ids of the key subject, and reloads those at a limited rate.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final, final

from odradek.serde.errors import RegistryError, RegistryUnreachable
from odradek.sql.language.formats.key_checks import FRAME_BYTES, REDECLARE, has_schema_id, is_json_number
from odradek.sql.language.formats.registered_formats import FORMAT_NAMES, subject_of
from odradek.sql.language.formats.registry import SchemaRegistry

_RELOAD_S: Final = 1.0
# A failed request takes seconds, because the client retries it.
_RELOAD_AFTER_FAILURE_S: Final = 60.0
# A producer registers its schema just before its first key, so the first few different ids do not wait for the next reload.
_IMMEDIATE_LOADS_MAX: Final = 4
UNCHECKED: Final = (
    "The key may start with a schema id, but the schema registry is unreachable. "
    f"{REDECLARE} with KEY_FORMAT = 'KAFKA' if the keys are binary numbers."
)


@final
class KeyAmbiguity:
    """`is_binary` is true if a key has confirmed that the topic has binary numbers. Only a registered id puts that in doubt."""

    def __init__(
        self, registry: SchemaRegistry | None, topic: str, *, is_binary: bool, now_s: Callable[[], float] = time.monotonic
    ) -> None:
        self._registry, self._subject, self._is_binary, self._now_s = registry, subject_of(topic, True), is_binary, now_s
        self._reasons: dict[bytes, str] = {}
        self._first_prefixes: set[bytes] = set()
        self._is_unreachable = False
        self._reload_at_s = 0.0

    def explain(self, data: bytes) -> str | None:
        """Return None if the key can only be a binary number."""
        if data[:1] != b"\0":
            return _also_valid("JSON") if not self._is_binary and is_json_number(data) else None
        if self._registry is None or not has_schema_id(data):
            return None
        prefix = data[:FRAME_BYTES]
        if prefix not in self._reasons and self._is_load_due(prefix):
            self._load(self._registry)
        return self._reasons.get(prefix, UNCHECKED if self._is_unreachable and not self._is_binary else None)

    def _is_load_due(self, prefix: bytes) -> bool:
        if len(self._first_prefixes) < _IMMEDIATE_LOADS_MAX and prefix not in self._first_prefixes and not self._is_unreachable:
            self._first_prefixes.add(prefix)
            return True
        return self._now_s() >= self._reload_at_s

    def _load(self, registry: SchemaRegistry) -> None:
        try:
            types = registry.schema_types(self._subject)
        except RegistryError as error:
            # The other errors mean that the reader may not read the subject.
            self._is_unreachable = isinstance(error, RegistryUnreachable)
            self._reload_at_s = self._now_s() + _RELOAD_AFTER_FAILURE_S
            return
        self._reasons |= {schema_id.to_bytes(FRAME_BYTES): _also_valid(FORMAT_NAMES[kind]) for schema_id, kind in types.items()}
        self._is_unreachable = False
        self._reload_at_s = self._now_s() + _RELOAD_S


def _also_valid(format_name: str) -> str:
    return f"The key is also valid {format_name}. {REDECLARE} with KEY_FORMAT = '{format_name}', or 'KAFKA' for binary numbers."
