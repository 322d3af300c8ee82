"""The interface through which Produce verifies transactions.

The transactions package builds on Produce: its records and markers are written at the end of the same turns.

mypyc compiles this module.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import Final

from mypy_extensions import i64

from odradek.broker.produce.request import ProducedPart, ProduceFrame
from odradek.broker.produce.stages import ProduceStages
from odradek.broker.replicas.partition import Partition
from odradek.net.frame_connection import FrameConnection
from odradek.records.header import BatchHeader

# From this version on, a transactional producer does not send AddPartitionsToTxn (KIP-890).
IMPLICIT_JOIN_VERSION_MIN: Final[i64] = 12


class TransactionGate(ABC):
    """Admits a transactional batch only to a partition that is part of its transaction."""

    __slots__ = ()

    @abstractmethod
    def joins(self, connection: FrameConnection, frame: ProduceFrame, data: bytes, produce: ProduceStages) -> bool:
        """Whether partitions must first be added to the producer's transaction. If so, `produce.decide` is called afterwards."""

    @abstractmethod
    def refusal(self, frame: ProduceFrame, partition: Partition, header: BatchHeader, part: ProducedPart) -> int:
        """Return the error code for a transactional batch, or 0 if it may be written. May set an error message in `part`."""
