"""JSON without a schema registry, for dicts, lists, dataclasses, msgspec structs and pydantic models."""

from __future__ import annotations

import dataclasses
import datetime
import decimal
import enum
import types
import typing
import uuid
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any, TypeVar

import msgspec

from odradek.streams.serdes.model_fields import has_varying_default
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
from odradek.streams.serdes.tagged import is_numpy_scalar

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
    if is_pydantic_model(kind):
        model: Any = kind
        write = partial(model.__pydantic_serializer__.to_json, by_alias=True, round_trip=True)
        return JsonSerde(write, write, model.model_validate_json, is_immutable(kind), declared_type=kind)
    decode: Callable[[bytes], T] = msgspec.json.Decoder(Any if kind is object else kind, dec_hook=_decode_custom).decode
    return JsonSerde(encode_json, _encode_sorted, decode, is_immutable(kind), _kind=kind, declared_type=kind)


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
        encode = self._encode_key if use.is_key else self._encode_value
        if not self._is_read_back:
            return encode if use.context is None else output_encoder(encode, use.topic, use.context.warnings)
        if use.is_key:
            return checked_encoder(encode, self._decode)
        if self._kind in _UNTYPED:
            return untyped_encoder(encode, self._decode, self._kind, use.topic)
        return flat_struct_encoder(encode, exact_encoder(encode, self._decode, use.topic), self._kind)

    def decoder(self, use: SerdeUse) -> Callable[[bytes], T]:
        return self._decode if isinstance(use, InputUse) or use.is_key else or_tagged(self._decode)

    def for_sink(self) -> Serde[T]:
        return dataclasses.replace(self, _is_read_back=False)


def is_json_type(kind: Any) -> bool:
    """Whether JSON can represent the type, so that a serde for it reads back what it wrote."""
    try:
        return is_pydantic_model(kind) or not isinstance(msgspec.inspect.type_info(kind), msgspec.inspect.CustomType)
    except (TypeError, NameError):
        return False


def _encode_custom(value: Any) -> Any:
    if is_numpy_scalar(value):
        return value.item()
    if isinstance(value, deque):
        return list(value)
    if is_pydantic_model(type(value)):
        return value.model_dump(mode="json", by_alias=True, round_trip=True)
    raise TypeError(f"{type(value).__name__} cannot be written as JSON; use a dataclass, or pass a Serde as key= or value=")


def _decode_custom(kind: Any, value: Any) -> Any:
    if is_pydantic_model(kind):
        return kind.model_validate_json(encode_json(value))
    raise TypeError(f"{kind} cannot be read from JSON; use a dataclass, or pass a Serde as key= or value=")


encode_json: Callable[[Any], bytes] = msgspec.json.Encoder(enc_hook=_encode_custom).encode
# Keys are compared as bytes, so equal dicts and sets need equal bytes. The fields of a class keep their declared order.
_encode_sorted: Callable[[Any], bytes] = msgspec.json.Encoder(enc_hook=_encode_custom, order="deterministic").encode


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
