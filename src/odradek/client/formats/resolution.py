"""Turns the arguments `key=` and `value=` into the serializers and deserializers that the clients call.

An argument is a type, a serde of `odradek.serde`, or a serde of Streams. Streams takes the same `format_of` for a type.
"""

from __future__ import annotations

import typing
from collections.abc import Callable
from functools import lru_cache
from types import UnionType
from typing import Any, Final, Literal, NewType, Protocol, TypeAlias, final, runtime_checkable

from odradek.base.errors import Misuse
from odradek.client.formats.type_formats import TypeFormat, format_of
from odradek.client.record_types import Key, Value
from odradek.client.serialization import Deserializer, RecordDeserializer, RecordSerializer, Serializer
from odradek.client.serializer_forms import called_with
from odradek.records.record import Header

Part: TypeAlias = Literal["key", "value"]

_CHOICES: Final = "str, bytes, int, float, bool, UUID, dict, a dataclass, a msgspec or pydantic model, or a serde"


@runtime_checkable
class StreamsSerde(Protocol[Value]):
    """A `Serde` of `odradek.streams`."""

    def decoder(self, use: Any) -> Callable[[bytes], Value]: ...

    def for_clients(self, *, is_key: bool) -> tuple[Any, Any]: ...


class KeySerde(Protocol[Key]):
    """A serde of `odradek.serde`, with the type of the keys that it reads."""

    def deserialize(self, topic: str, data: bytes | None, *, is_key: Literal[True]) -> Key | None: ...


class ValueSerde(Protocol[Value]):
    """A serde of `odradek.serde`, with the type of the values that it reads."""

    def deserialize(self, topic: str, data: bytes | None, *, is_key: Literal[False]) -> Value | None: ...


KeyType: TypeAlias = type[Key] | StreamsSerde[Key] | KeySerde[Key]
ValueType: TypeAlias = type[Value] | StreamsSerde[Value] | ValueSerde[Value]
AnySerializer: TypeAlias = Serializer | RecordSerializer
AnyDeserializer: TypeAlias = Deserializer[Any] | RecordDeserializer[Any]


def serializer_for(part: Part, given: Any, serializer: AnySerializer | None = None, *, prefix: str = "") -> AnySerializer | None:
    """Return the serializer for `key=` or `value=`, or else the program's own. `prefix` precedes the argument's name in errors.

    Raises:
        Misuse: both are given, or `given` is not a type or a serde that can write.
    """
    if given is None:
        return serializer
    argument = prefix + part
    if serializer is not None:
        raise Misuse(f"{argument}= and {part}_serializer= both set how {part}s are written: pass only one of them")
    resolved = _resolve(given, argument, f"{part}_serializer")
    if isinstance(resolved, TypeFormat):
        return _type_serializer(resolved, part, argument)
    if not can_write(resolved):
        raise Misuse(f"{argument}= cannot write {part}s, because {type(resolved).__name__} only reads them")
    found: AnySerializer = resolved.for_clients(is_key=part == "key")[0] if isinstance(resolved, StreamsSerde) else resolved
    return found


def deserializer_for(part: Part, given: Any, deserializer: AnyDeserializer | None = None) -> AnyDeserializer | None:
    """Return the deserializer for `key=` or `value=`, or else the program's own.

    Raises:
        Misuse: both are given, or `given` is not a type or a serde.
    """
    if given is None:
        return deserializer
    if deserializer is not None:
        raise Misuse(f"{part}= and {part}_deserializer= both set how {part}s are read: pass only one of them")
    resolved = _resolve(given, part, f"{part}_deserializer")
    if isinstance(resolved, TypeFormat):
        return None if resolved.kind is bytes else called_with(resolved.decode, "data")
    found: AnyDeserializer = resolved.for_clients(is_key=part == "key")[1] if isinstance(resolved, StreamsSerde) else resolved
    return found


def can_write(given: Any) -> bool:
    """Whether an argument can also serialize, unlike `ChangeSerde`."""
    return _is_annotation(given) or isinstance(given, StreamsSerde) or hasattr(given, "serialize")


def _is_annotation(given: Any) -> bool:
    return isinstance(given, type | UnionType | NewType) or typing.get_origin(given) is not None


def _resolve(given: Any, argument: str, function_argument: str) -> Any:
    """Return a `TypeFormat` for a type, and a serde as it is."""
    if _is_annotation(given):
        if (found := format_of(given)) is not None:
            return found
        if hasattr(given, "deserialize"):
            raise Misuse(f"{argument}= got the class {given.__name__}: pass an instance of a serde")
        raise Misuse(f"{argument}= has no format for {given!r}: use {_CHOICES}")
    if isinstance(given, StreamsSerde) or hasattr(given, "deserialize"):
        return given
    if callable(given):
        raise Misuse(f"{argument}= takes a type or a serde: pass a function as {function_argument}=")
    raise Misuse(f"{argument}= takes a type or a serde, not an instance of {type(given).__name__}: use {_CHOICES}")


def _type_serializer(type_format: TypeFormat, part: Part, argument: str) -> AnySerializer:
    encode, header = _encoding(type_format, part, argument)
    return called_with(encode, "data") if header is None else _WithHeader(encode, header)


def _encoding(type_format: TypeFormat, part: Part, argument: str) -> tuple[Callable[[Any], bytes], Header | None]:
    """Return an encoder that raises Misuse, and the header that goes with its results."""
    encode, header = type_format.encode_value, None
    if type_format.name == "json":
        # These need msgspec, which a client without JSON does not import.
        from odradek.client.formats.decimal_fields import decimals_header
        from odradek.client.formats.json_checks import checked_encoder

        encode = checked_encoder(type_format, is_key=part == "key")
        header = decimals_header(type_format.kind) if part == "value" else None
    kind = type_format.kind
    type_name = kind.__name__ if isinstance(kind, type) else repr(kind)

    def encode_or_reject(data: Any) -> bytes:
        try:
            return encode(data)
        except (TypeError, ValueError, AttributeError, OverflowError) as error:
            is_other_primitive = type_format.name != "json" and not isinstance(data, kind)
            reason = "" if is_other_primitive else f": {error}"
            raise Misuse(f"{argument}={type_name} cannot write this {type(data).__name__}{reason}") from error

    return encode_or_reject, header


@final
class _WithHeader:
    def __init__(self, encode: Callable[[Any], bytes], header: Header) -> None:
        self._encode = encode
        self._header = header

    def serialize(self, topic: str, data: Any, *, is_key: bool, headers: list[Header]) -> bytes | None:
        if data is None:
            return None
        _set_header(headers, self._header)
        return self._encode(data)


@final
class ByClass:
    """Writes each object as if its class had been declared. It serves the callers that send to any topic."""

    def serialize(self, topic: str, data: Any, *, is_key: bool, headers: list[Header]) -> Any:
        if data is None or isinstance(data, str | bytes | bytearray | memoryview):
            return data
        encode, header = _class_encoding(data.__class__, "key" if is_key else "value")
        if header is not None:
            _set_header(headers, header)
        return encode(data)


@lru_cache(maxsize=1024)
def _class_encoding(kind: Any, part: Part) -> tuple[Callable[[Any], bytes], Header | None]:
    found = format_of(kind)
    if found is None:
        raise Misuse(f"a {part} of the class {kind.__name__} cannot be written: use {_CHOICES}")
    return _encoding(found, part, part)


def _set_header(headers: list[Header], header: Header) -> None:
    """A program may pass on the headers of its input, which describe another class."""
    others = [other for other in headers if other.key != header.key]
    headers[:] = [*others, header]
