"""The join operators of tables."""

from __future__ import annotations

from typing import TypeVar

from odradek.streams.dsl.handles import TableHandle

K = TypeVar("K")
V = TypeVar("V")


class TableJoins(TableHandle[K, V]):
    """The join operators of tables."""
