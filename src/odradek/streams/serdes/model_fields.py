"""Lists the fields of the classes that a serde stores, so that a deployment can be compared with the previous one."""

from __future__ import annotations

import dataclasses
import typing
from annotationlib import Format, get_annotations
from collections.abc import Iterator
from itertools import islice
from typing import Any, Final, NamedTuple

import msgspec

from odradek.streams.serdes.record_classes import is_pydantic_model

# Classes that refer to each other can have very many paths.
_PATHS_MAX: Final = 2_000
_CONSTANT_FACTORIES: Final = (None, dataclasses.MISSING, msgspec.NODEFAULT, dict, list, set, frozenset, tuple, str, bytes, int, float)


class Field(NamedTuple):
    stored_name: str
    annotation: Any
    default_factory: Any = None
    is_required: bool = False


def stored_fields(model: Any) -> list[tuple[str, Field]]:
    """All fields with their paths, in the order of their declaration."""
    return list(islice(_walk(model, "", ()), _PATHS_MAX))


def field_paths(model: Any) -> list[str]:
    """The stored names of all fields, such as `address.city`. A type without declared fields has none."""
    return sorted({path for path, _ in stored_fields(model)})


def has_varying_default(model: Any) -> bool:
    """Whether the same bytes may be read as different values, as with `default_factory=uuid4`."""
    factories = (field.default_factory for _, field in stored_fields(model))
    return any(factory not in _CONSTANT_FACTORIES and not _fields(factory) for factory in factories)


def _walk(annotation: Any, prefix: str, enclosing: tuple[Any, ...]) -> Iterator[tuple[str, Field]]:
    for argument in typing.get_args(annotation):
        yield from _walk(argument, prefix, enclosing)
    kind = typing.get_origin(annotation) or annotation
    if kind in enclosing:
        return
    for field in _fields(kind):
        path = prefix + field.stored_name
        yield path, field
        yield from _walk(field.annotation, f"{path}.", (*enclosing, kind))


def _fields(kind: Any) -> list[Field]:
    if is_pydantic_model(kind):
        stored = {name: field for name, field in kind.model_fields.items() if not field.exclude}
        return [
            Field(field.serialization_alias or name, field.annotation, field.default_factory, field.is_required())
            for name, field in stored.items()
        ]
    if hasattr(descriptor := getattr(kind, "DESCRIPTOR", kind), "fields_by_number"):
        # Protobuf stores a field under its number. The annotation of a nested message is its descriptor.
        return [Field(f"{field.name}#{field.number}:{field.type}", field.message_type) for field in descriptor.fields]
    if not isinstance(kind, type):
        return []
    if issubclass(kind, msgspec.Struct):
        fields = [Field(field.encode_name, field.type, field.default_factory, field.required) for field in msgspec.structs.fields(kind)]
        return _by_position(fields) if kind.__struct_config__.array_like else fields
    if dataclasses.is_dataclass(kind):
        annotations = _annotations(kind)
        return [
            Field(field.name, annotations.get(field.name), field.default_factory, field.default is field.default_factory)
            for field in dataclasses.fields(kind)
        ]
    if issubclass(kind, tuple) or typing.is_typeddict(kind):
        optional = getattr(kind, "_field_defaults" if issubclass(kind, tuple) else "__optional_keys__", ())
        fields = [Field(name, annotation, None, name not in optional) for name, annotation in _annotations(kind).items()]
        return _by_position(fields) if issubclass(kind, tuple) else fields
    return []


def _by_position(fields: list[Field]) -> list[Field]:
    return [field._replace(stored_name=f"{field.stored_name}[{index}]") for index, field in enumerate(fields)]


def _annotations(kind: type) -> dict[str, Any]:
    try:
        return typing.get_type_hints(kind)
    except NameError:
        return get_annotations(kind, format=Format.FORWARDREF)
