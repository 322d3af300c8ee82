"""Declares MySQL 9's VECTOR columns as BLOB in a table map, because mysql-replication fails on that type. Their rows have the same form."""

from __future__ import annotations

from io import BytesIO
from typing import Final

from odradek.connect.cdc.mysql.compressed import packed_integer

TABLE_MAP: Final = 19
_VECTOR: Final = b"\xf2"
_BLOB: Final = b"\xfc"
_DIMENSIONS_FIELD: Final = b"\x0d"
# The names follow the header, the table's ID and the flags.
_NAMES_AT: Final = 19 + 8
_SIZE: Final = slice(9, 13)


def without_vectors(event: bytes) -> bytes:
    """The checksum of a changed event is stale, but the connector does not verify it."""
    body = BytesIO(event)
    body.seek(_NAMES_AT)
    for _ in ("database", "table"):
        body.read(packed_integer(body) + 1)
    column_count = packed_integer(body)
    types = slice(body.tell(), body.tell() + column_count)
    if _VECTOR not in body.read(column_count):
        return event
    changed = bytearray(event)
    changed[types] = event[types].replace(_VECTOR, _BLOB)
    # The optional fields follow the types' metadata and the null bitmap.
    body.read(packed_integer(body) + (column_count + 7) // 8)
    while field := body.read(1):
        start = body.tell() - 1
        body.read(packed_integer(body))
        if field == _DIMENSIONS_FIELD:
            del changed[start : body.tell()]
            break
    changed[_SIZE] = len(changed).to_bytes(4, "little")
    return bytes(changed)
