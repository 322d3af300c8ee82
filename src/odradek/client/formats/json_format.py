"""JSON without a schema registry, for dicts, lists, dataclasses, msgspec structs and pydantic models."""

from __future__ import annotations

import dataclasses
import sys
from collections import deque
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, NamedTuple

import msgspec


class JsonFunctions(NamedTuple):
    encode_key: Callable[[Any], bytes]
    encode_value: Callable[[Any], bytes]
    decode: Callable[[bytes], Any]


def json_functions(kind: Any) -> JsonFunctions:
    """The decoder validates what it reads. `object` stands for any JSON value."""
    if is_pydantic_model(kind):
        write = partial(kind.__pydantic_serializer__.to_json, by_alias=True, round_trip=True)
        return JsonFunctions(write, write, kind.model_validate_json)
    decoder = msgspec.json.Decoder(Any if kind is object else kind, dec_hook=_decode_custom)
    return JsonFunctions(_encode_sorted, encode_json, decoder.decode)


def is_json_type(kind: Any) -> bool:
    """Whether JSON can represent the type, so that its decoder reads back what its encoder wrote."""
    try:
        return is_pydantic_model(kind) or not isinstance(msgspec.inspect.type_info(kind), msgspec.inspect.CustomType)
    except TypeError, NameError:
        return False


def is_pydantic_model(kind: Any) -> bool:
    pydantic = sys.modules.get("pydantic")
    return pydantic is not None and isinstance(kind, type) and issubclass(kind, pydantic.BaseModel)


def is_numpy_scalar(value: Any) -> bool:
    return "numpy" in sys.modules and isinstance(value, sys.modules["numpy"].generic)


def parts_of(value: Any) -> Iterable[Any]:
    """The items or fields that are written for a container or an instance of a class."""
    kind = type(value)
    if isinstance(value, dict):
        return value.values()
    if isinstance(value, list | tuple | set | frozenset | deque):
        return value
    if isinstance(value, msgspec.Struct):
        return msgspec.structs.astuple(value)
    if dataclasses.is_dataclass(kind):
        return [getattr(value, field.name, None) for field in dataclasses.fields(kind)]
    if is_pydantic_model(kind):
        return [getattr(value, name, None) for name, field in kind.model_fields.items() if not field.exclude]
    return ()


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
