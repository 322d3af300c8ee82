"""Lists the fields of the classes that a serde stores, so that a deployment can be compared with the previous one."""

from __future__ import annotations

import dataclasses
import typing
from collections.abc import Iterator
from itertools import islice
from typing import Any, Final, NamedTuple

import msgspec

from odradek.streams.serdes.record_classes import is_pydantic_model

# Classes that refer to each other can have very many paths.
_PATHS_MAX: Final = 2_000
_CONSTANT_FACTORIES: Final = (None, dataclasses.MISSING, msgspec.NODEFAULT, dict, list, set, frozenset, tuple, str, bytes, int, float)


class _Field(NamedTuple):
    stored_name: str
    annotation: Any
    default_factory: Any = None


def field_paths(model: Any) -> list[str]:
    """The stored names of all fields, such as `address.city`. A type without declared fields has none."""
    return sorted({path for path, _ in islice(_walk(model, "", ()), _PATHS_MAX)})


def has_varying_default(model: Any) -> bool:
    """Whether the same bytes may be read as different values, as with `default_factory=uuid4`."""
    factories = (field.default_factory for _, field in islice(_walk(model, "", ()), _PATHS_MAX))
    return any(factory not in _CONSTANT_FACTORIES and not _fields(factory) for factory in factories)


def _walk(annotation: Any, prefix: str, enclosing: tuple[Any, ...]) -> Iterator[tuple[str, _Field]]:
    for argument in typing.get_args(annotation):
        yield from _walk(argument, prefix, enclosing)
    kind = typing.get_origin(annotation) or annotation
    if kind in enclosing:
        return
    for field in _fields(kind):
        path = prefix + field.stored_name
        yield path, field
        yield from _walk(field.annotation, f"{path}.", (*enclosing, kind))


def _fields(kind: Any) -> list[_Field]:
    if is_pydantic_model(kind):
        stored = {name: field for name, field in kind.model_fields.items() if not field.exclude}
        return [_Field(field.serialization_alias or name, field.annotation, field.default_factory) for name, field in stored.items()]
    if not isinstance(kind, type):
        return []
    if issubclass(kind, msgspec.Struct):
        fields = [_Field(field.encode_name, field.type, field.default_factory) for field in msgspec.structs.fields(kind)]
        return _by_position(fields) if kind.__struct_config__.array_like else fields
    if dataclasses.is_dataclass(kind):
        annotations = _annotations(kind)
        return [_Field(field.name, annotations.get(field.name), field.default_factory) for field in dataclasses.fields(kind)]
    if issubclass(kind, tuple) or typing.is_typeddict(kind):
        fields = [_Field(name, annotation) for name, annotation in _annotations(kind).items()]
        return _by_position(fields) if issubclass(kind, tuple) else fields
    return []


def _by_position(fields: list[_Field]) -> list[_Field]:
    return [field._replace(stored_name=f"{field.stored_name}[{index}]") for index, field in enumerate(fields)]


def _annotations(kind: type) -> dict[str, Any]:
    try:
        return typing.get_type_hints(kind)
    except NameError:
        return dict(getattr(kind, "__annotations__", {}))
