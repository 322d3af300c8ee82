"""The JSON format.

Columns match JSON fields in any case, which a typed decoder cannot do. So the reader learns their spelling from the records that
take the exact, slow path, and builds a msgspec struct for them. That struct rejects any other field and any value that needs coercion, and
such a record takes the slow path again.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from decimal import Decimal
from typing import Annotated, Any, Final

import msgspec

from odradek.base.java.numbers import format_double
from odradek.sql.language.formats.json_coercion import JsonRules, at_path, coercion
from odradek.sql.language.formats.key_checks import check_json_fields
from odradek.sql.language.formats.scalars import INTEGER_RANGES
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import ArrayType, Field, MapType, Primitive, Row, SqlType, StructType, nested_types
from odradek.values.conversion import Convert, nullable

# Beyond these limits the reader stops learning, and records with new fields stay on the slow path.
_MAX_LEARNED_FIELDS: Final = 1000
_MAX_REBUILDS: Final = 64

_decode: Final = msgspec.json.Decoder(float_hook=Decimal).decode
encode_json: Final = msgspec.json.Encoder(decimal_format="number").encode


def decode_json(data: bytes) -> Any:
    return _decode(data[3:] if data[:3] == b"\xef\xbb\xbf" else data)


def _annotation(sql_type: SqlType) -> Any:
    """Return the msgspec type that accepts only values that need no conversion, or None if there is no such type."""
    if sql_type.base in INTEGER_RANGES and not (isinstance(sql_type, Primitive) and sql_type.accepts_text):
        low, high = INTEGER_RANGES[sql_type.base]
        return Annotated[int, msgspec.Meta(ge=low, le=high)] | None
    if isinstance(sql_type, ArrayType):
        item = _annotation(sql_type.item)
        return item and list[item] | None  # type: ignore[valid-type]
    if isinstance(sql_type, MapType):
        value = _annotation(sql_type.value)
        return value and dict[str, value] | None  # type: ignore[valid-type]
    return {"BOOLEAN": bool | None, "DOUBLE": float | None, "STRING": str | None}.get(sql_type.base)


class _RecordReader:
    def __init__(self, columns: Sequence[Column], used: Collection[str] | None, rules: JsonRules, is_exact: bool) -> None:
        self._is_exact = is_exact
        self._rules = rules
        # An inferred column has its key as its label, unless that key is a reserved name and got the suffix `_1`.
        by_name = {column.standard_name if rules.is_inferred else column.name: column for column in columns}
        self._names = list(by_name)
        self._used = {name: column for name, column in by_name.items() if used is None or column.name in used}
        self._suffixed = {name for name, column in self._used.items() if rules.is_inferred and column.label is None}
        fields = tuple(Field(name, column.type) for name, column in self._used.items())
        self._coerce = coercion(StructType(fields, keeps_case=rules.is_inferred), rules)
        self._spellings: dict[str, str] = {}
        self._unused: set[str] = set()
        # The field positions of the latest document that was learned. msgspec is fastest if the struct has the same order.
        self._positions: dict[str, int] = {}
        self._rebuilds = 0
        self.decode: Convert = _reject
        self.to_row: Convert = _reject

    def read_slowly(self, data: bytes) -> Row | None:
        document = decode_json(data)
        if document is None:
            return None
        if self._is_exact:
            check_json_fields(data, self._names)
        if self._suffixed and isinstance(document, dict):
            values = self._coerce({name: item for key, item in document.items() for name in self._matching_names(key)})
        else:
            values = self._coerce(document)
        if self._rebuilds < _MAX_REBUILDS and self._learn(document):
            self._rebuilds += 1
            self._positions = {key: index for index, key in enumerate(document)}
            self._build()
        return tuple([values.get(name) for name in self._names])

    def _matching_names(self, key: str) -> set[str]:
        if not self._rules.is_inferred:
            return {key, key.upper()} & self._used.keys()
        return ({key} & self._used.keys()) or ({f"{key.lower()}_1"} & self._suffixed)

    def _learn(self, keys: Collection[str]) -> bool:
        before = len(self._spellings) + len(self._unused)
        for key in keys:
            matches = self._matching_names(key)
            if not key.isprintable() or '"' in key or "\\" in key or len(key) > 1000 or len(matches) > 1:
                continue
            if matches:
                self._spellings.setdefault(matches.pop(), key)
            elif len(self._unused) < _MAX_LEARNED_FIELDS:
                self._unused.add(key)
        return len(self._spellings) + len(self._unused) > before

    def _build(self) -> None:
        if self._is_exact and len(self._spellings) < len(self._names):
            return
        default = msgspec.NODEFAULT if self._is_exact else None
        fields: list[tuple[str, Any, Any]] = []
        conversions = []
        for index, name in enumerate(self._names):
            if name in self._spellings:
                annotation = _annotation(self._used[name].type)
                fields.append((f"c{index}", annotation or Any, msgspec.field(default=default, name=self._spellings[name])))
                if annotation is None:
                    conversions.append((index, nullable(coercion(self._used[name].type, self._rules))))
        fields += [(f"u{index}", msgspec.Raw, msgspec.field(default=None, name=key)) for index, key in enumerate(sorted(self._unused))]
        fields.sort(key=lambda field: self._positions.get(field[2].name, len(self._positions)))
        record = msgspec.defstruct("Record", fields, forbid_unknown_fields=True, gc=False)
        # The interpreter reads slots several times faster than `attrgetter` does. The source contains only generated names.
        items = "".join(f"record.c{index}, " if name in self._spellings else "None, " for index, name in enumerate(self._names))
        plain: Convert = eval(f"lambda record: ({items})", {})

        def converted(decoded: Any) -> Row:
            row = list(plain(decoded))
            for index, convert in conversions:
                row[index] = convert(row[index])
            return tuple(row)

        self.decode, self.to_row = msgspec.json.Decoder(record, float_hook=Decimal).decode, converted if conversions else plain


def _reject(_: Any) -> Any:
    raise ValueError("no fields have been learned")


def json_reader(
    columns: Sequence[Column],
    used: Collection[str] | None,
    fail: Callable[[Exception], Exception],
    rules: JsonRules,
    *,
    is_exact: bool = False,
) -> Callable[..., Any]:
    """Return the reader of JSON objects. It has its own error handling, through `fail`, to save a call per record.

    With `is_exact`, an object must have exactly one field for each column.
    """
    reader = _RecordReader(columns, None if is_exact else used, rules, is_exact)
    decode, to_row = reader.decode, reader.to_row

    def read(data: bytes, headers: object = ()) -> Any:
        nonlocal decode, to_row
        try:
            return to_row(decode(data))
        except ValueError, msgspec.DecodeError, ArithmeticError, RecursionError:
            pass
        try:
            return reader.read_slowly(data)
        except (ValueError, msgspec.DecodeError, ArithmeticError, RecursionError) as error:
            raise fail(error) from error
        finally:
            decode, to_row = reader.decode, reader.to_row

    return read


def bare_json_reader(sql_type: SqlType, rules: JsonRules) -> Callable[[bytes], Row | None]:
    coerce = coercion(sql_type, rules)

    def read(data: bytes) -> Row | None:
        document = decode_json(data)
        try:
            return None if document is None else (coerce(document),)
        except ValueError as error:
            raise at_path(error, "") from None

    if (annotation := _annotation(sql_type)) is None:
        return read
    decode = msgspec.json.Decoder(annotation).decode

    def read_typed(data: bytes) -> Row | None:
        try:
            return None if (value := decode(data)) is None else (value,)
        except ValueError, msgspec.DecodeError:
            return read(data)

    return read_typed


def with_java_doubles(value: Any) -> Any:
    """Replace each float with Jackson's text for it. msgspec would write NaN and the infinities as null.

    A NULL map key becomes `null`, as in ksqlDB.
    """
    if isinstance(value, float):
        return msgspec.Raw(format_double(value)) if value - value == 0 else format_double(value)
    if isinstance(value, dict):
        return {"null" if key is None else key: with_java_doubles(item) for key, item in value.items()}
    return [with_java_doubles(item) for item in value] if isinstance(value, list | tuple) else value


def json_writer(columns: Sequence[Column], unwrap: bool, is_key: bool, guard: Callable[[Convert], Convert]) -> Convert:
    """`guard` adds error handling to a function. A plain row is written without it, which saves a call."""
    names = [column.name for column in columns]
    bases = {inner.base for column in columns for inner in nested_types(column.type)}
    has_doubles, has_maps = "DOUBLE" in bases, "MAP" in bases
    if unwrap:
        return guard(lambda row: None if row[0] is None else encode_json(with_java_doubles(row[0]) if has_doubles or has_maps else row[0]))
    exactly = guard(lambda row: encode_json(dict(zip(names, with_java_doubles(row), strict=True))))
    # A key must have ksqlDB's bytes, because they choose the partition.
    if (is_key and has_doubles) or any(not name.isprintable() or '"' in name or "\\" in name for name in names):
        return exactly
    record = msgspec.defstruct("Record", [(f"c{index}", Any, msgspec.field(name=name)) for index, name in enumerate(names)], gc=False)

    def write(row: Sequence[Any]) -> Any:
        try:
            data = encode_json(record(*row))
        except Exception:
            # msgspec rejects a NULL map key. Any other failure repeats, and is reported then.
            return exactly(row)
        return exactly(row) if has_doubles and data.find(b"null") >= 0 else data

    return write
