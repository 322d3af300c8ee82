"""The part of `transaction_from` (consume-transform-produce) that the asyncio and the blocking producer share."""

from __future__ import annotations

import logging
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import Misuse
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.client.consumer.core.group_membership import GroupMembership
from odradek.client.errors import BrokerError, BufferFull, ClientError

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
class ConsumedBatch(list[ConsumerRecord]):
    """The input records of one transaction. After the block, `is_committed` is true if the commit was acknowledged."""

    is_committed = False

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


def check_source(*, is_auto_committing: bool, group_id: str) -> None:
    """Raise Misuse for a consumer whose offsets a transaction cannot control."""
    if is_auto_committing or not group_id:
        raise Misuse("transaction_from needs a consumer with a group.id and enable.auto.commit=false")
