"""Tracks transactions during compaction and decides when a marker can be removed (`CleanedTransactionMetadata.java`).

The cleaner stops at the last stable offset, so every transaction is complete and the transaction index gives its outcome at its first
record. Aborted records are discarded immediately. A marker is needed as long as records of its transaction precede it, because
read_committed consumers treat a producer's records as aborted until they see its marker.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, final

from mypy_extensions import i64

from odradek.records.control import ControlType
from odradek.storage.segment.transaction_index import AbortedTransaction

NO_OFFSET: Final[i64] = 0x7FFF_FFFF_FFFF_FFFF


@final
class _Aborted:
    """An aborted transaction whose marker has not been reached. `has_records` is set once one of its batches has been seen."""

    __slots__ = ("has_records", "transaction")

    def __init__(self, transaction: AbortedTransaction) -> None:
        self.transaction = transaction
        self.has_records = False


@final
class CleanedTransactions:
    """The transactions of one pass. `take_kept` returns the entries for the transaction index of the cleaned segment."""

    __slots__ = ("_aborted", "_committed", "_kept", "_next", "_next_offset", "_ongoing")

    def __init__(self, aborted: Sequence[AbortedTransaction]) -> None:
        """`aborted` lists all aborted transactions that overlap the range of the pass."""
        self._aborted = sorted(aborted, key=lambda transaction: transaction.first_offset)
        self._next = 0
        self._next_offset: i64 = self._aborted[0].first_offset if self._aborted else NO_OFFSET
        self._ongoing: dict[int, _Aborted] = {}
        # The producers for which a batch of a committed transaction has been seen.
        self._committed: set[int] = set()
        self._kept: list[AbortedTransaction] = []

    def is_aborted(self, producer_id: int, last_offset: i64) -> bool:
        """Whether the transactional batch that ends at `last_offset` was aborted. Call this for every such batch, in order."""
        self._begin_until(last_offset)
        aborted = self._ongoing.get(producer_id)
        if aborted is None:
            self._committed.add(producer_id)
            return False
        aborted.has_records = True
        return True

    def is_marker_needless(self, producer_id: int, offset: i64, control_type: ControlType) -> bool:
        """Whether no batch of the transaction remains before its marker at `offset`."""
        self._begin_until(offset)
        if control_type is ControlType.ABORT:
            aborted = self._ongoing.pop(producer_id, None)
            if aborted is not None and aborted.has_records:
                self._kept.append(aborted.transaction)
                return False
        elif control_type is not ControlType.COMMIT:
            return False
        # An aborted batch that was copied after it had been emptied is not in the transaction index, and so counts as committed.
        has_batches = producer_id in self._committed
        self._committed.discard(producer_id)
        return not has_batches

    def take_kept(self) -> list[AbortedTransaction]:
        """The aborted transactions whose markers were kept since the last call, in the order of the markers."""
        kept, self._kept = self._kept, []
        return kept

    def _begin_until(self, offset: i64) -> None:
        while self._next_offset <= offset:
            transaction = self._aborted[self._next]
            if transaction.producer_id not in self._ongoing:
                self._ongoing[transaction.producer_id] = _Aborted(transaction)
            self._next += 1
            self._next_offset = self._aborted[self._next].first_offset if self._next < len(self._aborted) else NO_OFFSET
