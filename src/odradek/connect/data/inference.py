"""Infers a schema from a schemaless value, for formats and database tables that require one."""

from __future__ import annotations

import sys
from functools import lru_cache
from typing import Any, Final

from odradek.connect.data.errors import DataError
from odradek.connect.data.logical_types import decimal_schema
from odradek.connect.data.schema import OPTIONAL_STRING, Schema, array_of, map_of, struct_of
from odradek.connect.data.value_types import scalar_schema
from odradek.values.inference import Inference
from odradek.values.model import INT64, Type

# Every integer is an int64. The format or the database reports one that is out of range.
_INFERENCE: Final = Inference(depth_max=200, fields_max=sys.maxsize, integer_digits_max=0, long_integers=INT64)


def inferred_schema(value: Any) -> Schema:
    """Infer a schema. Every part is optional, because the next value may lack it. Null is inferred as a string.

    Raises:
        DataError: the value has a type that Connect does not support.
    """
    return _schema(_INFERENCE.type_of([value]))


def _schema(type_: Type) -> Schema:
    match type_.kind:
        case "struct":
            return struct_of({one.name: _schema(one.type) for one in type_.fields}, is_optional=True)
        case "list":
            return array_of(_schema(type_.item), is_optional=True)
        case "map":
            return map_of(_schema(type_.key), _schema(type_.item), is_optional=True)
        case "decimal":
            return decimal_schema(type_.scale or 0, is_optional=True)
        case "any":
            raise DataError(
                "no schema can be inferred: a list has values of different types, or a value is not of a Connect type, "
                f"or has more than {_INFERENCE.depth_max} levels"
            )
    return _scalar(type_)


@lru_cache(maxsize=16)
def _scalar(type_: Type) -> Schema:
    return OPTIONAL_STRING if type_.kind == "null" else scalar_schema(type_).as_optional()
