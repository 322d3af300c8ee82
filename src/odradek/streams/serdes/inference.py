"""Chooses serdes from types and from the return annotations of functions."""

from __future__ import annotations

import types
import typing
from annotationlib import Format, get_annotations
from collections.abc import Callable, Iterable
from enum import Enum
from functools import lru_cache
from numbers import Number
from typing import Any, Protocol, TypeAlias, TypeVar

from odradek.client.formats.json_format import encode_json
from odradek.client.formats.resolution import KeySerde, ValueSerde
from odradek.client.formats.type_formats import format_of, without_none
from odradek.client.record_types import Value
from odradek.streams.durations import Duration, to_ms
from odradek.streams.errors import TopologyError
from odradek.streams.records import Windowed
from odradek.streams.serdes.adapted import object_serde
from odradek.streams.serdes.json_serde import json
from odradek.streams.serdes.primitives import BOOLEAN, BYTES, DOUBLE, LONG, STRING, UUID
from odradek.streams.serdes.round_trip import or_tagged
from odradek.streams.serdes.serde import FunctionSerde, Serde, SerdeUse
from odradek.streams.serdes.tagged import encode_tagged, is_numpy_scalar
from odradek.streams.serdes.windowed import SessionWindowedSerde, TimeWindowedSerde

T = TypeVar("T")


class ClientSerde(Protocol[Value]):
    """A serde of `odradek.serde`, such as `AvroSerde`."""

    def serialize(self, topic: str, data: Any) -> bytes | None: ...
    def deserialize(self, topic: str, data: bytes | None) -> Value | None: ...


SerdeLike: TypeAlias = type[T] | Serde[T]
# What a source takes as `key=` and `value=`.
SourceKey: TypeAlias = SerdeLike[T] | ClientSerde[T] | KeySerde[T]
SourceValue: TypeAlias = SerdeLike[T] | ClientSerde[T] | ValueSerde[T]

_PRIMITIVES: dict[str, Serde[Any]] = {
    "string": STRING,
    "bytes": BYTES,
    "long": LONG,
    "double": DOUBLE,
    "boolean": BOOLEAN,
    "uuid": UUID,
}


def serde_for(given: SourceValue[T] | SourceKey[T]) -> Serde[T]:
    """Return the serde for a `key=` or `value=` argument."""
    if isinstance(given, Serde):
        return given
    if not isinstance(given, type) and hasattr(given, "deserialize"):
        return object_serde(given)
    serde = inferred_serde(given)
    if serde is None:
        raise TopologyError(
            f"there is no serde for {given!r}: use str, bytes, int, float, dict, a dataclass, a msgspec or pydantic model, "
            "avro(), protobuf(), json_schema(), or Serde.of(encode, decode)"
        )
    return serde


def serde_or(given: SourceValue[Any] | SourceKey[Any] | None, inherited: Serde[Any] | None) -> Serde[Any] | None:
    return inherited if given is None else serde_for(given)


def time_windowed(key: SerdeLike[T], size: Duration) -> Serde[Windowed[T]]:
    """The serde for reading the keys of a tumbling, hopping or sliding window aggregation from a topic."""
    return TimeWindowedSerde(serde_for(key), to_ms(size, "size"))


def session_windowed(key: SerdeLike[T]) -> Serde[Windowed[T]]:
    """The serde for reading the keys of a session window aggregation from a topic."""
    return SessionWindowedSerde(serde_for(key))


def inferred_serde(kind: Any) -> Serde[Any] | None:
    """Return the serde for a type, or None if the type is unknown or has no serde."""
    found = format_of(kind)
    if found is None or Windowed in (found.kind, typing.get_origin(found.kind)):
        return None
    return _PRIMITIVES.get(found.name) or _json_serde(found.kind)


@lru_cache(maxsize=1024)
def _json_serde(kind: Any) -> Serde[Any]:
    return json(kind)


def result_type(function: Callable[..., Any]) -> Any:
    """The annotated return type of a function, or None. A class returns its instances."""
    if isinstance(function, type):
        return function
    try:
        # Only the return annotation is resolved, because the parameters may name types that exist only for the type checker.
        annotation = get_annotations(function, format=Format.FORWARDREF).get("return")
        holder = types.SimpleNamespace(__annotations__={"return": annotation})
        return without_none(typing.get_type_hints(holder, getattr(function, "__globals__", {}))["return"])
    except NameError, TypeError:
        return None


def element_type(kind: Any) -> Any:
    """The element type of an annotation such as `list[str]` or `Iterator[str]`, or None."""
    origin, parts = typing.get_origin(kind), typing.get_args(kind)
    if not (isinstance(origin, type) and issubclass(origin, Iterable) and parts):
        return None
    return None if origin is tuple and parts[-1] is not ... else parts[0]


def pair_serdes(kind: Any) -> tuple[Serde[Any] | None, Serde[Any] | None]:
    """The key and value serdes of the annotation `tuple[K, V]`."""
    parts = typing.get_args(kind)
    if typing.get_origin(kind) is not tuple or len(parts) != 2 or parts[1] is ...:
        return None, None
    return inferred_serde(parts[0]), inferred_serde(parts[1])


class UnknownType(Serde[Any]):
    """The serde where no type is known, as after a lambda. Strings as keys are UTF-8, and plain values are JSON.

    Everything else is written in the tagged format, which keeps its type.
    """

    def encoder(self, use: SerdeUse) -> Callable[[Any], bytes]:
        return _encode_key if use.is_key else json(object).encoder(use)

    def decoder(self, use: SerdeUse) -> Callable[[bytes], Any]:
        return or_tagged(bytes.decode) if use.is_key else json(object).decoder(use)

    def for_sink(self) -> Serde[Any]:
        return _ByRuntimeType()


def _plain_key(key: Any) -> Any:
    """Replace numpy scalars and enum members with the built-in values that they equal, so that both form one group."""
    if type(key) is tuple:
        return tuple(map(_plain_key, key))
    if isinstance(key, Enum):
        return key.value if key == key.value else key
    return key.item() if is_numpy_scalar(key) and key.dtype.kind in "biufcSU" else key


def _encode_key(key: Any) -> bytes:
    if type(key) is str:
        return key.encode()
    key = _plain_key(key)
    return key.encode() if type(key) is str else encode_tagged(key, is_key=True)


def _encode_text_key(key: Any) -> bytes:
    key = key if type(key) is str else _plain_key(key)
    if type(key) is not str:
        name = type(key).__name__
        raise TypeError(f"the key type is unknown, so a {name} would not match the declared keys of a join or store; pass key={name}")
    return key.encode()


class _WideningLong(Serde[Any]):
    """The serde of an aggregate that starts as an int. An int is Java's Long, and any other number is tagged and longer than that."""

    is_immutable = True

    def encoder(self, use: SerdeUse) -> Callable[[Any], bytes]:
        encode_long = LONG.encoder(use)

        def encode(number: Any) -> bytes:
            if (isinstance(number, int) and -(2**63) <= number < 2**63) or not isinstance(number, Number):
                return encode_long(number)
            return encode_tagged(number).ljust(9)

        return encode

    def decoder(self, use: SerdeUse) -> Callable[[bytes], Any]:
        return or_tagged(LONG.decoder(use))

    def for_sink(self) -> Serde[Any]:
        return _ByRuntimeType(bools=LONG)


class _ByRuntimeType(Serde[Any]):
    """Writes each object with the serde of its class. It reads the class that it wrote last, which is what the test driver needs."""

    def __init__(self, bools: Serde[Any] = BOOLEAN) -> None:
        self._bools = bools
        self._last: Serde[Any] = BYTES

    def encoder(self, use: SerdeUse) -> Callable[[Any], bytes]:
        kind: Any = None
        write: Callable[[Any], bytes] = encode_json
        numbers: set[Serde[Any]] = set()

        def encode(value: Any) -> bytes:
            nonlocal kind, write
            if type(value) is not kind:
                if is_numpy_scalar(value):
                    return encode(value.item())
                serde = self._bools if type(value) is bool else inferred_serde(type(value)) or json(object)
                if serde in (LONG, DOUBLE):
                    if numbers - {serde}:
                        raise TypeError(
                            f"{use.topic} would get both ints and floats, which a reader cannot tell apart; "
                            f"pass {'key' if use.is_key else 'value'}=float to to()"
                        )
                    numbers.add(serde)
                self._last = serde
                kind, write = type(value), serde.for_sink().encoder(use)
            return write(value)

        return encode

    def decoder(self, use: SerdeUse) -> Callable[[bytes], Any]:
        return lambda data: self._last.decoder(use)(data)


UNKNOWN: Serde[Any] = UnknownType()
TEXT_KEY: Serde[Any] = FunctionSerde(_encode_text_key, bytes.decode)
WIDENING_LONG: Serde[Any] = _WideningLong()
