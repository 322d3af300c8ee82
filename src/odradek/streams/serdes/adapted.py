"""Serdes made from the application's functions, or from the serializers of kafka-python and confluent-kafka."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

from odradek.base.dependency_errors import DependencyUnavailable
from odradek.base.errors import Misuse
from odradek.client.producer.core.record_parts import as_bytes
from odradek.client.serialization import deserializing, serializing
from odradek.client.serializer_forms import Form, Method, Recognized, recognize
from odradek.streams.errors import FatalError, TopologyError
from odradek.streams.serdes.registry import RegistrySerde
from odradek.streams.serdes.serde import Serde, SerdeUse

T = TypeVar("T")


def object_serde(given: Any) -> Serde[Any]:
    """The serde for an object with the methods `serialize` and `deserialize`, or for one like `ChangeSerde` that only reads."""
    if not hasattr(given, "serialize") and _recognize(given, "deserialize").form is Form.RECORD:
        return RegistrySerde(given)
    if callable(given) or _recognize(given, "serialize").form is Form.RECORD:
        return RegistrySerde(given)
    return AdaptedSerde(given, given, is_immutable=False)


class AdaptedSerde(Serde[T]):
    """Calls a serializer and a deserializer in the forms that they expect. Raises TopologyError for an unknown form."""

    def __init__(self, serializer: Any, deserializer: Any, *, is_immutable: bool) -> None:
        self.is_immutable = is_immutable
        self._serializer = serializer
        self._deserializer = deserializer
        self._encode = _recognize(serializer, "serialize")
        self._decode = _recognize(deserializer, "deserialize")

    def reads_input_from_store(self) -> bool:
        return self._decode.form is Form.DATA

    def for_clients(self, *, is_key: bool) -> tuple[Any, Any]:
        return self._serializer, self._deserializer

    def encoder(self, use: SerdeUse) -> Callable[[T], bytes]:
        function = self._encode.function
        if self._encode.form is not Form.DATA:
            adapted = serializing(self._serializer, is_key=use.is_key, argument="the serde's serializer")
            function = RegistrySerde(_RecordCall(adapted)).encoder(use)

        def encode(value: T) -> Any:
            data = function(value)
            return data if type(data) is bytes else as_bytes(data)

        return encode

    def decoder(self, use: SerdeUse) -> Callable[[bytes], T]:
        if self._decode.form is Form.DATA:
            return self._decode.function
        adapted = deserializing(self._deserializer, is_key=use.is_key, argument="the serde's deserializer")
        return RegistrySerde[T](_RecordCall(adapted)).decoder(use)


class _RecordCall:
    """Gives an adapted function the interface that `RegistrySerde` calls, which manages the record's headers."""

    def __init__(self, adapted: Callable[[str, Any, Any], Any]) -> None:
        self._adapted = adapted

    def serialize(self, topic: str, data: Any, *, is_key: bool, headers: Any) -> Any:
        try:
            return self._adapted(topic, data, headers)
        except DependencyUnavailable as error:
            # The record is not at fault, so no error handler may drop it.
            raise FatalError(f"the serde for topic {topic} is unavailable: {error}") from error

    deserialize = serialize


def _recognize(given: Any, method: Method) -> Recognized:
    try:
        return recognize(given, method, f"the serde's {method}r")
    except Misuse as error:
        raise TopologyError(str(error)) from None
