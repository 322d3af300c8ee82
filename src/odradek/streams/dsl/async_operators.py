"""The stream operators that await a function."""

from __future__ import annotations

from typing import TypeVar

from odradek.streams.dsl.handles import StreamHandle

K = TypeVar("K")
V = TypeVar("V")


class AsyncOperators(StreamHandle[K, V]):
    """The stream operators that await a function."""
