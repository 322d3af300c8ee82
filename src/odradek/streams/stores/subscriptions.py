"""The two messages of a foreign-key join in Java's wire format, and the store of subscriptions (KIP-213)."""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any, Final, TypeAlias

from odradek.client import Header
from odradek.streams.records import RawRecord
from odradek.streams.serdes.serde import Serde, SerdeUse
from odradek.streams.stores.backend import iterate, prefix_end
from odradek.streams.stores.store import StateStore, StoreContext, StoreSpec

# What a subscription instructs the right side to do.
UNSUBSCRIBE: Final = 0
UNSUBSCRIBE_AND_RESPOND: Final = 1
SUBSCRIBE_AND_RESPOND: Final = 2
SUBSCRIBE_AND_RESPOND_IF_PRESENT: Final = 3

# The hash of the left value (None for a deletion), the instruction, the left key, and the left partition (None in version 0).
Subscription: TypeAlias = tuple[bytes | None, int, Any, int | None]
# The hash from the subscription, the right value, and the left partition. The partition only routes the response and is not serialized.
Response: TypeAlias = tuple[bytes | None, Any, int | None]

_HASH_BYTES = 16
_NO_HASH = 0x80
_EMPTY_VALUE = Header("__streams.empty", b"")
_INT = struct.Struct(">i")


class SubscriptionSerde(Serde[Subscription]):
    """Version and hash flag, instruction, hash, left key, left partition. The key's serde sees `key_topic` as its topic."""

    def __init__(self, key_serde: Serde[Any], key_topic: str) -> None:
        self._key_serde, self._key_topic = key_serde, key_topic

    def encoder(self, use: SerdeUse) -> Callable[[Subscription], bytes]:
        encode_key = self._key_serde.encoder(SerdeUse(self._key_topic, True, use.context))

        def encode(subscription: Subscription) -> bytes:
            digest, instruction, key, partition = subscription
            version, tail = (0, b"") if partition is None else (1, _INT.pack(partition))
            return b"%c%c%b%b%b" % (version if digest else version | _NO_HASH, instruction, digest or b"", encode_key(key), tail)

        return encode

    def decoder(self, use: SerdeUse) -> Callable[[bytes], Subscription]:
        decode_key = self._key_serde.decoder(SerdeUse(self._key_topic, True, use.context))

        def decode(data: bytes) -> Subscription:
            version, start = data[0] & ~_NO_HASH, 2 if data[0] & _NO_HASH else 2 + _HASH_BYTES
            end = len(data) - 4 if version else len(data)
            if version > 1 or end < start or data[1] > SUBSCRIBE_AND_RESPOND_IF_PRESENT:
                raise ValueError(f"not a foreign-key subscription of version 0 or 1: {data[:24]!r}")
            return data[2:start] or None, data[1], decode_key(data[start:end]), _INT.unpack_from(data, end)[0] if version else None

        return decode


class ResponseSerde(Serde[Response]):
    """Version and hash flag, hash, right value. A header, which Java ignores, distinguishes a value of zero bytes from null."""

    def __init__(self, value_serde: Serde[Any]) -> None:
        self.inner = value_serde

    def encoder(self, use: SerdeUse) -> Callable[[Response], bytes]:
        encode_value = self.inner.encoder(use)

        def encode(response: Response) -> bytes:
            digest, value, _ = response
            data = b"" if value is None else encode_value(value)
            if not data and use.context is not None:
                others = [header for header in use.context.headers if header != _EMPTY_VALUE]
                use.context.headers = others if value is None else [*others, _EMPTY_VALUE]
            return (b"\x80" if digest is None else b"\0" + digest) + data

        return encode

    def decoder(self, use: SerdeUse) -> Callable[[bytes], Response]:
        decode_value = self.inner.decoder(use)

        def decode(data: bytes) -> Response:
            start = 1 if data[0] & _NO_HASH else 1 + _HASH_BYTES
            if data[0] & ~_NO_HASH or len(data) < start:
                raise ValueError(f"not a foreign-key response of version 0: {data[:24]!r}")
            has_value = len(data) > start
            if not has_value and use.context is not None and _EMPTY_VALUE in use.context.headers:
                has_value, use.context.headers = True, [header for header in use.context.headers if header != _EMPTY_VALUE]
            return data[1:start] or None, decode_value(data[start:]) if has_value else None, None

        return decode


@dataclass(kw_only=True, eq=False)
class SubscriptionSpec(StoreSpec):
    """`key_serde` is that of the left key. The key serdes see `topic` with the suffixes `-pk` and `-fk`, as in Java."""

    kind = "subscriptions"

    foreign_key_serde: Serde[Any]
    topic: str

    def open(self, context: StoreContext) -> SubscriptionStore:
        return SubscriptionStore(self, context)


class SubscriptionStore(StateStore):
    """Records which left rows refer to each right row. The key is the length of the foreign key, the foreign key and the left key."""

    def __init__(self, spec: SubscriptionSpec, context: StoreContext) -> None:
        super().__init__(spec.name)
        self._context, self._backend = context, context.backend
        self._encode_foreign_key = spec.foreign_key_serde.encoder(SerdeUse(f"{spec.topic}-fk", True))
        self._encode_key = spec.key_serde.encoder(SerdeUse(f"{spec.topic}-pk", True))
        use = context.serde_use(is_key=False)
        self._encode, self._decode = spec.value_serde.encoder(use), spec.value_serde.decoder(use)

    def apply(self, foreign_key: Any, subscription: Subscription) -> None:
        """Store or delete a subscription, as it instructs."""
        entry, task = self._prefix(foreign_key) + self._encode_key(subscription[2]), self._context.task
        data = self._encode(subscription) if subscription[1] >= SUBSCRIBE_AND_RESPOND else None
        self._backend.put(entry, data)
        self._context.log(entry, data, task.timestamp, task.headers)

    def subscribers(self, foreign_key: Any) -> Iterator[Subscription]:
        prefix = self._prefix(foreign_key)
        return (self._decode(data) for _, data in iterate(self._backend, prefix, prefix_end(prefix)))

    def _prefix(self, foreign_key: Any) -> bytes:
        data = self._encode_foreign_key(foreign_key)
        return _INT.pack(len(data)) + data

    def restore(self, records: Iterable[RawRecord]) -> None:
        self._backend.write([(record.key, record.value) for record in records if record.key is not None])
