"""Recognizes Debezium's envelope, and JsonConverter's envelope around it."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Collection
from typing import Any, Final, TypeAlias, final

from odradek.base.cache_eviction import memoize
from odradek.changes.column_types import connect_type
from odradek.values.model import ANY, Type

# A key or a value with its type, which is ANY if it has no schema. A decoder returns the same type object for the same schema.
Part: TypeAlias = tuple[Type, Any]

NO_PART: Final[Part] = (ANY, None)
ROW_OPERATIONS: Final = ("c", "r", "u")
DELETE: Final = "d"
TRUNCATE: Final = "t"
MESSAGE: Final = "m"
SCHEMAS_CACHED: Final = 1_000

_MAIN_FIELDS: Final = frozenset({"before", "after", "source"})
_EVENT_FIELDS: Final = _MAIN_FIELDS | {"op", "transaction", "message", "ts_ms", "ts_us", "ts_ns"}
_PAYLOAD: Final = re.compile(rb',\s*"payload":')


def operation_of(value: object) -> str | None:
    """Return the operation of a change event, or None for any other value."""
    if not isinstance(value, dict) or "op" not in value or not _are_event_fields(value):
        return None
    # A row can have columns with the names of an event's fields, but no column holds a struct.
    operation: str = value["op"]
    if operation in ROW_OPERATIONS:
        return operation if isinstance(value.get("after"), dict) else None
    present = [one for one in map(value.get, _MAIN_FIELDS) if one is not None]
    is_event = any(isinstance(one, dict) for one in present) if present else _EVENT_FIELDS.issuperset(value)
    return operation if is_event and operation in (DELETE, TRUNCATE, MESSAGE) else None


def field_type(struct: Type, name: str) -> Type:
    return next((one.type for one in struct.fields if one.name.lower() == name), ANY)


def row_type(event: Type) -> Type | None:
    """Return the type of `after` if this is the schema of change events."""
    row = field_type(event, "after")
    return row if row.kind == "struct" and _are_event_fields([one.name for one in event.fields]) else None


def _are_event_fields(names: Collection[str]) -> bool:
    """An event has both row images, or some of Debezium's fields and nothing else, because a serializer may omit nulls."""
    if "op" not in names:
        return False
    return ("before" in names and "after" in names) or (not _MAIN_FIELDS.isdisjoint(names) and _EVENT_FIELDS.issuperset(names))


@final
class JsonParts:
    """Decodes the keys or the values of a topic. The schema is most of a record, so it is parsed only when it changes."""

    def __init__(self, loads: Callable[[bytes], Any]) -> None:
        self._loads = loads
        self._prefix, self._type = b"", ANY
        # Whether the last record had JsonConverter's envelope.
        self.had_envelope = False

    def decode(self, data: bytes) -> Part:
        """Raises the errors of `loads`."""
        if self._prefix and data.startswith(self._prefix) and data.endswith(b"}"):
            self.had_envelope = True
            try:
                return self._type, self._loads(data[len(self._prefix) : -1])
            except ValueError:
                pass  # further fields may follow the payload
        whole = self._loads(data)
        self.had_envelope = type(whole) is dict and "payload" in whole and _has_envelope(whole)
        if not self.had_envelope:
            return ANY, whole
        self._type = _parsed_type(json.dumps(whole["schema"], default=str))
        found = _PAYLOAD.search(data) if next(iter(whole)) == "schema" else None
        self._prefix = data[: found.end()] if found else b""
        return self._type, whole["payload"]


def _has_envelope(value: dict[str, Any]) -> bool:
    if value.keys() != {"schema", "payload"}:
        return False
    return (schema := value["schema"]) is None or (isinstance(schema, dict) and ("type" in schema or "fields" in schema))


@memoize(SCHEMAS_CACHED)
def _parsed_type(schema: str) -> Type:
    """An invalid schema counts as none."""
    try:
        return connect_type(json.loads(schema))
    except ValueError, TypeError, KeyError, AttributeError:
        return ANY
