"""Rejects a key that does not have the declared layout, where its columns would silently get other values, or two rows the same key.

Only the declarations of the standard dialect are checked. The checks raise ValueError. A binary number that is also valid in another
format is not rejected, because INSERT and Java's serializers write such keys. Its readers warn instead; see `key_ambiguity`.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from contextlib import suppress
from typing import Any, Final

import msgspec

from odradek.changes.envelopes import JsonParts
from odradek.sql.language.types.schema import Column

NUMBER_SIZES: Final = {"INTEGER": 4, "BIGINT": 8, "DOUBLE": 8}
ENVELOPE_ADVICE: Final = (
    "For Debezium's change events, use CREATE TABLE with ENVELOPE = 'DEBEZIUM'. Otherwise, write the topic with schemas.enable=false."
)
AMBIGUOUS_KEYS: Final = "Keys that were read as binary numbers, which may be wrong"
# A magic byte and a schema id.
FRAME_BYTES: Final = 5
_NAMED_FIELDS_MAX: Final = 10
_JSON_NUMBER: Final = re.compile(rb'("?)-?(?:0|[1-9][0-9]*)(?:\.[0-9]+)?(?:[eE][-+]?[0-9]+)?\1')
REDECLARE: Final = "Drop the declaration and create it again"


def check_raw_key(data: bytes, column: Column) -> None:
    """For the KAFKA format, if the statement did not choose it."""
    size = NUMBER_SIZES.get(column.type.base)
    if data[:1] == b"{" and (fields := _field_names(data)):
        # A text column can hold JSON on purpose.
        if size is not None or column.name.upper() in map(str.upper, fields):
            raise ValueError(f"The key is a JSON record, but the statement has no KEY_FORMAT. {REDECLARE} with KEY_FORMAT = 'JSON'.")
        _reject_envelope(data)
    if len(data) == size:
        return
    if data[:1] == b"\0" and len(data) >= FRAME_BYTES and (size is None or has_schema_id(data)):
        raise ValueError(f"The key has a schema id, but the statement has no KEY_FORMAT. {REDECLARE} with one, such as 'AVRO'.")
    if size is not None and is_json_number(data):
        raise ValueError(f"The key is a JSON number, but the statement has no KEY_FORMAT. {REDECLARE} with KEY_FORMAT = 'JSON'.")


def check_bare_key(payload: bytes) -> None:
    if payload.lstrip()[:1] == b"{":
        _reject_envelope(payload)
        raise record_for_bare_value()


def record_for_bare_value() -> ValueError:
    return ValueError(f"The key is a record, but its column was declared for a bare value. {REDECLARE}, and it follows the topic's keys.")


def check_json_fields(payload: bytes, declared: Sequence[str]) -> None:
    """The format's reader rejects a key that is not an object."""
    document = _document(payload)
    if isinstance(document, dict) and not has_same_fields(document, declared):
        _reject_envelope(payload)
        raise other_fields(document, declared)


def has_same_fields(found: Collection[str], declared: Sequence[str]) -> bool:
    """A name in upper case matches a field in any case."""
    return sorted(name if name in declared else name.upper() for name in found) == sorted(declared)


def other_fields(found: Collection[str], declared: Sequence[str]) -> ValueError:
    return ValueError(
        f"The key has the fields ({listed_fields(found)}) instead of ({listed_fields(declared)}). "
        "Keys with different fields need separate topics."
    )


def listed_fields(names: Collection[str]) -> str:
    return ", ".join(name[:100] for name in list(names)[:_NAMED_FIELDS_MAX])


def has_schema_id(data: bytes) -> bool:
    return data[:1] == b"\0" and len(data) >= FRAME_BYTES and not data.startswith(b"\0\0\0\0\0")


def is_json_number(data: bytes) -> bool:
    return _JSON_NUMBER.fullmatch(data) is not None


def has_connect_envelope(data: bytes) -> bool:
    parts = JsonParts(_document)
    parts.decode(data)
    return parts.had_envelope


def _reject_envelope(data: bytes) -> None:
    if has_connect_envelope(data):
        raise ValueError(f"The key has a schema and a payload. {ENVELOPE_ADVICE}")


def _document(data: bytes) -> Any:
    with suppress(ValueError, msgspec.DecodeError, RecursionError):
        return msgspec.json.decode(data.removeprefix(b"\xef\xbb\xbf"))
    return None


def _field_names(data: bytes) -> list[str]:
    return list(_document(data) or ())
