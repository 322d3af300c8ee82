"""The wire format that identifies the schema of a key or value.

Either the id precedes the payload (`00` and four bytes), or a header holds the GUID (`01` and sixteen bytes) and the payload has no prefix.
In Protobuf, the message indexes follow the id in both cases. Readers check the last such header first.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple
from uuid import UUID

from odradek.base.errors import ProtocolViolation
from odradek.records.record import Header
from odradek.schema.protobuf.message_indexes import FIRST_MESSAGE, decode_message_indexes, encode_message_indexes
from odradek.serde.errors import SerdeError
from odradek.serde.registered_schema import RegisteredSchema

KEY_HEADER: Final = "__key_schema_id"
VALUE_HEADER: Final = "__value_schema_id"
_ID: Final = 0
_ID_SIZE: Final = 5
_GUID: Final = 1
_GUID_SIZE: Final = 17


class Frame(NamedTuple):
    """A payload and its schema id. `indexes` locate the Protobuf message and are unused in other formats."""

    schema_id: int | UUID
    payload: bytes
    indexes: tuple[int, ...] = FIRST_MESSAGE


def prefix_of(schema: RegisteredSchema, indexes: tuple[int, ...] | None = None) -> bytes:
    """The prefix of each payload that is written with `schema`."""
    assert schema.id is not None, "a schema that was registered or looked up has an id"
    return b"\0" + schema.id.to_bytes(4, "big") + (b"" if indexes is None else encode_message_indexes(indexes))


def header_of(schema: RegisteredSchema, indexes: tuple[int, ...] | None = None, *, is_key: bool) -> Header:
    """The schema header. It holds the id if the registry has no GUIDs; readers accept both."""
    if schema.guid is None:
        return Header(KEY_HEADER if is_key else VALUE_HEADER, prefix_of(schema, indexes))
    data = b"\1" + schema.guid.bytes + (b"" if indexes is None else encode_message_indexes(indexes))
    return Header(KEY_HEADER if is_key else VALUE_HEADER, data)


def read_frame(data: bytes, headers: Iterable[Header], *, is_key: bool, has_indexes: bool = False) -> Frame:
    """Splits the schema id from the payload.

    Raises:
        SerdeError: the data has no schema id.
    """
    name = KEY_HEADER if is_key else VALUE_HEADER
    in_header = None
    for key, content in headers:
        if key == name and content is not None:
            in_header = content
    source = data if in_header is None else in_header
    if len(source) >= _ID_SIZE and source[0] == _ID:
        schema_id: int | UUID = int.from_bytes(source[1:_ID_SIZE], "big")
        position = _ID_SIZE
    elif len(source) >= _GUID_SIZE and source[0] == _GUID:
        schema_id = UUID(bytes=bytes(source[1:_GUID_SIZE]))
        position = _GUID_SIZE
    else:
        raise SerdeError(_not_framed(source, name if in_header is not None else None))
    indexes: tuple[int, ...] = FIRST_MESSAGE
    if has_indexes:
        try:
            indexes, position = decode_message_indexes(source, position)
        except ProtocolViolation as error:
            raise SerdeError(f"schema {schema_id} is not followed by valid Protobuf message indexes: {error}") from error
    return Frame(schema_id, data if in_header is not None else data[position:], indexes)


def find_frame(data: bytes | None, headers: Iterable[Header], *, is_key: bool) -> Frame | None:
    """Like `read_frame`, for data that may have no schema id."""
    try:
        return None if data is None else read_frame(data, headers, is_key=is_key)
    except SerdeError:
        return None


def payload_of(data: bytes, headers: Sequence[Header], is_key: bool) -> bytes:
    """A faster `read_frame` for a JSON payload, which can be read without its schema."""
    return data[_ID_SIZE:] if not headers and data[:1] == b"\0" else read_frame(data, headers, is_key=is_key).payload


def without_schema_header(headers: Sequence[Header], *, is_key: bool) -> Sequence[Header]:
    """Return `headers` itself if it has no schema header. Forwarded with other bytes, that header would name the wrong schema."""
    name = KEY_HEADER if is_key else VALUE_HEADER
    for header in headers:
        if header[0] == name:
            return [one for one in headers if one[0] != name]
    return headers


def _not_framed(source: bytes, header: str | None) -> str:
    if header is not None:
        return f"the header {header} holds no schema id: {source[:_GUID_SIZE]!r}"
    shown = f"{source[:20]!r}{'...' if len(source) > 20 else ''}"
    is_json = source[:1] in (b"{", b"[", b'"')
    hint = "it looks like JSON without a schema: json.loads reads it" if is_json else "read it without this deserializer to see what it is"
    return f"{shown} does not start with a schema id, so it was not written by a schema registry serializer; {hint}"
