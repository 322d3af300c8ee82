"""The stores of realigned inputs: the buffer in which records wait for their turn, and the versions of a table's rows."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from odradek.streams.stores.grace_buffer import GraceBuffer, GraceBufferSpec
from odradek.streams.stores.key_value import KeyValueSpec
from odradek.streams.stores.store import StoreContext


@dataclass(kw_only=True, eq=False)
class RealignBufferSpec(GraceBufferSpec):
    def open(self, context: StoreContext) -> RealignBuffer:
        return RealignBuffer(self, context)


class RealignBuffer(GraceBuffer):
    """The key of an entry names its input. `receivers` has the function that passes on the entries of each input."""

    def __init__(self, spec: GraceBufferSpec, context: StoreContext) -> None:
        super().__init__(spec, context)
        self.receivers: dict[bytes, Callable[[bytes], None]] = {}


@dataclass(kw_only=True, eq=False)
class RowVersionsSpec(KeyValueSpec):
    """The store of `processors.row_versions`. The realignment adds the versions of the rows that were processed before it."""
