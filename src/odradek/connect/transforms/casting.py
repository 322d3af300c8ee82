"""`org.apache.kafka.connect.transforms.Cast`: converts values to another type.

As in Java, a fraction is truncated, and a non-numeric string is an error. A number that is out of range is an error too, whereas Java
wraps it, clamps it or makes it infinite.
"""

from __future__ import annotations

import base64
import math
from collections.abc import Callable
from dataclasses import dataclass
from datetime import date, datetime, time
from decimal import Decimal
from functools import partial
from typing import Any, ClassVar, Final, cast, final

from odradek.base.errors import SettingError
from odradek.base.java.numbers import format_double, format_float, shortest_float32, to_float32
from odradek.base.long_numbers import LongNumber
from odradek.connect.converters.header_text import text_of
from odradek.connect.data.errors import DataError
from odradek.connect.data.logical_types import as_base
from odradek.connect.data.nulls import REPLACE_NULL_DOC
from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.schema import INTEGER_BITS, Field, Schema, TypeName, replace_schema
from odradek.connect.plugin.settings import setting
from odradek.connect.transforms.java_numbers import to_double, to_integer
from odradek.connect.transforms.part import BySchema, Part, PartChange, fields_in


@dataclass(frozen=True, kw_only=True)
class CastSettings:
    """Either one type for the whole value, or one type per field."""

    spec: tuple[str, ...] = setting("One type for the whole value, such as `int32`, or one per field, such as `a:int32,b:string`.")
    replace_null_with_default: bool | None = setting(REPLACE_NULL_DOC, default=None)


def _text(value: Any) -> str:
    match value:
        case bool():
            return "true" if value else "false"
        case float():
            return format_double(value)
        case bytes():
            return base64.b64encode(value).decode()
        case datetime() | date() | time():
            return text_of(value)
    return str(value)


def _boolean(value: Any) -> bool:
    return value.lower() == "true" if isinstance(value, str) else int(value) != 0


def _floating(narrow: Callable[[float], float], value: Any) -> float:
    """Raises OverflowError if a finite number would become infinite."""
    found = narrow(to_double(value))
    if math.isinf(found) and "inf" not in str(value).lower():
        raise OverflowError(value)
    return found


_CASTS: Final[dict[TypeName, Callable[[Any], Any]]] = {
    **{cast(TypeName, kind): partial(to_integer, bits) for kind, bits in INTEGER_BITS.items()},
    "float32": partial(_floating, shortest_float32),
    "float64": partial(_floating, float),
    "boolean": _boolean,
    "string": _text,
}
_ACCEPTED: Final = (bool, int, float, str, bytes, Decimal, datetime, date, time)


def cast_value(value: Any, schema: Schema | None, kind: TypeName) -> Any:
    """Raises DataError if the value cannot be cast to the type."""
    if value is None:
        return None
    if schema is not None and schema.type == "float32" and isinstance(value, float):
        value = format_float(value) if kind == "string" else to_float32(value)
    elif schema is not None and kind != "string" and not isinstance(value, Decimal):
        value = as_base(schema, value)
    if not isinstance(value, _ACCEPTED) or (isinstance(value, bytes) and kind != "string"):
        raise DataError(f"a value of type {type(value).__name__} cannot be cast to {kind}")
    if isinstance(value, LongNumber):
        if kind == "string":
            return value.text
        if kind in INTEGER_BITS:
            value = Decimal(value.text)
    try:
        return _CASTS[kind](value)
    except ArithmeticError:
        raise DataError(f"The number {value} is out of range for requested data type {kind}; cast it to a larger type") from None
    except ValueError, TypeError:
        raise DataError(f"Value ({value!r}) was out of range for requested data type {kind}") from None


@final
class Cast(PartChange):
    """Null values pass through unchanged."""

    settings_class: ClassVar = CastSettings

    def __init__(self, settings: CastSettings) -> None:
        self.needs_defaults = settings.replace_null_with_default
        self._kinds: dict[str, TypeName] = {}
        self._whole: TypeName | None = None
        for text in settings.spec:
            name, _, kind = text.rpartition(":")
            if kind.strip().lower() not in _CASTS or (not name and len(settings.spec) > 1):
                raise SettingError(
                    f"spec={','.join(settings.spec)} must be one type, or field:type,field:type; the types are {', '.join(_CASTS)}"
                )
            if name:
                self._kinds[name.strip()] = cast(TypeName, kind.strip().lower())
            else:
                self._whole = cast(TypeName, kind.strip().lower())
        if not settings.spec:
            raise SettingError("Must specify at least one field to cast.")
        self._schemas = BySchema(self._cast_schema)

    def _cast_schema(self, schema: Schema) -> Schema:
        if self._whole is not None:
            return _as_kind(schema, self._whole)
        fields = [
            Field(one.name, _as_kind(one.schema, self._kinds[one.name]) if one.name in self._kinds else one.schema) for one in schema.fields
        ]
        return replace_schema(schema, fields=tuple(fields), default=None)

    def change(self, part: Part, record: ConnectRecord) -> Part:
        if part.value is None:
            return part
        schema = None if part.schema is None else self._schemas[part.schema]
        if self._whole is not None:
            return Part(cast_value(part.value, part.schema, self._whole), schema)
        changed = dict(fields_in(part, "Cast"))
        for name, kind in self._kinds.items():
            if part.schema is None:
                changed[name] = cast_value(changed.get(name), None, kind)
            elif name in changed:
                changed[name] = cast_value(changed[name], part.schema.by_name[name], kind)
        return Part(changed, schema)


def _as_kind(schema: Schema, kind: TypeName) -> Schema:
    return Schema(type=kind, is_optional=schema.is_optional, default=cast_value(schema.default, schema, kind))
