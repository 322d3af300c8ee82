"""Finds the decimal fields of a class. JSON has them as strings, so a header names them for SQL and exports."""

from __future__ import annotations

import dataclasses
import json
import typing
from collections.abc import Iterable, Iterator, Mapping
from decimal import Decimal
from typing import Annotated, Any, Final

import msgspec

from odradek.client.formats.json_format import is_pydantic_model
from odradek.client.formats.type_formats import without_none
from odradek.records.record import Header
from odradek.values.decimal_header import ANY_SCALE, DECIMALS_HEADER, PRECISION

# Classes that refer to each other can have very many paths. The fields after this many are not named.
_FIELDS_MAX: Final = 2_000


def decimals_header(kind: Any) -> Header | None:
    scales = _scales(kind, (), (), iter(range(_FIELDS_MAX)))
    return Header(DECIMALS_HEADER, json.dumps(scales, separators=(",", ":")).encode()) if isinstance(scales, dict) else None


def _scales(annotation: Any, metadata: tuple[Any, ...], enclosing: tuple[Any, ...], budget: Iterator[int]) -> object:
    annotation = without_none(annotation)
    origin, arguments = typing.get_origin(annotation), typing.get_args(annotation)
    if origin is Annotated:
        return _scales(arguments[0], (*metadata, *arguments[1:]), enclosing, budget)
    if annotation is Decimal:
        return _declared_scale(metadata)
    if isinstance(origin, type) and issubclass(origin, Iterable) and not issubclass(origin, Mapping):
        has_one_item_type = arguments[1:] in ((), (...,))
        return _scales(arguments[0], (), enclosing, budget) if arguments and has_one_item_type else None
    if annotation in enclosing:
        return None
    fields = zip(_fields(annotation).items(), budget, strict=False)
    scales = {name: _scales(hint, (), (*enclosing, annotation), budget) for (name, hint), _ in fields}
    return {name: scale for name, scale in scales.items() if scale is not None} or None


def _declared_scale(metadata: Iterable[Any]) -> object:
    """Read the `scale` of `odradek.serde.Digits`, or pydantic's `decimal_places`, which a `Field` holds in its own metadata."""
    for outer in metadata:
        for item in (outer, *getattr(outer, "metadata", ())):
            scale = getattr(item, "decimal_places", getattr(item, "scale", None))
            if isinstance(scale, int) and 0 <= scale <= PRECISION:
                return scale
    return ANY_SCALE


def _fields(kind: Any) -> dict[str, Any]:
    """The annotations by the fields' names in JSON."""
    if is_pydantic_model(kind):
        return {field.serialization_alias or name: field.rebuild_annotation() for name, field in kind.model_fields.items()}
    if not isinstance(kind, type):
        return {}
    if issubclass(kind, msgspec.Struct):
        return {} if kind.__struct_config__.array_like else {field.encode_name: field.type for field in msgspec.structs.fields(kind)}
    if dataclasses.is_dataclass(kind) or typing.is_typeddict(kind):
        try:
            return typing.get_type_hints(kind, include_extras=True)
        except NameError:
            return {}
    return {}
