"""JSON without a schema registry, for dicts, lists, dataclasses, msgspec structs and pydantic models."""

from __future__ import annotations

import dataclasses
import datetime
import decimal
import enum
import types
import typing
import uuid
from collections.abc import Callable
from typing import Any, TypeVar

import msgspec

from odradek.client.formats.json_format import json_functions
from odradek.client.formats.model_durations import with_durations_in_days
from odradek.streams.serdes.model_fields import has_varying_default
from odradek.streams.serdes.output_decimals import with_decimals_header
from odradek.streams.serdes.record_classes import is_pydantic_model
from odradek.streams.serdes.round_trip import (
    checked_encoder,
    exact_encoder,
    flat_struct_encoder,
    or_tagged,
    output_encoder,
    untyped_encoder,
)
from odradek.streams.serdes.serde import InputUse, Serde, SerdeUse

T = TypeVar("T")

_SCALARS = (
    str,
    int,
    float,
    bool,
    bytes,
    type(None),
    decimal.Decimal,
    uuid.UUID,
    datetime.date,
    datetime.time,
    datetime.timedelta,
    enum.Enum,
)


# These types do not declare what they contain.
_UNTYPED = (object, dict, list, tuple, set, frozenset)


def json(kind: type[T]) -> Serde[T]:
    """Return a serde that writes `kind` as JSON and validates what it reads. `json(int)` writes `42`, whereas `int` is Java's Long."""
    encode_key, encode_value, decode = json_functions(kind)
    checked_kind = None if is_pydantic_model(kind) else kind
    return JsonSerde(encode_value, encode_key, decode, is_immutable(kind), _kind=checked_kind, declared_type=kind)


@dataclasses.dataclass(eq=False)
class JsonSerde(Serde[T]):
    """Except in an output topic, a value that JSON would change is written in the tagged format. Keys are always JSON."""

    _encode_value: Callable[[T], bytes]
    _encode_key: Callable[[T], bytes]
    _decode: Callable[[bytes], T]
    is_immutable: bool = False
    _is_read_back: bool = True
    _kind: Any = None
    declared_type: Any = None

    def reads_input_from_store(self) -> bool:
        return not has_varying_default(self.declared_type)

    def encoder(self, use: SerdeUse) -> Callable[[T], bytes]:
        if not self._is_read_back:
            return self._output_encoder(use)
        encode = self._encode_key if use.is_key else self._encode_value
        if use.is_key:
            return checked_encoder(encode, self._decode)
        if self._kind in _UNTYPED:
            return untyped_encoder(encode, self._decode, self._kind)
        return flat_struct_encoder(encode, exact_encoder(encode, self._decode), self._kind)

    def _output_encoder(self, use: SerdeUse) -> Callable[[T], bytes]:
        encode = self._encode_key if use.is_key else with_durations_in_days(self._encode_value)
        if use.context is None:
            return encode
        encode = output_encoder(encode, self._decode)
        if use.is_key:
            return encode
        kind = self.declared_type
        return with_decimals_header(encode, kind, use.context, declares_fields=(typing.get_origin(kind) or kind) not in _UNTYPED)

    def decoder(self, use: SerdeUse) -> Callable[[bytes], T]:
        return self._decode if isinstance(use, InputUse) or use.is_key else or_tagged(self._decode)

    def for_sink(self) -> Serde[T]:
        return dataclasses.replace(self, _is_read_back=False)


def is_immutable(kind: Any, enclosing: tuple[Any, ...] = ()) -> bool:
    """Whether neither an instance nor anything that it contains can be modified."""
    origin = typing.get_origin(kind)
    if origin is typing.Literal or kind in enclosing:
        return True
    if origin in (tuple, frozenset, typing.Union, types.UnionType):
        return all(part is ... or is_immutable(part, enclosing) for part in typing.get_args(kind))
    if origin is not None or not isinstance(kind, type):
        return False
    if issubclass(kind, _SCALARS):
        return True
    fields = _frozen_field_types(kind)
    return fields is not None and all(is_immutable(field, (*enclosing, kind)) for field in fields)


def _frozen_field_types(kind: Any) -> list[Any] | None:
    if is_pydantic_model(kind):
        is_closed = kind.model_config.get("frozen") and kind.model_config.get("extra") != "allow"
        return [field.annotation for field in kind.model_fields.values()] if is_closed else None
    if issubclass(kind, msgspec.Struct):
        is_frozen = kind.__struct_config__.frozen
    elif dataclasses.is_dataclass(kind):
        is_frozen = getattr(kind, "__dataclass_params__").frozen  # noqa: B009
    else:
        is_frozen = issubclass(kind, tuple) and hasattr(kind, "_fields") and bool(kind.__annotations__)
    return list(typing.get_type_hints(kind).values()) if is_frozen else None
