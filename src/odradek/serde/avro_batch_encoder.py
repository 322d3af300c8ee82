"""Encodes many values of one Avro schema column by column, with the same bytes as `avro_encoder`.

A field that is equal in all values is encoded once. Booleans, integers, strings and decimals have loops for whole columns, and any other
column passes through `avro_encoder` value by value. The result is None for a value that needs the general path, which reports all errors.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from decimal import Decimal
from functools import cache, partial
from itertools import chain, compress, islice, repeat
from operator import itemgetter
from types import NoneType
from typing import Any, Final, final

from odradek.serde.avro_encoder import DEPTH_MAX, TYPES_MAX, FastEncoder, fast_encoder

# Fewer values are cheaper to encode one by one.
BATCH_MIN: Final = 16
_INTEGER_LIMITS: Final = {"int": 2**31, "long": 2**63}
# The numbers below this have a varint of at most two bytes.
_TWO_BYTES: Final = 1 << 14


@final
@dataclass(frozen=True, slots=True)
class RecordColumns:
    """`count` records. Each field has either a column or one value for all records."""

    count: int
    columns: Mapping[str, Sequence[Any] | RecordColumns]
    constants: Mapping[str, Any] = field(default_factory=dict)

    def __len__(self) -> int:
        return self.count


Batch = Sequence[Any] | RecordColumns
# Consecutive parts of the encoded values. Each is the same for all values, or has an entry for each.
_Parts = list[bytes | Sequence[bytes | None]]
# It takes a batch that is not empty, and the classes of its values.
_Encoder = Callable[[Any, set[type]], _Parts]


@final
class BatchEncoder:
    def __init__(self, schema: Any, encode_value: FastEncoder) -> None:
        """`schema` was parsed by fastavro, and `encode_value` is its encoder."""
        self._encode_value = encode_value
        self._definitions: dict[str, Any] = {}
        self._type_count = 0
        self._root = self._encoder(schema, depth=1)

    def encode(self, prefix: bytes, values: Batch) -> list[bytes | None]:
        """Each result starts with `prefix`."""
        if not values:
            return []
        if isinstance(values, RecordColumns) or len(values) >= BATCH_MIN:
            return _joined([prefix, *_parts(self._root, values)], len(values))
        return [None if payload is None else prefix + payload for payload in map(self._encode_value, values)]

    def _encoder(self, schema: Any, depth: int) -> _Encoder:
        self._type_count += 1
        if depth > DEPTH_MAX or self._type_count > TYPES_MAX:
            return _declined
        if isinstance(schema, list):
            if len(schema) != 2 or "null" not in schema:
                return _declined
            null_index = schema.index("null")
            return partial(_optionals, null_index, self._encoder(schema[1 - null_index], depth))
        if isinstance(schema, str):
            schema = self._definitions.get(schema, {"type": schema})
        if schema["type"] in ("record", "enum", "fixed"):
            self._definitions[schema["name"]] = schema
        encode_value = fast_encoder(schema)
        match schema["type"], schema.get("logicalType"):
            case "record", None:
                return partial(_records, {entry["name"]: self._encoder(entry["type"], depth + 1) for entry in schema["fields"]})
            case "array", None:
                return partial(_arrays, self._encoder(schema["items"], depth + 1))
            case "boolean", None:
                return partial(_booleans, encode_value)
            case "int" | "long" as kind, None:
                return partial(_integers, _INTEGER_LIMITS[kind], encode_value)
            case "string", None:
                return partial(_strings, encode_value)
            case "bytes", "decimal":
                return partial(_decimals, schema["precision"], schema.get("scale", 0), encode_value)
        return lambda values, _: [list(map(encode_value, values))]


def _parts(encoder: _Encoder, values: Batch) -> _Parts:
    return encoder(values, {RecordColumns} if isinstance(values, RecordColumns) else set(map(type, values)))


def _joined(parts: _Parts, count: int) -> list[bytes | None]:
    merged: _Parts = []
    for part in parts or [b""]:
        if isinstance(part, bytes) and merged and isinstance(merged[-1], bytes):
            merged[-1] += part
        else:
            merged.append(part)

    def rows() -> Iterable[tuple[Any, ...]]:
        return zip(*(repeat(part, count) if isinstance(part, bytes) else part for part in merged), strict=True)

    try:
        return list(map(b"".join, rows()))
    except TypeError:
        return [None if None in row else b"".join(row) for row in rows()]


def _declined(values: Batch, _: set[type]) -> _Parts:
    return [[None] * len(values)]


def _selected(encoder: _Encoder, values: Sequence[Any], flags: Sequence[bool], prefix: bytes, otherwise: bytes | None) -> _Parts:
    """Encode only the values whose flag is set."""
    chosen = list(compress(values, flags))
    encoded = iter(_joined([prefix, *_parts(encoder, chosen)], len(chosen)) if chosen else ())
    return [[next(encoded) if flag else otherwise for flag in flags]]


def _optionals(null_index: int, present: _Encoder, values: Any, classes: set[type]) -> _Parts:
    null_branch, other_branch = (b"\2", b"\0") if null_index else (b"\0", b"\2")
    if NoneType not in classes:
        return [other_branch, *present(values, classes)]
    if len(classes) == 1:
        return [null_branch]
    return _selected(present, values, [value is not None for value in values], other_branch, null_branch)


def _records(fields: Mapping[str, _Encoder], values: Batch, classes: set[type]) -> _Parts:
    if isinstance(values, RecordColumns):
        return _record_columns(fields, values)
    columns = _columns_of(values, list(fields)) if classes == {dict} else None
    if columns is None:
        flags = [type(value) is dict and value.keys() == fields.keys() for value in values]
        return _selected(partial(_records, fields), values, flags, b"", None)
    return list(chain.from_iterable(map(_parts, fields.values(), columns)))


def _columns_of(records: Sequence[dict[str, Any]], names: Sequence[str]) -> Sequence[Sequence[Any]] | None:
    """None unless each record has exactly these fields."""
    if set(map(len, records)) != {len(names)}:
        return None
    try:
        return [list(map(itemgetter(name), records)) for name in names]
    except KeyError:
        return None


def _record_columns(fields: Mapping[str, _Encoder], records: RecordColumns) -> _Parts:
    parts: _Parts = []
    for name, encoder in fields.items():
        if name in records.columns:
            parts += _parts(encoder, records.columns[name])
        else:
            (constant,) = _joined(_parts(encoder, [records.constants[name]]), 1)
            parts.append([None] * records.count if constant is None else constant)
    return parts


def _arrays(item: _Encoder, values: Sequence[Any], classes: set[type]) -> _Parts:
    if classes != {list}:
        return _selected(partial(_arrays, item), values, [type(value) is list for value in values], b"", None)
    items = list(chain.from_iterable(values))
    if not items:
        return [b"\0"]
    encoded, counts = iter(_joined(_parts(item, items), len(items))), list(map(len, values))
    blocks: list[list[Any]] = [list(islice(encoded, count)) for count in counts]
    contents = [None if None in block else b"".join(block) for block in blocks]
    return [_longs(counts), contents, [b"\0" if count else b"" for count in counts]]


def _is_constant(values: Sequence[Any]) -> bool:
    return bool(values[0] == values[-1]) and values.count(values[0]) == len(values)


def _booleans(encode_value: FastEncoder, values: Sequence[Any], classes: set[type]) -> _Parts:
    if classes == {bool}:
        return [[b"\1" if value else b"\0" for value in values]]
    return [list(map(encode_value, values))]


def _integers(limit: int, encode_value: FastEncoder, values: Sequence[Any], classes: set[type]) -> _Parts:
    if classes == {int}:
        if _is_constant(values):
            return [encode_value(values[0]) or [None] * len(values)]
        smallest, largest = min(values), max(values)
        if -limit <= smallest and largest < limit:
            return _large_longs(values, smallest, largest) if smallest >= _TWO_BYTES else [_longs(values)]
    return [list(map(encode_value, values))]


def _strings(encode_value: FastEncoder, values: Sequence[Any], classes: set[type]) -> _Parts:
    try:
        if classes == {str} and _is_constant(values):
            return [encode_value(values[0]) or [None] * len(values)]
        if classes == {str}:
            return _sized(list(map(str.encode, values)))
    except UnicodeEncodeError:
        pass  # `encode_value` declines only the invalid strings
    return [list(map(encode_value, values))]


def _decimals(precision: int, scale: int, encode_value: FastEncoder, values: Sequence[Any], classes: set[type]) -> _Parts:
    numbers = _unscaled(values, precision, scale) if classes == {Decimal} else None
    if numbers is None:
        return [list(map(encode_value, values))]
    return _sized([number.to_bytes(number.bit_length() // 8 + 1, signed=True) for number in numbers])


def _unscaled(values: Sequence[Decimal], precision: int, scale: int) -> list[int] | None:
    """None unless each value prints with exactly `scale` decimal places, as those of a database column do."""
    texts = list(map(str, values))
    if max(map(len, texts)) > precision:
        return None
    try:
        if not scale:
            return list(map(int, texts))
        if set(map(itemgetter(-scale - 1), texts)) == {"."}:
            return [int(text.replace(".", "")) for text in texts]
    except ValueError, IndexError:
        pass  # an exponent, or fewer places
    return None


def _sized(contents: Sequence[bytes]) -> _Parts:
    sizes = list(map(len, contents))
    return [_longs(sizes[:1])[0] if _is_constant(sizes) else _varints([size + size for size in sizes]), contents]


@cache
def _varint_tables() -> tuple[list[bytes], list[bytes]]:
    """The bytes for 14 bits of a varint, if more follow and if they are the last."""
    inner = [bytes((bits & 0x7F | 0x80, bits >> 7 | 0x80)) for bits in range(_TWO_BYTES)]
    last = [bytes((bits,) if bits < 0x80 else (bits & 0x7F | 0x80, bits >> 7)) for bits in range(_TWO_BYTES)]
    return inner, last


def _longs(numbers: Sequence[int]) -> list[bytes]:
    return _varints([number + number if number >= 0 else ~(number + number) for number in numbers])


def _large_longs(numbers: Sequence[int], smallest: int, largest: int) -> _Parts:
    """A part for each 14 bits that all of these positive numbers have. Times and log positions differ only in the first parts."""
    inner, _ = _varint_tables()
    # The lowest bit is the sign.
    parts: _Parts = [[inner[(number & 0x1FFF) * 2] for number in numbers]]
    shift = 13
    while smallest >> shift != largest >> shift:
        if smallest >> shift < _TWO_BYTES:
            return [*parts, _varints([number >> shift for number in numbers])]
        parts.append([inner[number >> shift & 0x3FFF] for number in numbers])
        shift += 14
    return [*parts, _varints([smallest >> shift])[0]]


def _varints(numbers: Sequence[int]) -> list[bytes]:
    inner, last = _varint_tables()
    if max(numbers) < _TWO_BYTES**2:
        return [last[number] if number < _TWO_BYTES else inner[number & 0x3FFF] + last[number >> 14] for number in numbers]
    pairs = zip(numbers, _varints([number >> 14 for number in numbers]), strict=True)
    return [last[number] if number < _TWO_BYTES else inner[number & 0x3FFF] + upper for number, upper in pairs]
