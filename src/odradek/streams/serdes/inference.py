"""Chooses serdes from types and from the return annotations of functions."""

from __future__ import annotations

import types
import typing
import uuid
from collections.abc import Callable, Iterable
from functools import lru_cache
from typing import Any, Protocol, TypeAlias, TypeVar

from odradek.streams.durations import Duration, to_ms
from odradek.streams.errors import TopologyError
from odradek.streams.records import Windowed
from odradek.streams.serdes.json_serde import encode_json, is_json_type, json
from odradek.streams.serdes.primitives import BOOLEAN, BYTES, DOUBLE, LONG, STRING, UUID
from odradek.streams.serdes.registry import RegistrySerde
from odradek.streams.serdes.serde import Serde, SerdeUse
from odradek.streams.serdes.windowed import SessionWindowedSerde, TimeWindowedSerde

T = TypeVar("T")


class ClientSerde(Protocol):
    """A serde of `odradek.serde`, such as `AvroSerde`."""

    def serialize(self, topic: str, data: Any) -> bytes | None: ...
    def deserialize(self, topic: str, data: bytes | None) -> Any: ...


SerdeLike: TypeAlias = type[T] | Serde[T]

_PRIMITIVES: dict[Any, Serde[Any]] = {
    str: STRING,
    bytes: BYTES,
    int: LONG,
    float: DOUBLE,
    bool: BOOLEAN,
    uuid.UUID: UUID,
}


def serde_for(given: SerdeLike[T] | ClientSerde) -> Serde[T]:
    """Return the serde for a `key=` or `value=` argument."""
    if isinstance(given, Serde):
        return given
    if not isinstance(given, type) and hasattr(given, "serialize") and hasattr(given, "deserialize"):
        return RegistrySerde(given)
    serde = inferred_serde(given)
    if serde is None:
        raise TopologyError(
            f"there is no serde for {given!r}: use str, bytes, int, float, dict, a dataclass, a msgspec or pydantic model, "
            "avro(), protobuf(), json_schema(), or Serde.of(encode, decode)"
        )
    return serde


def serde_or(given: SerdeLike[T] | ClientSerde | None, inherited: Serde[Any] | None) -> Serde[Any] | None:
    return inherited if given is None else serde_for(given)


def time_windowed(key: SerdeLike[T], size: Duration) -> Serde[Windowed[T]]:
    """The serde for reading the keys of a tumbling, hopping or sliding window aggregation from a topic."""
    return TimeWindowedSerde(serde_for(key), to_ms(size, "size"))


def session_windowed(key: SerdeLike[T]) -> Serde[Windowed[T]]:
    """The serde for reading the keys of a session window aggregation from a topic."""
    return SessionWindowedSerde(serde_for(key))


def inferred_serde(kind: Any) -> Serde[Any] | None:
    """Return the serde for a type, or None if the type is unknown or has no serde."""
    kind = _without_none(kind)
    while isinstance(kind, typing.NewType):
        kind = kind.__supertype__
    if kind in (None, Any, object, type(None)) or isinstance(kind, (TypeVar, str)) or Windowed in (kind, typing.get_origin(kind)):
        return None
    return _PRIMITIVES.get(kind) or _json_serde(kind)


@lru_cache(maxsize=1024)
def _json_serde(kind: Any) -> Serde[Any] | None:
    return json(kind) if is_json_type(kind) else None


def _without_none(kind: Any) -> Any:
    if typing.get_origin(kind) in (typing.Union, types.UnionType):
        others = [part for part in typing.get_args(kind) if part is not type(None)]
        if len(others) == 1:
            return others[0]
    return kind


def result_type(function: Callable[..., Any]) -> Any:
    """The annotated return type of a function, or None. A class returns its instances."""
    if isinstance(function, type):
        return function
    annotation = getattr(function, "__annotations__", {}).get("return")
    # Only the return annotation is resolved, because the parameters may name types that exist only for the type checker.
    holder = types.SimpleNamespace(__annotations__={"return": annotation})
    try:
        return _without_none(typing.get_type_hints(holder, getattr(function, "__globals__", {}))["return"])
    except (NameError, TypeError):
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
    """The serde where no type is known, as after a lambda. In stores and internal topics, keys are strings and values are plain JSON.

    It rejects other objects, because they would be read back as a different type.
    """

    def encoder(self, use: SerdeUse) -> Callable[[Any], bytes]:
        argument = "key" if use.is_key else "value"
        allowed = {str} if use.is_key else {dict, list, str, int, float, bool}
        write: Callable[[Any], bytes] = str.encode if use.is_key else json(object).encoder(use)

        def encode(value: Any) -> bytes:
            if type(value) not in allowed:
                name = type(value).__name__
                raise TypeError(
                    f"the {argument} type for {use.topic} is unknown, so a {name} could not be read back; "
                    f"pass {argument}={name} to the operator, or annotate the return type of the function that produces it"
                )
            return write(value)

        return encode

    def decoder(self, use: SerdeUse) -> Callable[[bytes], Any]:
        return bytes.decode if use.is_key else json(object).decoder(use)

    def for_sink(self) -> Serde[Any]:
        return _ByRuntimeType()


class _ByRuntimeType(Serde[Any]):
    """Writes each object with the serde of its class. It reads the class that it wrote last, which is what the test driver needs."""

    def __init__(self) -> None:
        self._last: Serde[Any] = BYTES

    def encoder(self, use: SerdeUse) -> Callable[[Any], bytes]:
        kind: Any = None
        write: Callable[[Any], bytes] = encode_json
        numbers: set[Serde[Any]] = set()

        def encode(value: Any) -> bytes:
            nonlocal kind, write
            if type(value) is not kind:
                serde = inferred_serde(type(value)) or json(object)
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
