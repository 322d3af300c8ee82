"""Metadata transactions (KIP-868): the records between Begin and End become visible atomically, and an Abort discards them.

A single batch is already atomic; a transaction spans several. The reader feeds records in order and gets back those that take effect.
"""

from __future__ import annotations

from collections.abc import Sequence

from odradek.base.errors import CorruptRecords
from odradek.metadata.record_codec import MetadataRecord

BEGIN = "BeginTransactionRecord"
END = "EndTransactionRecord"
ABORT = "AbortTransactionRecord"


class MetadataTransactions:
    """Buffers the records of the open transaction."""

    __slots__ = ("_held_back",)

    def __init__(self) -> None:
        self._held_back: list[MetadataRecord] | None = None

    @property
    def is_open(self) -> bool:
        """Whether a transaction has begun and not ended."""
        return self._held_back is not None

    def copy(self) -> MetadataTransactions:
        """Return an independent copy of the current state."""
        copied = MetadataTransactions()
        copied._held_back = None if self._held_back is None else list(self._held_back)
        return copied

    def feed(self, record: MetadataRecord) -> Sequence[MetadataRecord]:
        """Return the records that take effect with `record`.

        Raises:
            CorruptRecords: the record begins a nested transaction, or ends a transaction that is not open.
        """
        if record.NAME == BEGIN:
            if self._held_back is not None:
                raise CorruptRecords("the metadata log begins a transaction inside another")
            self._held_back = []
            return ()
        if record.NAME in (END, ABORT):
            if self._held_back is None:
                raise CorruptRecords(f"the metadata log holds an {record.NAME} but no transaction was begun")
            ended, self._held_back = self._held_back, None
            return ended if record.NAME == END else ()
        if self._held_back is not None:
            self._held_back.append(record)
            return ()
        return (record,)
