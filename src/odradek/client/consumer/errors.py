"""Errors that only a consumer raises."""

from __future__ import annotations

from typing import final

from odradek.base.errors import Misuse
from odradek.base.identifiers import TopicPartition
from odradek.client.errors import BrokerError, ClientError


@final
class ConsumerClosed(Misuse):
    """The consumer is closed, or was closed while the call was waiting."""

    def __init__(self, message: str = "the consumer is closed") -> None:
        super().__init__(message)


@final
class CommitFailed(BrokerError):
    """The group has rebalanced, so the offsets were not committed (`CommitFailedException`). The new owner reads the records again."""


@final
class NoOffset(ClientError):
    """A partition has no committed offset, or its position is out of range, and `auto.offset.reset` is none."""


@final
class RecordsLost(ClientError):
    """A new leader lacks records that were read, and `auto.offset.reset` is none. Its log diverges at `offset`; `seek` there."""

    def __init__(self, partition: TopicPartition, position: int, offset: int) -> None:
        super().__init__(
            f"{partition} was read up to offset {position}, but its new leader lacks the records from offset {offset} on, probably after "
            f"an unclean election: `seek` to {offset} to continue, or set auto.offset.reset to continue automatically"
        )
        self.partition = partition
        self.offset = offset
