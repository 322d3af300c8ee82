"""Builds dicts, dataclasses and pydantic models from the rows of a table or a view. Fields find their columns by name."""

from __future__ import annotations

import dataclasses
import types
from collections.abc import Callable, Sequence
from decimal import Decimal
from typing import Annotated, Any, Final, NamedTuple, TypeVar, Union, get_args, get_origin, get_type_hints

import msgspec

from odradek.base.errors import Misuse
from odradek.serde.class_types import is_model, is_record_class, made
from odradek.serde.errors import SerdeError
from odradek.values.conversion import Convert

Row = TypeVar("Row")


class _Field(NamedTuple):
    name: str
    # The names that its column may have, in the order of preference.
    column_names: tuple[str, ...]
    is_required: bool


def check_model(model: object) -> None:
    """Raise Misuse unless rows can be built as instances of `model`."""
    if model is not dict and not is_record_class(model) and not _is_struct(model):
        raise Misuse(f"the class of the rows must be dict, a dataclass or a pydantic model, not {model!r}")


def _is_struct(model: object) -> bool:
    return isinstance(model, type) and issubclass(model, msgspec.Struct) and not model.__struct_config__.array_like


def column_positions(model: type, column_names: Sequence[str]) -> dict[str, int]:
    """Return the position of each field's column. A field with a default may lack one. Raises Misuse."""
    check_model(model)
    positions = {}
    for field in _fields(model, column_names):
        position = _position(field, column_names)
        if position is not None:
            positions[field.name] = position
        elif field.is_required:
            raise Misuse(
                f"the field {model.__name__}.{field.name} has no column; the columns are {', '.join(column_names)}. "
                "Rename the field, or give it a default if only some rows have the column"
            )
    return positions


def row_builder(model: type[Row], column_names: Sequence[str]) -> Callable[[Sequence[Any]], Row]:
    """Return a function from a row's values to an instance. It raises SerdeError if a value does not fit the type of its field.

    Raises:
        Misuse: a required field has no column, or a name matches several columns.
    """
    positions = list(column_positions(model, column_names).items())
    create = _creator(model)

    def build(values: Sequence[Any]) -> Row:
        try:
            row: Row = create({name: values[position] for name, position in positions})
        except (TypeError, ValueError, msgspec.ValidationError) as error:
            raise SerdeError(f"a row does not fit {model.__name__}: {error}") from error
        return row

    return build


def _fields(model: Any, column_names: Sequence[str]) -> list[_Field]:
    if model is dict:
        return [_Field(name, (name,), is_required=True) for name in column_names]
    if is_model(model):
        return [_model_field(name, field) for name, field in model.model_fields.items()]
    if _is_struct(model):
        return [_Field(field.encode_name, (field.encode_name, field.name), field.required) for field in msgspec.structs.fields(model)]
    return [
        _Field(field.name, (field.name,), is_required=field.default is field.default_factory is dataclasses.MISSING)
        for field in dataclasses.fields(model)
        if field.init
    ]


def _model_field(name: str, field: Any) -> _Field:
    alias = field.validation_alias
    column_names = (alias, name) if isinstance(alias, str) else (name,)
    return _Field(name, column_names, field.is_required())


def _position(field: _Field, column_names: Sequence[str]) -> int | None:
    """An exact match takes precedence over one in another case."""
    for normalize in (str, str.casefold):
        for wanted in field.column_names:
            matches = [position for position, name in enumerate(column_names) if normalize(name) == normalize(wanted)]
            if len(matches) > 1:
                raise Misuse(f"several columns are named {wanted}; give them different names")
            if matches:
                return matches[0]
    return None


def _creator(model: type) -> Convert:
    """From the values by field name to an instance."""
    if model is dict:
        return lambda values: values
    if is_model(model):
        return lambda values: made(model, values)
    try:
        hints = get_type_hints(model)
    except NameError as error:
        raise Misuse(f"{model.__name__}: the type {error.name} cannot be resolved; define it in the same module as the class") from error
    if _is_struct(model):
        hints = {field.encode_name: field.type for field in msgspec.structs.fields(model)}
    adapters = [(name, adapter) for name, hint in hints.items() if (adapter := _ADAPTERS.get(_only_type(hint)))]

    def create(values: dict[str, Any]) -> Any:
        for name, adapter in adapters:
            if name in values:
                values[name] = adapter(values[name])
        # Without `builtin_types`, msgspec would decode text as base64 for a field of bytes.
        return msgspec.convert(values, model, builtin_types=(bytes, bytearray))

    return create


def _only_type(hint: Any) -> type | None:
    """The class of a field's values other than None, if there is just one."""
    if get_origin(hint) is Annotated:
        return _only_type(get_args(hint)[0])
    if get_origin(hint) in (Union, types.UnionType):
        branches = [branch for branch in get_args(hint) if branch is not type(None)]
        return _only_type(branches[0]) if len(branches) == 1 else None
    return hint if isinstance(hint, type) else None


def _as_int(value: Any) -> Any:
    """The sum of a bigint is a numeric."""
    is_whole = isinstance(value, Decimal) and value.is_finite() and value == value.to_integral_value()
    return int(value) if is_whole else value


def _as_float(value: Any) -> Any:
    return float(value) if isinstance(value, Decimal) else value


def _as_bool(value: Any) -> Any:
    """MySQL's BOOLEAN is an integer."""
    return bool(value) if type(value) is int and value in (0, 1) else value


_ADAPTERS: Final[dict[type | None, Convert]] = {int: _as_int, float: _as_float, bool: _as_bool}
