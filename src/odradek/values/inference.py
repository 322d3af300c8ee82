"""Infers the type of sampled values: parsed JSON, and the decimals, bytes and times that Connect's schemaless records can have.

The result has the kind `null` where the sample had no value, and `any` where its values have no common type. Every part may be null or
absent. The order of the sample affects only the order of the fields.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from datetime import date, datetime, time
from decimal import Decimal
from functools import lru_cache
from typing import Any, Final, NamedTuple

from odradek.values import model
from odradek.values.model import Field, Type
from odradek.values.scalars import scale_of

INT64_RANGE: Final = range(-(1 << 63), 1 << 63)
# JSON has no such numbers, so data frames, Protobuf and Jackson write them as strings.
FLOAT_NAMES: Final = frozenset({"NaN", "Infinity", "-Infinity"})
# The order matters, because bool is a subclass of int and datetime is a subclass of date. Integers and floats count as one class.
_CLASSES: Final = (
    (bool, model.BOOLEAN),
    (int | float, model.FLOAT64),
    (str, model.STRING),
    (dict, Type("struct")),
    (list | tuple, Type("list")),
    (bytes, model.BYTES),
    (Decimal, Type("decimal")),
    (datetime, model.TIMESTAMP),
    (date, model.DATE),
    (time, model.TIME),
)


class Inference(NamedTuple):
    """The limits of one tool."""

    # Containers at this depth are `any`.
    depth_max: int
    # An object with more fields is probably a map whose keys are data.
    fields_max: int
    # Integers outside 64 bits are decimals of up to this many digits, because a double would merge different ids.
    integer_digits_max: int
    # The type of longer integers.
    long_integers: Type
    # Values get the type that this share of them has.
    majority: float = 1.0
    # Whether `FLOAT_NAMES` count as floats among numbers.
    reads_float_names: bool = False

    def type_of(self, values: Iterable[Any], depth: int = 0) -> Type:
        present = [one for one in values if one is not None]
        if not present:
            return model.NULL
        found = _class_type(present[0].__class__)
        if len(present) > 1 and len(classes := set(map(type, present))) > 1:
            if self.reads_float_names and classes & {int, float}:
                present = [float(one) if type(one) is str and one in FLOAT_NAMES else one for one in present]
            found, count = Counter(_class_type(one.__class__) for one in present).most_common(1)[0]
            if count < self.majority * len(present):
                return model.ANY
            present = [one for one in present if _class_type(one.__class__) is found]
        match found.kind:
            case "float":
                return self._number(present)
            case "decimal":
                return Type("decimal", scale=max(map(scale_of, present)))
            case "list" | "struct" if depth >= self.depth_max:
                return model.ANY
            case "list":
                return Type("list", parts=(self.type_of((item for one in present for item in one), depth + 1),))
            case "struct":
                return self._object(present, depth)
        return found

    def _number(self, numbers: Sequence[int | float]) -> Type:
        integers = [int(one) for one in numbers if isinstance(one, int)]
        wide = [abs(one) for one in integers if one not in INT64_RANGE]
        found = Type("decimal", precision=self.integer_digits_max, scale=0) if wide else model.INT64
        if wide and max(wide) >= 10**self.integer_digits_max:
            found = self.long_integers
        return model.FLOAT64 if len(integers) < len(numbers) and found.kind != "any" else found

    def _object(self, objects: Sequence[dict[Any, Any]], depth: int) -> Type:
        columns = values_by_key(objects)
        if len(columns) <= self.fields_max and all(isinstance(key, str) for key in columns):
            return Type("struct", fields=[Field(key, self.type_of(values, depth + 1)) for key, values in columns.items()])
        items = (item for one in objects for item in one.values())
        return Type("map", parts=(self.type_of(columns, depth + 1), self.type_of(items, depth + 1)))


def values_by_key(objects: Iterable[dict[Any, Any]]) -> dict[Any, list[Any]]:
    columns: dict[Any, list[Any]] = {}
    for one in objects:
        for key, value in one.items():
            columns.setdefault(key, []).append(value)
    return columns


@lru_cache(maxsize=128)
def _class_type(value_class: Any) -> Type:
    return next((found for classes, found in _CLASSES if issubclass(value_class, classes)), model.ANY)


def integer_format(sample: Sequence[bytes]) -> str | None:
    """Return `int` or `long` if all of these keys or values look like the output of that Java serializer.

    They must have its size, and most must start like a number that is far from its limits, which text, hashes and floats do not.
    """
    sizes, small_count = set(map(len, sample)), sum(one[:1] in (b"\0", b"\xff") for one in sample)
    return {4: "int", 8: "long"}.get(sizes.pop()) if len(sizes) == 1 and 2 * small_count > len(sample) else None
