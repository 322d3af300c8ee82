"""Infers the shape of JSON values, which determines the columns that hold them.

A shape only widens as values are added: from 64-bit integers to larger integers to doubles, and from incompatible kinds to text. Text holds
every value: strings as they are, everything else as JSON. So the order of the values affects only the order of the columns.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Final, final

# An object with more fields is probably a map whose keys are data, and is kept as text.
FIELDS_MAX: Final = 500
# The most columns of a table, counting all levels.
COLUMNS_MAX: Final = 5_000
# The most levels of objects and lists. Readers of Iceberg metadata and Parquet schemas have recursion limits.
DEPTH_MAX: Final = 32
# Unsigned 64-bit integers have up to 20 digits. Larger integers are kept as text.
BIG_DIGITS: Final = 20
BIG_LIMIT: Final = 10**BIG_DIGITS
INT64_MIN: Final = -(1 << 63)
INT64_MAX: Final = (1 << 63) - 1
# NUL ends a name in Arrow's C interface, and an unpaired surrogate cannot be encoded.
_INVALID_IN_NAMES: Final = re.compile(r"[\0\ud800-\udfff]")


class Scalar(Enum):
    """A shape without parts. NOTHING has only been null so far; BIG is an integer outside the signed 64-bit range."""

    NOTHING = "nothing"
    BOOLEAN = "boolean"
    WHOLE = "whole"
    BIG = "big"
    NUMBER = "number"
    TEXT = "text"


@final
@dataclass(frozen=True, slots=True)
class ListOf:
    """A list whose elements have one shape."""

    element: Shape


@final
@dataclass(frozen=True, slots=True)
class ObjectOf:
    """An object with these fields, or some of them."""

    fields: Mapping[str, Shape]


Shape = Scalar | ListOf | ObjectOf

# From the narrowest to the widest.
_NUMERIC: Final = (Scalar.WHOLE, Scalar.BIG, Scalar.NUMBER)


def shape_of_objects(objects: Iterable[Mapping[str, object]]) -> Shape:
    """The common shape of those objects that can become columns. The others must not affect the columns of the rest."""
    shapes = (shape_of(one) for one in objects if _is_representable(one, DEPTH_MAX))
    return common_shape(shape for shape in shapes if isinstance(shape, ObjectOf) and _columns_count(shape) <= COLUMNS_MAX)


def shape_of(value: object) -> Shape:
    """The shape of one value, as `json.loads` gives it."""
    match value:
        case None:
            return Scalar.NOTHING
        case bool():
            return Scalar.BOOLEAN
        case int():
            return Scalar.WHOLE if INT64_MIN <= value <= INT64_MAX else Scalar.BIG if abs(value) < BIG_LIMIT else Scalar.TEXT
        case float():
            return Scalar.NUMBER
        case list():
            return ListOf(common_shape(map(shape_of, value)))
        case dict():
            return _object_of({name: shape_of(one) for name, one in value.items()})
        case _:
            return Scalar.TEXT


def common_shape(shapes: Iterable[Shape]) -> Shape:
    """The narrowest shape that holds the values of all these shapes."""
    found: Shape = Scalar.NOTHING
    for shape in shapes:
        found = widened(found, shape)
    return found


def widened(one: Shape, other: Shape) -> Shape:
    """The narrowest shape that holds the values of both shapes."""
    if one == other or other is Scalar.NOTHING:
        return one
    match one, other:
        case Scalar.NOTHING, _:
            return other
        case Scalar(), Scalar() if one in _NUMERIC and other in _NUMERIC:
            return max(one, other, key=_NUMERIC.index)
        case ListOf(element), ListOf(other_element):
            return ListOf(widened(element, other_element))
        case ObjectOf(fields), ObjectOf(other_fields):
            names = dict.fromkeys([*fields, *other_fields])
            return _object_of({name: widened(fields.get(name, Scalar.NOTHING), other_fields.get(name, Scalar.NOTHING)) for name in names})
        case _:
            return Scalar.TEXT


def _is_representable(value: object, levels_left: int) -> bool:
    """Whether a value is shallow enough, and all its field names are valid column names."""
    if isinstance(value, dict):
        return levels_left > 0 and all(_is_name(name) and _is_representable(one, levels_left - 1) for name, one in value.items())
    if isinstance(value, list):
        return levels_left > 0 and all(_is_representable(one, levels_left - 1) for one in value)
    return True


def _is_name(name: str) -> bool:
    return bool(name) and _INVALID_IN_NAMES.search(name) is None


def _columns_count(shape: Shape) -> int:
    if isinstance(shape, ObjectOf):
        return len(shape.fields) + sum(map(_columns_count, shape.fields.values()))
    return _columns_count(shape.element) if isinstance(shape, ListOf) else 0


def _object_of(fields: Mapping[str, Shape]) -> Shape:
    return ObjectOf(fields) if len(fields) <= FIELDS_MAX else Scalar.TEXT
