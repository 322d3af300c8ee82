"""The serdes of a query. In a topology, a key is a tuple of the key columns, and a value is a row."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from decimal import Decimal
from typing import Any, Optional, TypedDict, final

import msgspec

from odradek.serde.frame import without_schema_header
from odradek.sql.language.catalog.model import WindowInfo
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.formats.protobuf_nulls import check_nulls, may_lose_nulls
from odradek.sql.language.formats.spec import FormatSpec
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import NUMERIC, ArrayType, DecimalType, MapType, Row, SqlType, StructType, nested_types
from odradek.streams.serdes.serde import Serde, SerdeUse
from odradek.streams.serdes.windowed import SessionWindowedSerde, TimeWindowedSerde


@dataclass(eq=False)
class FormatSerde(Serde[Any]):
    """Rows in one of the SQL formats. A key without columns is neither read nor written. Columns not in `used` may be read as None."""

    formats: Formats
    spec: FormatSpec
    columns: Sequence[Column]
    used: Collection[str] | None = None
    is_immutable = True

    def encoder(self, use: SerdeUse) -> Callable[[Row], Any]:
        if use.is_key and not self.columns:
            return _ignore
        write = self._writer(use)
        if use.is_key and use.context is None and self.spec.name != "KAFKA":
            # A store needs bytes even for a key that was read as a null column.
            return lambda key: write(key) or b""
        if (context := use.context) is None or not self.spec.uses_registry:
            return write

        def encode(row: Row) -> bytes | None:
            if context.headers:
                context.headers = without_schema_header(context.headers, is_key=use.is_key)
            return write(row)

        return encode

    def _writer(self, use: SerdeUse) -> Callable[[Row], bytes | None]:
        write = self.formats.writer(self.spec, self.columns, use.topic, use.is_key)
        if not (self.formats.checks_nulls and may_lose_nulls(self.spec)):
            return write
        read = self.formats.reader(self.spec, self.columns, use.topic, use.is_key)

        def write_checked(row: Row) -> bytes | None:
            data = write(row)
            check_nulls(row, data, read, self.columns)
            return data

        return write_checked

    def decoder(self, use: SerdeUse) -> Callable[[bytes], Row | None]:
        context, is_ignored = use.context, use.is_key and not self.columns
        read = _ignore if is_ignored else self.formats.reader(self.spec, self.columns, use.topic, use.is_key, self.used)
        if context is None and use.is_key and self.spec.name == "DELIMITED" and len(self.columns) == 1:
            # The key `""` is read as a null column, which a store holds as no bytes.
            return lambda data: read(data) if data else (None,)
        if context is None or not (self.spec.uses_registry or is_ignored):
            return read

        def decode(data: bytes) -> Row | None:
            if headers := context.headers:
                # The output inherits the headers, but has another schema.
                context.headers = without_schema_header(headers, is_key=use.is_key)
            return None if is_ignored else read(data, headers)

        return decode


@final
class WarningKeySerde(Serde[Any]):
    """A source's keys that may be ambiguous. Each decoder passes the reason for its first such key to `warn`."""

    is_immutable = True

    def __init__(self, inner: Serde[Any], ambiguity_of: Callable[[bytes], str | None], warn: Callable[[str], None]) -> None:
        self._inner, self._ambiguity_of, self._warn = inner, ambiguity_of, warn

    def encoder(self, use: SerdeUse) -> Callable[[Row], Any]:
        return self._inner.encoder(use)

    def decoder(self, use: SerdeUse) -> Callable[[bytes], Any]:
        read = self._inner.decoder(use)
        has_warned = False

        def decode(data: bytes) -> Any:
            nonlocal has_warned
            key = read(data)
            if not has_warned and (reason := self._ambiguity_of(data)) is not None:
                has_warned = True
                self._warn(reason)
            return key

        return decode


def _ignore(data: object, headers: object = ()) -> None:
    return None


def key_serde(formats: Formats, spec: FormatSpec, columns: Sequence[Column], window: WindowInfo | None) -> Serde[Any]:
    inner = FormatSerde(formats, spec, columns)
    if window is None:
        return inner
    return SessionWindowedSerde(inner) if window.size_ms is None else TimeWindowedSerde(inner, window.size_ms)


class StateSerde(Serde[Row]):
    """Rows as MessagePack maps, for stores and repartition topics.

    Unlike the SQL formats, it holds every type without loss, so writing state cannot fail. Columns are found by name and default to
    null, so that the state stays readable when CREATE OR REPLACE or ALTER adds columns.
    """

    is_immutable = True

    def __init__(self, columns: Sequence[Column]) -> None:
        fields = [(f"f{index}", state_annotation(column.type), None) for index, column in enumerate(columns)]
        names = {f"f{index}": column.name.encode("unicode_escape").decode().translate(_UNRESERVED) for index, column in enumerate(columns)}
        self._struct = msgspec.defstruct("State", fields, rename=names, gc=False)

    def encoder(self, use: SerdeUse) -> Callable[[Row], bytes]:
        encode, struct = msgspec.msgpack.Encoder().encode, self._struct

        def encode_row(row: Row) -> bytes:
            try:
                return encode(struct(*row))
            except UnicodeEncodeError, OverflowError:
                return encode(struct(*map(_encodable, row)))

        return encode_row

    def decoder(self, use: SerdeUse) -> Callable[[bytes], Row]:
        decode, astuple = msgspec.msgpack.Decoder(self._struct, ext_hook=_large_integer).decode, msgspec.structs.astuple

        def decode_row(data: bytes) -> Row:
            try:
                return astuple(decode(data))
            except msgspec.ValidationError:
                # A large integer does not decode directly into a column that has since been widened to DECIMAL.
                return astuple(msgspec.convert(msgspec.msgpack.decode(data, ext_hook=_large_integer), self._struct))

        return decode_row


# The MessagePack extension type of an integer beyond 64 bits, which holds its decimal digits.
_LARGE_INTEGER = 1
# msgspec does not allow these characters in field names.
_UNRESERVED = str.maketrans({"%": "%25", "\\": "%5C", '"': "%22"})


def state_annotation(sql_type: SqlType) -> Any:
    """MessagePack keeps the types of all values except decimals, so only those need an annotation."""
    if not any(isinstance(each, DecimalType) or each == NUMERIC for each in nested_types(sql_type)):
        return Any
    annotation: Any = Decimal
    if isinstance(sql_type, ArrayType):
        annotation = list[state_annotation(sql_type.item)]  # type: ignore[misc]
    elif isinstance(sql_type, MapType):
        annotation = dict[state_annotation(sql_type.key), state_annotation(sql_type.value)]  # type: ignore[misc]
    elif isinstance(sql_type, StructType):
        typed_dict: Any = TypedDict
        annotation = typed_dict("Fields", {field.name: state_annotation(field.type) for field in sql_type.fields})
    return Optional[annotation]  # noqa: UP045


def _large_integer(code: int, data: memoryview) -> int:
    return int(bytes(data))


def _encodable(value: Any) -> Any:
    """Wrap a large integer, and replace half a surrogate pair with a question mark, as Java does when it encodes a string."""
    if isinstance(value, int) and not -(2**63) <= value < 2**63:
        return msgspec.msgpack.Ext(_LARGE_INTEGER, b"%d" % value)
    if isinstance(value, str):
        return value.encode(errors="replace").decode()
    if isinstance(value, dict):
        return {_encodable(key): _encodable(item) for key, item in value.items()}
    return [_encodable(item) for item in value] if isinstance(value, list) else value
