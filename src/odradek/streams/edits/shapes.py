"""Describes the bytes that a serde writes, and decides whether another serde still reads them as they were meant."""

from __future__ import annotations

import collections.abc
import datetime
import decimal
import enum
import types
import typing
import uuid
import zlib
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

import msgspec

from odradek.streams.serdes import primitives
from odradek.streams.serdes.change import ChangeSerde
from odradek.streams.serdes.inference import TEXT_KEY, UNKNOWN
from odradek.streams.serdes.json_serde import JsonSerde
from odradek.streams.serdes.model_fields import field_paths, stored_fields
from odradek.streams.serdes.registry import RegistrySerde
from odradek.streams.serdes.serde import Serde
from odradek.streams.serdes.windowed import SessionWindowedSerde, TimeWindowedSerde
from odradek.streams.stores.signatures import format_name
from odradek.streams.stores.subscriptions import ResponseSerde

CUSTOM: Final = "custom"
_UNDECLARED: Final = "any"
# A type is recorded as a set of these, one bit each. The positions are stored, so new entries go at the end.
_TYPES: Final = (
    (bool,),
    (int,),
    (float,),
    (str,),
    (bytes, bytearray),
    (decimal.Decimal,),
    (datetime.datetime,),
    (datetime.date,),
    (datetime.time, datetime.timedelta),
    (uuid.UUID,),
    (collections.abc.Mapping,),
    (collections.abc.Collection,),
    (type(None),),
)
_INT, _FLOAT, _MAPPING, _NONE = 1 << 1, 1 << 2, 1 << 10, 1 << 12
_CLASS: Final = 1 << len(_TYPES)
_ANY: Final = 2 * _CLASS - 1
_PATH_MASK: Final = (1 << 18) - 1
# A class with more fields is recorded with one checksum, so any change of its fields is incompatible.
_FIELDS_MAX: Final = 90


class Shape(msgspec.Struct, array_like=True, frozen=True):
    """Each of `fields` has the checksum of a field's path in its high bits, and the field's types in its low bits."""

    format: str = CUSTOM
    types: int = _ANY
    fields: tuple[int, ...] = ()

    def types_by_path(self) -> dict[int, int]:
        return {field // (_ANY + 1): field & _ANY for field in self.fields}


class _Declared(NamedTuple):
    path: str
    types: int
    is_required: bool


def shape_of(serde: Serde[Any], *, is_key: bool) -> Shape:
    serde = _innermost(serde)
    # The order matters to keys, which are compared as bytes.
    fields = tuple(path * (_ANY + 1) + field.types for path, field in _declared(serde).items())
    return Shape(_format(serde, is_key), _types(serde.declared_type), fields)


def _innermost(serde: Serde[Any]) -> Serde[Any]:
    while isinstance(serde, TimeWindowedSerde | SessionWindowedSerde | ChangeSerde | ResponseSerde):
        serde = serde.inner
    return serde


def _format(serde: Serde[Any], is_key: bool) -> str:
    if serde is UNKNOWN or serde is TEXT_KEY:
        return "str" if is_key else _UNDECLARED
    if isinstance(serde, RegistrySerde):
        return serde.format_name
    if serde is primitives.BYTES:
        return "bytes"
    return "JSON" if isinstance(serde, JsonSerde) else format_name(serde) or CUSTOM


def _path_checksum(path: str) -> int:
    return zlib.crc32(path.encode()) & _PATH_MASK


def _declared(serde: Serde[Any]) -> dict[int, _Declared]:
    found: dict[int, _Declared] = {}
    fields = [_Declared(path, _types(field.annotation), field.is_required) for path, field in stored_fields(serde.declared_type)]
    if len(fields) > _FIELDS_MAX:
        fields = [_Declared(", ".join(sorted({field.path for field in fields})), _ANY, False)]
    for field in fields:
        # The classes of a union can have the same field.
        other = found.get(path := _path_checksum(field.path), field)
        found[path] = field._replace(types=field.types | other.types)
    return found


def _types(annotation: Any) -> int:
    while isinstance(annotation, typing.NewType):
        annotation = annotation.__supertype__
    origin, arguments = typing.get_origin(annotation), typing.get_args(annotation)
    kind = origin or annotation
    if origin is typing.Annotated:
        return _types(arguments[0])
    if origin in (typing.Union, types.UnionType):
        return _united(arguments)
    if origin is typing.Literal:
        return _united([type(value) for value in arguments])
    if not isinstance(kind, type) or kind in (object, Any):
        return _ANY
    if issubclass(kind, enum.Enum):
        return _united([type(member.value) for member in kind])
    if field_paths(kind):
        return _CLASS
    return next((1 << position for position, classes in enumerate(_TYPES) if issubclass(kind, classes)), _CLASS)


def _united(annotations: collections.abc.Iterable[Any]) -> int:
    found = 0
    for annotation in annotations:
        found |= _types(annotation)
    return found


def _fits(stored: int, declared: int) -> bool:
    """An annotation for a field that had none only states what the values already are."""
    if declared & _FLOAT:
        declared |= _INT
    return stored == _ANY or not stored & ~declared


def format_change(old: Shape, new: Shape) -> str | None:
    """Such as `from int to str`. Text and bytes are interchangeable, and a custom serde may read anything."""
    formats = {old.format, new.format}
    if len(formats) == 1 or CUSTOM in formats or formats in ({"str", "bytes"}, {"JSON", _UNDECLARED}):
        return None
    return f"from {old.format} to {new.format}".replace(_UNDECLARED, "JSON")


def key_problems(holder: str, old: Shape, serde: Serde[Any], type_advice: str = "") -> Iterator[str]:
    """Keys are compared as bytes, so even a new field with a default hides every stored key."""
    new = shape_of(serde, is_key=True)
    if change := format_change(old, new):
        yield f"the key type of {holder} has changed {change} {type_advice}".rstrip()
    elif old.format == new.format and old != new:
        yield f"the key class of {holder} has other fields or types, so its stored keys would not be found"


def value_problems(
    holder: str, old: Shape, serde: Serde[Any], type_advice: str = "", *, holds_input: bool, may_drop_fields: bool
) -> Iterator[str]:
    """`holds_input` means that the values are input records, whose topic may have the fields that their former class lacked."""
    new, declared, stored = shape_of(serde, is_key=False), _declared(_innermost(serde)), old.types_by_path()
    if change := format_change(old, new):
        yield f"the value type of {holder} has changed {change} {type_advice}".rstrip()
        return
    if new.format == _UNDECLARED and stored:
        yield f"the values of {holder} would be read without their class; annotate the result of the preceding function, or pass value="
        return
    if not _fits(old.types, new.types | _NONE):
        was_dict = old.types & _MAPPING and new.types & _CLASS
        yield (
            f"{holder} holds dicts, whose entries may not be fields of its class"
            if was_dict
            else f"the values of {holder} have another type"
        )
        return
    added = [field for path, field in declared.items() if path not in stored] if stored else []
    names = ", ".join(sorted(field.path for field in added))
    if stored.keys() - declared.keys() and (added or not (may_drop_fields and declared)):
        change = f"removed or renamed (new: {names})" if added else "removed"
        yield f"a field that {holder} holds was {change}, so its values would be lost"
    elif added and holds_input:
        yield f"{holder} holds input records without {names}, so they would not have the topic's values"
    elif required := [field.path for field in added if field.is_required and _has_stored_parent(field.path, stored)]:
        yield f"{holder} holds values without {', '.join(required)}, which has no default"
    if retyped := [field.path for path, field in declared.items() if path in stored and not _fits(stored[path], field.types)]:
        yield f"{holder} holds values of another type in {', '.join(retyped)}"


def _has_stored_parent(path: str, stored: collections.abc.Container[int]) -> bool:
    parent = path.rpartition(".")[0]
    return not parent or _path_checksum(parent) in stored
