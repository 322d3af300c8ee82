"""Serdes for windowed keys, in the formats of Java's `WindowedSerdes`."""

from __future__ import annotations

import struct
from collections.abc import Callable
from typing import TypeVar

from odradek.streams.durations import TIME_MAX
from odradek.streams.records import Windowed
from odradek.streams.serdes.serde import Serde, SerdeUse

K = TypeVar("K")
_START = struct.Struct(">q")
_END_AND_START = struct.Struct(">qq")


class TimeWindowedSerde(Serde[Windowed[K]]):
    """The key followed by the window's start. The reader computes the end from the window size."""

    window_suffix_bytes = 8

    def __init__(self, inner: Serde[K], size_ms: int) -> None:
        self.inner, self.size_ms = inner, size_ms

    def encoder(self, use: SerdeUse) -> Callable[[Windowed[K]], bytes]:
        encode, pack = self.inner.encoder(use), _START.pack
        return lambda windowed: encode(windowed.key) + pack(windowed.start)

    def decoder(self, use: SerdeUse) -> Callable[[bytes], Windowed[K]]:
        decode_key, size_ms = self.inner.decoder(use), self.size_ms

        def decode(data: bytes) -> Windowed[K]:
            (start,) = _START.unpack(data[-8:])
            return Windowed(decode_key(data[:-8]), start, min(start + size_ms, TIME_MAX))

        return decode

    def for_sink(self) -> Serde[Windowed[K]]:
        return TimeWindowedSerde(self.inner.for_sink(), self.size_ms)


class SessionWindowedSerde(Serde[Windowed[K]]):
    """The key followed by the session's end and then its start."""

    window_suffix_bytes = 16

    def __init__(self, inner: Serde[K]) -> None:
        self.inner = inner

    def encoder(self, use: SerdeUse) -> Callable[[Windowed[K]], bytes]:
        encode, pack = self.inner.encoder(use), _END_AND_START.pack
        return lambda windowed: encode(windowed.key) + pack(windowed.end, windowed.start)

    def decoder(self, use: SerdeUse) -> Callable[[bytes], Windowed[K]]:
        decode_key = self.inner.decoder(use)

        def decode(data: bytes) -> Windowed[K]:
            end, start = _END_AND_START.unpack(data[-16:])
            return Windowed(decode_key(data[:-16]), start, end)

        return decode

    def for_sink(self) -> Serde[Windowed[K]]:
        return SessionWindowedSerde(self.inner.for_sink())
