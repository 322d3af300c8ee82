"""What Produce asks of transactions, which are built on it: their records and markers are written at the end of the same turns.

mypyc compiles this module; it also runs as it stands.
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

# From this version on a transactional producer does not announce its partitions (KIP-890).
IMPLICIT_JOIN_VERSION_MIN: Final[i64] = 12


class TransactionGate(ABC):
    """Lets batches of transactions through to the partitions that their transactions know of."""

    __slots__ = ()

    @abstractmethod
    def joins(self, connection: FrameConnection, frame: ProduceFrame, data: bytes, produce: ProduceStages) -> bool:
        """Whether partitions of the request join the producer's transaction first; `produce` decides the request when they have."""

    @abstractmethod
    def refusal(self, frame: ProduceFrame, partition: Partition, header: BatchHeader, part: ProducedPart) -> int:
        """Why a transactional batch may not be written, 0 if it may; with a sentence in `part` where the code needs one."""
