"""The serde interface."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable
from functools import lru_cache
from typing import Any, Final, Generic, NamedTuple, TypeVar

from odradek.client.serialization import Deserializer, Serializer
from odradek.streams.context import TaskContext

T = TypeVar("T")

_TOPICS_MAX: Final = 1_000


class SerdeUse(NamedTuple):
    """Where a serde is used. For a store, the topic is the changelog topic. `context` is None if the data has no headers."""

    topic: str
    is_key: bool
    context: TaskContext | None = None


class InputUse(SerdeUse):
    """The use for a topic that other programs write, where the tagged format is not accepted."""


class Serde(ABC, Generic[T]):
    """Creates the functions that serialize and deserialize one type. The functions never receive None, which is always a null."""

    # True if values are never modified in place. A store then caches the objects and serializes them once per commit.
    # Other values are serialized on each write and deserialized on each read, so that no caller shares an object with the store.
    is_immutable = False
    # The number of trailing key bytes that a sink ignores when it chooses the partition.
    window_suffix_bytes = 0
    # The type whose declared fields are all that the serde writes, if it is known.
    declared_type: Any = None

    def reads_input_from_store(self) -> bool:
        """Whether an input record's bytes give the same value whenever they are read, without their topic and headers."""
        return False

    @abstractmethod
    def encoder(self, use: SerdeUse) -> Callable[[T], bytes]: ...

    @abstractmethod
    def decoder(self, use: SerdeUse) -> Callable[[bytes], T]: ...

    def for_sink(self) -> Serde[T]:
        """The serde for an output topic, which the application does not have to read back."""
        return self

    def for_clients(self, *, is_key: bool) -> tuple[Any, Any]:
        """The serializer and the deserializer with which producers and consumers use this serde."""
        sink = self.for_sink()
        encoder_of = lru_cache(_TOPICS_MAX)(lambda topic: sink.encoder(SerdeUse(topic, is_key)))
        decoder_of = lru_cache(_TOPICS_MAX)(lambda topic: self.decoder(InputUse(topic, is_key)))

        def serialize(topic: str, data: Any) -> bytes | None:
            return None if data is None else encoder_of(topic)(data)

        def deserialize(topic: str, data: bytes | None) -> Any:
            return None if data is None else decoder_of(topic)(data)

        return serialize, deserialize

    @staticmethod
    def of(encode: Serializer, decode: Deserializer[T], *, is_immutable: bool = False) -> Serde[T]:
        """Make a serde from two functions, or from any serializer and deserializer that the clients accept."""
        # That module subclasses `Serde`.
        from odradek.streams.serdes.adapted import AdaptedSerde

        return AdaptedSerde(encode, decode, is_immutable=is_immutable)


class FunctionSerde(Serde[T]):
    """A serde of two functions that are known to take one argument, and to return and take bytes."""

    def __init__(self, encode: Callable[[T], bytes], decode: Callable[[bytes], T], *, is_immutable: bool = False) -> None:
        self._encode, self._decode, self.is_immutable = encode, decode, is_immutable

    def encoder(self, use: SerdeUse) -> Callable[[T], bytes]:
        return self._encode

    def decoder(self, use: SerdeUse) -> Callable[[bytes], T]:
        return self._decode
