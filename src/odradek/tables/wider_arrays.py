"""Converts stored values to the wider type of their column. No conversion changes a value."""

from __future__ import annotations

import json
from datetime import date, time
from decimal import Decimal

import pyarrow as pa


class NumberChanges(Exception):
    """A stored number would change in the new type."""


def widened_array(array: pa.Array, target: pa.DataType) -> pa.Array:
    """Raises NumberChanges. As text, a time is in ISO 8601, and any other value is its JSON."""
    if array.type == target:
        return array
    if pa.types.is_string(target) and not pa.types.is_large_string(array.type):
        return pa.array([None if value is None else _json(value) for value in array.to_pylist()], target)
    if pa.types.is_struct(target):
        members = [widened_array(array.field(field.name), field.type) for field in target]
        return pa.StructArray.from_arrays(members, fields=list(target), mask=array.is_null())
    if pa.types.is_map(target) or pa.types.is_list(target):
        # A slice has the offsets and items of its whole array.
        return _widened_items(pa.concat_arrays([array]), target)
    try:
        # A double becomes the decimal that it prints as. Both casts fail unless the value stays the same.
        return (array.cast(pa.string()) if pa.types.is_decimal(target) else array).cast(target)
    except pa.ArrowInvalid as error:
        raise NumberChanges from error


def _widened_items(array: pa.Array, target: pa.DataType) -> pa.Array:
    offsets = array.offsets.cast(pa.int32())
    if pa.types.is_map(target):
        keys, items = widened_array(array.keys, target.key_type), widened_array(array.items, target.item_type)
        return pa.MapArray.from_arrays(offsets, keys, items, target, mask=array.is_null())
    return pa.ListArray.from_arrays(offsets, widened_array(array.values, target.value_type), target, mask=array.is_null())


def _json(value: object) -> str:
    """A struct does not show whether a null member was absent, so the text omits it."""
    if isinstance(value, date | time):
        return value.isoformat()
    if isinstance(value, Decimal):
        digits = f"{value:f}"
        return digits.rstrip("0").removesuffix(".") if "." in digits else digits
    if isinstance(value, dict):
        return "{" + ", ".join(f"{_json(name)}: {_json(member)}" for name, member in value.items() if member is not None) + "}"
    if isinstance(value, list):
        return "[" + ", ".join(map(_json, value)) + "]"
    return json.dumps(value, ensure_ascii=False)
