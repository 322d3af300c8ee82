"""Maps a record to Redis commands, for all Redis data types. It does no I/O.

Strings, hashes and JSON documents use one Redis key per record key, prefixed with the topic, and a tombstone deletes that key. Streams,
lists, sets, sorted sets and time series use one Redis key per topic. In lists and sets, the record key is the member, and a tombstone
removes it.
"""

from __future__ import annotations

import json
import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, NoReturn, TypeAlias, final

from odradek.connect.converters.json_text import json_text, with_quoted_floats
from odradek.connect.data.errors import DataError
from odradek.connect.data.record import ConnectRecord

Command: TypeAlias = tuple[bytes | str | int | float, ...]

COMMANDS: Final = ("XADD", "HSET", "SET", "JSONSET", "LPUSH", "RPUSH", "SADD", "ZADD", "TSADD")
# Newer versions of Redis' connector are configured with a data type instead of a command.
COMMAND_BY_TYPE: Final[Mapping[str, str]] = {
    "STREAM": "XADD", "HASH": "HSET", "STRING": "SET", "JSON": "JSONSET", "LIST": "RPUSH", "SET": "SADD", "ZSET": "ZADD",
    "TIMESERIES": "TSADD",
}  # fmt: skip
_REMOVALS: Final[Mapping[str, tuple[str | int, ...]]] = {"LPUSH": ("LREM", 0), "RPUSH": ("LREM", 0), "SADD": ("SREM",), "ZADD": ("ZREM",)}
# A tombstone deletes nothing from these.
APPENDING: Final = ("XADD", "TSADD")
TOPIC: Final = "${topic}"


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Layout:
    """How records map to Redis keys. `keyspace` may contain `${topic}`. If it is empty, the Redis key is the record key."""

    command: str
    keyspace: str = TOPIC
    separator: str = ":"
    charset: str = "utf-8"
    ttl_s: int = -1

    @property
    def is_idempotent(self) -> bool:
        """Whether repeating a record changes nothing."""
        return self.command in ("SET", "HSET", "JSONSET", "SADD", "ZADD")


def commands_of(record: ConnectRecord, layout: Layout) -> list[Command]:
    """Return the commands for a record, in order. A tombstone has none if the data type does not support deletion.

    Raises:
        DataError: the record does not fit the data type.
    """
    keyspace = layout.keyspace.replace(TOPIC, record.topic).encode(layout.charset)
    if layout.command in ("SET", "HSET", "JSONSET"):
        return _of_own_key(record, layout, keyspace)
    if layout.command in _REMOVALS:
        return _of_member(record, layout, keyspace)
    if record.value is None:
        return []
    if layout.command == "TSADD":
        if not isinstance(record.key, int) or isinstance(record.key, bool):
            raise DataError("the key of a time series record must be its timestamp in milliseconds, but this one is not a number")
        return [("TS.ADD", keyspace, record.key, _number(record.value)), *_expiry(keyspace, layout)]
    fields = [(name.encode(layout.charset), value) for name, value in _fields(record.value).items() if value is not None]
    if not fields:
        raise DataError("a stream entry needs fields, but this value has none")
    parts = [part for name, value in fields for part in (name, _bytes(value, layout))]
    return [("XADD", keyspace, "*", *parts), *_expiry(keyspace, layout)]


def _of_own_key(record: ConnectRecord, layout: Layout, keyspace: bytes) -> list[Command]:
    if record.key is None:
        raise DataError(f"{layout.command} needs a key, and this record has none")
    own = _bytes(record.key, layout)
    key = keyspace + layout.separator.encode(layout.charset) + own if keyspace else own
    if record.value is None:
        return [("DEL", key)]
    if layout.command == "SET":
        return [("SET", key, _bytes(record.value, layout), *(("EX", layout.ttl_s) if layout.ttl_s > 0 else ()))]
    if layout.command == "JSONSET":
        return [("JSON.SET", key, "$", _document(record.value)), *_expiry(key, layout)]
    fields = _fields(record.value)
    given = [part for name, value in fields.items() if value is not None for part in (name.encode(layout.charset), _bytes(value, layout))]
    # Delete null fields, which an earlier record may have set.
    gone = [name.encode(layout.charset) for name, value in fields.items() if value is None]
    return [*hash_commands(key, given, gone), *_expiry(key, layout)]


def hash_commands(key: bytes, fields: Sequence[bytes], removed: Sequence[bytes]) -> list[Command]:
    """`fields` alternates names and values."""
    commands: list[Command] = [("HSET", key, *fields)] if fields else []
    return [*commands, ("HDEL", key, *removed)] if removed else commands


def _of_member(record: ConnectRecord, layout: Layout, keyspace: bytes) -> list[Command]:
    if record.key is None:
        raise DataError(f"{layout.command} writes the keys of records, and this one has none")
    member = _bytes(record.key, layout)
    if record.value is None:
        name, *more = _REMOVALS[layout.command]
        return [(name, keyspace, *more, member)]
    score = (_number(record.value),) if layout.command == "ZADD" else ()
    return [(layout.command, keyspace, *score, member), *_expiry(keyspace, layout)]


def _expiry(key: bytes, layout: Layout) -> Sequence[Command]:
    return [("EXPIRE", key, layout.ttl_s)] if layout.ttl_s > 0 else ()


def _fields(value: Any) -> Mapping[str, Any]:
    if not isinstance(value, dict):
        raise DataError("this value has no fields; wrap it with the HoistField transformation")
    return {str(name): one for name, one in value.items()}


def _document(value: Any) -> str | bytes:
    if not isinstance(value, str | bytes):
        return _json(value)
    try:
        json.loads(value, parse_constant=_reject_constant)
    except (ValueError, RecursionError) as error:
        raise DataError(f"JSONSET needs a JSON document, but this value is not valid JSON: {error}") from error
    return value


def _json(value: Any) -> str:
    """NaN and the infinities are strings."""
    try:
        return json_text(value)
    except DataError:
        return json_text(with_quoted_floats(value))


def _reject_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not a JSON number")


def _number(value: Any) -> float | int:
    if isinstance(value, float) and not math.isnan(value):
        return float(value)
    if isinstance(value, int) and not isinstance(value, bool):
        return value
    raise DataError("the value must be a number")


def _bytes(value: Any, layout: Layout) -> bytes:
    """Encode strings and bytes unchanged, and other values as JSON. Timestamps lose their quotes."""
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value)
    text = value if isinstance(value, str) else _json(value)
    if not isinstance(value, str) and text.startswith('"'):
        text = text[1:-1]
    try:
        return text.encode(layout.charset)
    except UnicodeEncodeError as error:
        raise DataError(f"{layout.charset} cannot hold this text: {error}") from error
