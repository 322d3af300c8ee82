"""Keeps a producer's first batches in order when their verification fails (`VerificationStateEntry.java`).

A partition without state for a producer accepts any sequence number. If the first batch is rejected while the transaction coordinator
moves, the next batch in flight could be accepted, and the retry of the first would then be out of order.
"""

from __future__ import annotations

from collections import OrderedDict
from typing import Final, final

# The oldest entry is dropped beyond this number. An entry is needed only until its batch is retried.
ENTRIES_MAX: Final = 10_000

# A topic id, a partition index and a producer id.
Writer = tuple[bytes, int, int]


@final
class RejectedSequences:
    """The lowest rejected sequence number in the latest epoch of each writer that has no state in its partition."""

    def __init__(self) -> None:
        self._lowest: OrderedDict[Writer, tuple[int, int]] = OrderedDict()

    def add(self, writer: Writer, epoch: int, sequence: int) -> None:
        known = self._lowest.get(writer)
        if known is None or epoch > known[0] or (epoch == known[0] and sequence < known[1]):
            self._lowest[writer] = (epoch, sequence)
        if len(self._lowest) > ENTRIES_MAX:
            self._lowest.popitem(last=False)

    def admit(self, writer: Writer, epoch: int, sequence: int) -> bool:
        """Return False if a verified batch would overtake a rejected one. Otherwise forget the writer."""
        known = self._lowest.get(writer)
        if known is not None and epoch <= known[0] and sequence > known[1]:
            return False
        self._lowest.pop(writer, None)
        return True
