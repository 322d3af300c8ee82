"""How an application takes over the reporting of faults that stay in its state after the worker that found them has stopped."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Literal, Protocol, TypeAlias

from odradek.client import ConsumerRecord
from odradek.streams.topology.nodes import SourceNode

StateFault: TypeAlias = Literal["repeated", "expired", "lost"]


class FaultLog(Protocol):
    """A worker calls these methods before it commits the affected results."""

    def note(self, fault: StateFault) -> None: ...

    def note_keys(self, source: SourceNode, records: Sequence[ConsumerRecord], partition_count: int) -> None:
        """Receives a sample from one partition of an input whose keys the runtime does not enforce."""
