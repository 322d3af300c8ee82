"""The exactly-once commits of a worker in a cohort. Each shares a transaction with other workers if it can."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from itertools import chain
from operator import itemgetter
from typing import final

from odradek.streams.runtime.batch_scans import size_bytes_of
from odradek.streams.runtime.checks.history_guard import HistoryGuard
from odradek.streams.runtime.cohort import SHARED_BYTES_MAX, SHARED_RECORDS_MAX, CohortMember
from odradek.streams.runtime.commits.guarantees import ExactlyOnce
from odradek.streams.runtime.commits.steps import CommitSteps, Offsets, committed_offsets
from odradek.streams.runtime.group.membership import Membership
from odradek.streams.runtime.record_writer import RecordWriter
from odradek.streams.runtime.running_task import RunningTask
from odradek.streams.runtime.shared_commit import Share


@final
class CohortCommits:
    """Implements `Guarantee`."""

    def __init__(
        self,
        steps: CommitSteps,
        writer: RecordWriter,
        history: HistoryGuard,
        membership: Membership,
        cohort: CohortMember,
        is_stopping: Callable[[], bool],
    ) -> None:
        self._alone = ExactlyOnce(steps, writer, history, membership)
        self._steps = steps
        self._writer = writer
        self._history = history
        self._membership = membership
        self._cohort = cohort
        self._is_stopping = is_stopping
        self._is_writing = False

    def can_join(self) -> bool:
        """Whether the worker could take part in a shared commit that starts now."""
        return not self._is_writing and self._can_share()

    async def check_history(self) -> bool:
        """`write` checks the history before it sends anything, because a shared commit does that for all its workers in one request."""
        return True

    async def write(self, tasks: list[RunningTask], *, is_urgent: bool) -> Offsets:
        """Share the transaction if the commit is small and can wait for the other workers."""
        cohort = self._cohort
        outputs = [task.core.context.output for task in tasks]
        topics = set(map(itemgetter(0), chain.from_iterable(outputs)))
        is_small = sum(map(len, outputs)) <= SHARED_RECORDS_MAX and not any(task.core.has_long_flush for task in tasks)
        is_small = is_small and sum(map(size_bytes_of, outputs)) <= SHARED_BYTES_MAX
        is_dirty = any(task.state.is_dirty for task in tasks)
        self._is_writing = True
        try:
            if is_dirty and is_small and not is_urgent and self._can_share() and cohort.may_share(topics):
                inputs = [partition for task in tasks for partition in task.partitions]
                share = Share(
                    rank=cohort.rank,
                    writer=self._writer,
                    history=self._history,
                    identity=replace(self._membership.identity, topic_ids=self._steps.topic_ids(inputs)),
                    send_output=partial(self._steps.send_output, tasks),
                    flush_output=partial(self._steps.flush_output, tasks),
                    send_positions=self._steps.send_positions,
                    committed=committed_offsets(tasks),
                )
                if await cohort.commit(share):
                    self._steps.on_committed(is_shared=True)
                    return share.offsets
            cohort.decline()
            if is_dirty:
                await self._alone.check_history()
            offsets = await self._alone.write(tasks, is_urgent=is_urgent)
            if offsets:
                cohort.on_committed(topics)
            return offsets
        finally:
            self._is_writing = False

    def _can_share(self) -> bool:
        """A worker whose commit is likely to be rejected, or that already has an open transaction, commits alone."""
        membership = self._membership
        return not (self._is_stopping() or self._writer.has_written or membership.is_rebalancing or membership.identity.is_lost)
