"""The join operators of streams."""

from __future__ import annotations

from typing import TypeVar

from odradek.streams.dsl.handles import StreamHandle

K = TypeVar("K")
V = TypeVar("V")


class StreamJoins(StreamHandle[K, V]):
    """The join operators of streams."""
