"""Commits a worker's output and offsets in Kafka, with one class for each value of `processing.guarantee`."""

from __future__ import annotations

from collections.abc import Awaitable
from dataclasses import replace
from typing import Protocol, final

from odradek.client import ClientError
from odradek.streams.runtime.checks.history_guard import HistoryGuard
from odradek.streams.runtime.commits.failures import RETRY_S, FailureTimer, is_recoverable, is_rewind
from odradek.streams.runtime.commits.schedule import CommitSchedule
from odradek.streams.runtime.commits.steps import CommitSteps, Offsets, committed_offsets
from odradek.streams.runtime.group.membership import Membership
from odradek.streams.runtime.record_writer import RecordWriter
from odradek.streams.runtime.running_task import RunningTask


class Guarantee(Protocol):
    """After an exception, the tasks return to their last commit. After False or None, they continue and the commit is retried."""

    async def check_history(self) -> bool:
        """Check that the cluster still has the earlier commits. Return False if the commit has to be retried."""

    async def write(self, tasks: list[RunningTask], *, is_urgent: bool) -> Offsets | None:
        """Commit the output and the offsets. Return the changed offsets, or None if the commit has to be retried.

        An urgent commit does not wait for other workers.
        """


@final
class ExactlyOnce:
    """Implements `Guarantee`. The output and the offsets are in one transaction, which any error aborts."""

    def __init__(self, steps: CommitSteps, writer: RecordWriter, history: HistoryGuard, membership: Membership) -> None:
        self._steps = steps
        self._writer = writer
        self._history = history
        self._membership = membership

    async def check_history(self) -> bool:
        await self._history.check()
        return True

    async def write(self, tasks: list[RunningTask], *, is_urgent: bool) -> Offsets:
        await self._steps.send_output(tasks)
        offsets = await self._steps.flush_output(tasks)
        if offsets or self._writer.has_written:
            await self._history.check(self._writer.history)
            await self._steps.send_positions(offsets)
            await self._writer.flush()
            # Without offsets, the coordinator would not fence the output of punctuators on a member that it has evicted.
            sent = offsets or committed_offsets(tasks)
            await self._writer.commit_transaction(sent, replace(self._membership.identity, topic_ids=self._steps.topic_ids(sent)))
            self._steps.on_committed()
        return offsets


@final
class AtLeastOnce:
    """Implements `Guarantee`. The offsets follow the written output, so the tasks can continue if the coordinator does not accept them."""

    def __init__(
        self,
        steps: CommitSteps,
        writer: RecordWriter,
        history: HistoryGuard,
        membership: Membership,
        schedule: CommitSchedule,
        failures: FailureTimer,
    ) -> None:
        self._steps = steps
        self._writer = writer
        self._history = history
        self._membership = membership
        self._schedule = schedule
        self._failures = failures

    async def check_history(self) -> bool:
        return await self._attempt(self._history.check())

    async def write(self, tasks: list[RunningTask], *, is_urgent: bool) -> Offsets | None:
        await self._steps.send_output(tasks)
        offsets = await self._steps.flush_output(tasks)
        if offsets or self._writer.has_written:
            if not await self._attempt(self._history.check(self._writer.history)):
                return None
            await self._steps.send_positions(offsets)
            await self._writer.flush()
            if not await self._attempt(self._membership.commit(offsets, self._steps.topic_ids(offsets))):
                return None
            self._steps.on_committed()
        return offsets

    async def _attempt(self, request: Awaitable[None]) -> bool:
        """Return False if the request has to be retried."""
        try:
            await request
        except ClientError as error:
            if is_rewind(error) or not is_recoverable(error):
                raise
            self._schedule.retry_in(RETRY_S)
            self._failures.on_failure(error)
            return False
        return True
