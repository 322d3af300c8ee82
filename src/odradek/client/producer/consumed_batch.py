"""The part of `transaction_from` (consume-transform-produce) that the asyncio and the blocking producer share."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Iterator
from operator import length_hint
from typing import Final, Generic, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import Misuse
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.client.consumer.core.group_membership import GroupMembership
from odradek.client.errors import BrokerError, BufferFull, ClientError
from odradek.client.record_types import Key, Value

log = logging.getLogger("odradek.client")

# Repeating the request would not help after these errors, but repeating the transaction does.
_NEEDS_NEW_TRANSACTION: Final = frozenset(
    {
        ErrorCode.ILLEGAL_GENERATION,
        ErrorCode.UNKNOWN_MEMBER_ID,
        ErrorCode.REBALANCE_IN_PROGRESS,
        ErrorCode.STALE_MEMBER_EPOCH,
        ErrorCode.FENCED_MEMBER_EPOCH,
        ErrorCode.TRANSACTION_ABORTABLE,
    }
)


@final
class ConsumedBatch(list["ConsumerRecord[Key, Value]"], Generic[Key, Value]):
    """The input records of one transaction. After the block, `is_committed` is true if the commit was acknowledged."""

    def __init__(self, records: Iterable[ConsumerRecord[Key, Value]]) -> None:
        super().__init__(records)
        self.is_committed = False
        self._loops: list[Iterator[ConsumerRecord[Key, Value]]] = []

    def __iter__(self) -> Iterator[ConsumerRecord[Key, Value]]:
        loop = super().__iter__()
        self._loops.append(loop)
        return loop

    def __reduce__(self) -> tuple[object, ...]:
        # A slice, because iterating would count as processing the records.
        return ConsumedBatch, (self[:],), {"is_committed": self.is_committed}

    def check_processed(self) -> None:
        """Raise Misuse if the block started to iterate over the records but never reached the last one."""
        if self._loops and all(map(length_hint, self._loops)):
            raise Misuse(
                "the block of transaction_from left its loop before the last record, so the transaction is aborted: "
                "process all records, and use count_max to read fewer"
            )

    def committer(self, when_read: GroupMembership, now: GroupMembership) -> GroupMembership:
        """Return the membership to commit with: the one that read the records, so that the broker rejects it after a rebalance."""
        return now if now.is_lost and self else when_read

    def will_be_retried(self, error: BaseException) -> bool:
        """Return whether reading the records again can fix `error`, and log it in that case."""
        # The same records would fill the buffer again.
        if not isinstance(error, ClientError) or isinstance(error, BufferFull):
            return False
        if error.retriable or (isinstance(error, BrokerError) and error.code in _NEEDS_NEW_TRANSACTION):
            log.warning("a transaction failed and its input will be read again: %s", error)
            return True
        return False
