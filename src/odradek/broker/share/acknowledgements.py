"""The acknowledgement batches of ShareFetch and ShareAcknowledge, and the checks that need no partition state.

mypyc compiles this module.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import Final, Protocol

from odradek.protocol.share_requeue import REQUEUE

# The offset has no record that the consumer can see: it was compacted away, or is a transaction marker.
GAP: Final = 0
ACCEPT: Final = 1
RELEASE: Final = 2
REJECT: Final = 3
# Extends the acquisition lock (KIP-1222).
RENEW: Final = 4


class AcknowledgementBatch(Protocol):
    """A range of offsets with one type for all of them, or one type for each.

    `is_unseen` is Odradek's extension: the records are released, and the consumer's application never received them.
    """

    first_offset: int
    last_offset: int
    acknowledge_types: list[int]
    is_unseen: bool


def are_well_formed(batches: Sequence[AcknowledgementBatch], *, may_renew: bool) -> bool:
    """Whether the batches are in ascending order and have a valid type for each offset."""
    type_max = RENEW if may_renew else REJECT
    previous_offset = -1
    for batch in batches:
        types = batch.acknowledge_types
        if not previous_offset <= batch.first_offset <= batch.last_offset:
            return False
        if len(types) != 1 and len(types) != batch.last_offset - batch.first_offset + 1:
            return False
        for acknowledge_type in types:
            if not GAP <= acknowledge_type <= type_max:
                return False
        if batch.is_unseen and types != [RELEASE]:
            return False
        previous_offset = batch.last_offset
    return True


def are_requeues(batches: Sequence[AcknowledgementBatch]) -> bool:
    """Whether there are batches, and all return disjoint, ascending ranges to the queue (`protocol/share_requeue.py`)."""
    previous_offset = -1
    for batch in batches:
        if batch.acknowledge_types != [REQUEUE] or not previous_offset < batch.first_offset <= batch.last_offset:
            return False
        previous_offset = batch.last_offset
    return bool(batches)


def typed_ranges(batch: AcknowledgementBatch) -> Iterator[tuple[int, int, int]]:
    """Yield the first offset, the last offset and the type of each range of the batch that has one type."""
    types = batch.acknowledge_types
    first_offset = batch.first_offset
    if len(types) == 1:
        yield first_offset, batch.last_offset, types[0]
        return
    for acknowledge_type, same in groupby(types):
        end_offset = first_offset + len(list(same))
        yield first_offset, end_offset - 1, acknowledge_type
        first_offset = end_offset
