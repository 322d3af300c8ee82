"""Decides whether a worker retries after a failure, and for how long."""

from __future__ import annotations

import asyncio
from typing import Final, TypeGuard, final

from odradek.base.error_codes import ErrorCode
from odradek.client import BrokerError, ClientError, CommitFailed, Fenced
from odradek.client.errors import OffsetsOfDeletedTopic
from odradek.client.history.core.divergence import LogDiverged
from odradek.streams.errors import FatalError
from odradek.streams.runtime.checks.history_guard import WritesLost
from odradek.streams.runtime.group.write_lease import LeaseRevoked
from odradek.streams.runtime.shared_commit import SharedCommitFailed
from odradek.streams.runtime.task_factory import PartitionCountUnknown

RETRY_S: Final = 0.1
# Failures are unrelated if they are this much more than `task.timeout.ms` apart. One attempt can take a minute to time out.
_FAILURE_GAP_S: Final = 60.0
# Errors after which the same work can succeed in a new transaction or a new generation, although Kafka does not call them retriable.
_RECOVERABLE: Final = frozenset(
    {
        ErrorCode.ILLEGAL_GENERATION,
        ErrorCode.UNKNOWN_MEMBER_ID,
        ErrorCode.REBALANCE_IN_PROGRESS,
        ErrorCode.STALE_MEMBER_EPOCH,
        ErrorCode.FENCED_MEMBER_EPOCH,
        ErrorCode.TRANSACTION_ABORTABLE,
        ErrorCode.INVALID_PRODUCER_EPOCH,
        ErrorCode.INVALID_PRODUCER_ID_MAPPING,
        ErrorCode.UNKNOWN_PRODUCER_ID,
        ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER,
    }
)


def is_rewind(error: BaseException) -> TypeGuard[Exception]:
    """Whether a log has lost records, or an input topic was deleted. The tasks then have to restart."""
    cause = error.__cause__ if isinstance(error, SharedCommitFailed) else error
    return isinstance(cause, LogDiverged | WritesLost | OffsetsOfDeletedTopic)


def is_recoverable(error: BaseException) -> bool:
    if isinstance(error, Fenced | CommitFailed | SharedCommitFailed | LogDiverged | WritesLost | LeaseRevoked | PartitionCountUnknown):
        return True
    return isinstance(error, ClientError) and (error.retriable or (isinstance(error, BrokerError) and error.code in _RECOVERABLE))


@final
class FailureTimer:
    """Limits the time for which a worker fails without a commit to `task.timeout.ms`."""

    def __init__(self, timeout_s: float) -> None:
        self._timeout_s = timeout_s
        self._clock = asyncio.get_running_loop().time
        # The times of the first and the latest recovery since the last commit.
        self._failing: tuple[float, float] | None = None

    def on_committed(self) -> None:
        self._failing = None

    def on_failure(self, error: BaseException) -> None:
        """Raise FatalError if the failures have lasted too long."""
        now_s = self._clock()
        first_s = now_s if self._failing is None or now_s - self._failing[1] > self._timeout_s + _FAILURE_GAP_S else self._failing[0]
        self._failing = first_s, now_s
        if now_s - first_s > self._timeout_s:
            raise FatalError(f"the tasks could not commit for {now_s - first_s:.0f} s (task.timeout.ms): {error}") from error
