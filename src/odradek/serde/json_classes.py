"""Derives JSON Schemas from dataclasses and pydantic models, and converts their instances to and from JSON values.

Objects are closed (`additionalProperties: false`), because otherwise a registry treats adding an optional field as incompatible. pydantic
generates the schemas and values of its own models, including their constraints.
"""

from __future__ import annotations

import base64
import datetime
import enum
from collections.abc import Callable, Mapping
from contextlib import suppress
from decimal import Decimal
from operator import itemgetter
from typing import Any, Final, NamedTuple, final
from uuid import UUID

from odradek.base.time_of_day import parse_time_of_day
from odradek.serde.class_types import (
    NULL,
    Digits,
    EnumOf,
    Kind,
    ListOf,
    MapOf,
    RecordOf,
    Scalar,
    UnionOf,
    branch_for,
    converted_items,
    fields_of,
    is_model,
    made,
    report_other_branch,
    report_subclass,
)
from odradek.serde.errors import UnfitValue
from odradek.serde.json_marks import decimal_marks, marking_generator
from odradek.serde.losses import report_loss
from odradek.values.typed_text import TYPE_KEYWORD

DRAFT_7: Final = "http://json-schema.org/draft-07/schema#"
DRAFT_2020: Final = "https://json-schema.org/draft/2020-12/schema"


class _Form(NamedTuple):
    """The JSON Schema and converters of a kind."""

    schema: dict[str, Any]
    to_plain: Callable[[Any], Any]
    from_plain: Callable[[Any], Any]


def _same(value: Any) -> Any:
    return value


def _exactly(*types: type) -> Callable[[Any], Any]:
    """Rejects other types, so that a union can try its next branch."""

    def checked(plain: Any) -> Any:
        if type(plain) not in types:
            raise TypeError(f"{plain!r} is not a valid {types[0].__name__}")
        return plain

    return checked


def _integer(value: Any) -> Any:
    """JSON Schema accepts 5.0 as an integer, but an `int` field cannot be read from it."""
    return int(value) if isinstance(value, float) and value.is_integer() else value


def _decimal_text(value: Any) -> str:
    """A float is converted first, because formatting it would keep only six decimal places."""
    return format(Decimal(str(value)) if isinstance(value, float) else value, "f")


def _uuid_text(value: Any) -> str:
    """Validators do not check `format`, so the value is checked here."""
    try:
        UUID(str(value))
    except ValueError:
        raise UnfitValue("", f"{value!r} is not a UUID") from None
    return str(value)


_SCALARS: Final[Mapping[type, _Form]] = {
    bool: _Form({"type": "boolean"}, _same, _exactly(bool)),
    int: _Form({"type": "integer"}, _integer, _exactly(int)),
    float: _Form({"type": "number"}, _same, _exactly(float, int)),
    str: _Form({"type": "string"}, _same, _exactly(str)),
    type(None): _Form({"type": "null"}, _same, _same),
    bytes: _Form({"type": "string", "contentEncoding": "base64"}, lambda value: base64.b64encode(value).decode(), base64.b64decode),
    datetime.datetime: _Form({"type": "string", "format": "date-time"}, datetime.datetime.isoformat, datetime.datetime.fromisoformat),
    datetime.date: _Form({"type": "string", "format": "date"}, datetime.date.isoformat, datetime.date.fromisoformat),
    datetime.time: _Form({"type": "string", "format": "time"}, datetime.time.isoformat, parse_time_of_day),
    # Written as a string, because most readers parse numbers as binary floating point.
    Decimal: _Form({"type": "string", "pattern": r"^-?\d+(\.\d+)?$"}, _decimal_text, Decimal),
    UUID: _Form({"type": "string", "format": "uuid"}, _uuid_text, UUID),
}
_MARKED_TIMES: Final[Mapping[type, str]] = {datetime.datetime: "timestamp", datetime.date: "date", datetime.time: "time"}


@final
class JsonClass:
    """A class with its schema."""

    def __init__(self, record: type, *, is_marked: bool = False) -> None:
        """With `is_marked`, the schema marks its decimals and times. Raises Misuse when a field has a type that JSON does not have."""
        self.type = record
        self._is_marked = is_marked
        self._definitions: dict[str, dict[str, Any]] = {}
        self._forms: dict[type, _Form] = {}
        if is_model(record):
            options = {"schema_generator": marking_generator()} if is_marked else {}
            self.schema = _closed({"$schema": DRAFT_2020, **record.model_json_schema(**options)})  # type: ignore[attr-defined]
            self.from_plain: Callable[[Any], Any] = record.model_validate  # type: ignore[attr-defined]
            self._to_plain: Callable[[Any], Any] = lambda instance: instance.model_dump(mode="json", by_alias=True)
            if "'format': 'password'" in repr(self.schema):
                report_loss(record.__name__, "pydantic writes a secret as asterisks, unless its field has a serializer")
            return
        form = self._record(record)
        root = self._definitions.pop(record.__name__)
        self.schema = {"$schema": DRAFT_7, **root}
        if self._definitions:
            self.schema["definitions"] = self._definitions
        if f'#/definitions/{record.__name__}"' in repr(self.schema).replace("'", '"'):
            self.schema["definitions"] = {**self._definitions, record.__name__: root}
        self.from_plain = form.from_plain
        self._to_plain = form.to_plain

    def to_plain(self, value: Any) -> Any:
        """Converts an instance to the value to write. Mappings are returned unchanged."""
        return self._to_plain(value) if isinstance(value, self.type) else value

    def _form(self, kind: Kind) -> _Form:
        match kind:
            case Scalar(type=type_):
                form = _SCALARS[type_]
                return form._replace(schema=form.schema | _marks(kind)) if self._is_marked else form
            case EnumOf(type=type_):
                return _enum(type_)
            case ListOf(item=item, make=make):
                return _list(self._form(item), make)
            case MapOf(value=value):
                return _map(self._form(value))
            case UnionOf(branches=branches):
                return self._union(branches)
            case RecordOf(type=type_):
                return self._forms.get(type_) or self._record(type_)

    def _record(self, record: type) -> _Form:
        forms: dict[str, _Form] = {}

        def to_plain(instance: Any) -> dict[str, Any]:
            if type(instance) is not record:
                report_subclass(record, instance.__class__)
            return {name: form.to_plain(getattr(instance, name)) for name, form in forms.items()}

        def from_plain(values: dict[str, Any]) -> Any:
            return made(record, {name: forms[name].from_plain(value) for name, value in values.items() if name in forms})

        # Register the record before its fields, because it may be recursive.
        form = self._forms[record] = _Form({"$ref": f"#/definitions/{record.__name__}"}, to_plain, from_plain)
        properties, required = {}, []
        for field in fields_of(record):
            inner = forms[field.name] = self._form(field.kind)
            properties[field.name] = {**inner.schema, **({"description": field.doc} if field.doc else {})}
            if field.has_default:
                # Draft 7 ignores the siblings of a `$ref`.
                if "$ref" not in inner.schema:
                    properties[field.name]["default"] = _default(inner, field.default)
            else:
                required.append(field.name)
        schema = {"title": record.__name__, "type": "object", "properties": properties, "additionalProperties": False}
        self._definitions[record.__name__] = {**schema, "required": required} if required else schema
        return form

    def _union(self, branches: tuple[Kind, ...]) -> _Form:
        forms = [(branch, self._form(branch)) for branch in branches]
        others = [form for branch, form in forms if branch != NULL]

        def to_plain(value: Any) -> Any:
            chosen = branch_for(branches, value)
            plain = next((form.to_plain(value) for branch, form in forms if branch is chosen), value)
            if len(others) > 1 and isinstance(plain, str):
                report_other_branch(value, from_plain(plain))
            return plain

        def from_plain(plain: Any) -> Any:
            if plain is None:
                return None
            readings = []
            for form in others:
                with suppress(TypeError, ValueError, KeyError, AttributeError, ArithmeticError):
                    value = form.from_plain(plain)
                    if len(others) == 1:
                        return value
                    readings.append((_kept(plain, form.to_plain(value)), value))
            # JSON does not name the branch, so take the first one that loses the least.
            return max(readings, key=itemgetter(0))[1] if readings else plain

        is_nullable = len(others) == 1 and len(forms) == 2
        return _Form({"oneOf" if is_nullable else "anyOf": [form.schema for _, form in forms]}, to_plain, from_plain)


def _marks(scalar: Scalar) -> dict[str, Any]:
    if scalar.type is Decimal:
        is_declared = scalar.digits != Digits()
        return decimal_marks(scalar.digits.precision, scalar.digits.scale) if is_declared else decimal_marks(None, None)
    name = _MARKED_TIMES.get(scalar.type)
    return {} if name is None else {TYPE_KEYWORD: name}


def _default(form: _Form, value: Any) -> Any:
    """A placeholder such as `id: UUID = None` is allowed as a default. It is rejected only when it is written."""
    try:
        return form.to_plain(value)
    except UnfitValue:
        return str(value)


def _kept(plain: Any, again: Any) -> tuple[bool, int]:
    """How much of a JSON value survives being read and written again: whether all of it does, and how many of its properties."""
    are_objects = isinstance(plain, dict) and isinstance(again, dict)
    return plain == again, len(plain.keys() & again.keys()) if are_objects else 0


def _closed(schema: Any) -> Any:
    """Closes every object that does not specify `additionalProperties`."""
    if isinstance(schema, list):
        return [_closed(one) for one in schema]
    if not isinstance(schema, dict):
        return schema
    closed = {name: value if name in ("default", "const", "enum", "examples") else _closed(value) for name, value in schema.items()}
    if schema.get("type") == "object" and "properties" in schema:
        closed.setdefault("additionalProperties", False)
    return closed


def _enum(type_: type[enum.Enum]) -> _Form:
    is_by_value = all(isinstance(one.value, str | int) for one in type_)
    by_plain = {(one.value if is_by_value else one.name): one for one in type_}
    by_member = {member: plain for plain, member in by_plain.items()}
    return _Form({"enum": list(by_plain)}, lambda value: by_member.get(value, value), by_plain.__getitem__)


def _list(item: _Form, make: Callable[[Any], Any]) -> _Form:
    return _Form(
        {"type": "array", "items": item.schema},
        lambda values: converted_items(item.to_plain, values),
        lambda plain: make(item.from_plain(one) for one in _exactly(list)(plain)),
    )


def _map(value: _Form) -> _Form:
    return _Form(
        {"type": "object", "additionalProperties": value.schema},
        lambda values: {name: value.to_plain(one) for name, one in values.items()},
        lambda plain: {name: value.from_plain(one) for name, one in plain.items()},
    )
