"""The value format of the repartition topic between a table's `group_by` and its aggregation."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from odradek.streams.serdes.serde import Serde, SerdeUse
from odradek.streams.stores.store import Change

_OLD, _NEW, _BOTH = 0, 1, 2


class ChangeSerde(Serde[Change]):
    """The last byte tells which values precede it. With both, the new value's length comes first, as a zigzag varint."""

    def __init__(self, inner: Serde[Any]) -> None:
        self.inner = inner

    def encoder(self, use: SerdeUse) -> Callable[[Change], bytes]:
        encode_value = self.inner.encoder(use)

        def encode(change: Change) -> bytes:
            new, old, _ = change
            if new is None:
                return encode_value(old) + bytes([_OLD])
            data = encode_value(new)
            if old is None:
                return data + bytes([_NEW])
            length, rest = bytearray(), len(data) << 1
            while rest >= 0x80:
                length.append(rest & 0x7F | 0x80)
                rest >>= 7
            return b"".join((length, bytes([rest]), data, encode_value(old), bytes([_BOTH])))

        return encode

    def decoder(self, use: SerdeUse) -> Callable[[bytes], Change]:
        decode_value = self.inner.decoder(use)

        def decode(data: bytes) -> Change:
            # Flags 3 to 5 mean the same as 0 to 2, with an additional byte for "is latest".
            has_latest, kind = divmod(data[-1], 3)
            if has_latest > 1:
                raise ValueError(f"unknown change flag {data[-1]}")
            is_latest, body = (data[-2] != 0, data[:-2]) if has_latest else (True, data[:-1])
            if kind != _BOTH:
                return (decode_value(body), None, is_latest) if kind == _NEW else (None, decode_value(body), is_latest)
            start = next(position for position in range(5) if body[position] < 0x80) + 1
            end = start + (sum((byte & 0x7F) << 7 * position for position, byte in enumerate(body[:start])) >> 1)
            return decode_value(body[start:end]), decode_value(body[end:]), is_latest

        return decode
