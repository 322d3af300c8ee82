"""Detects that the cluster has lost what a running worker has written, after a restore or an unclean election.

The consumer detects a rewound input. But a restore can keep all input and lose only results, changelog records and commits. So the worker
also compares the group's offsets with its own commits and the logs with its own writes, and keeps the history of each changelog with the
local state.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Final, final

from odradek.client import AdminClient, ClientError, TopicPartition
from odradek.client.admin.core.offset_calls import FetchOffsets
from odradek.client.connection.requester import Deadline
from odradek.client.history.checking import check_positions
from odradek.client.history.core.divergence import LogDiverged
from odradek.client.history.write_history import WriteHistory
from odradek.streams.assignment.task_id import TaskId
from odradek.streams.runtime.group.membership import Membership
from odradek.streams.runtime.running_task import RunningTask

# No restore is faster than this, so a commit can rely on a check that is this recent.
_FRESH_S: Final = 1.0
_INTERVAL_S: Final = 10.0
_LANDMARKS_S_MAX: Final = 2.0
_OUTPUT_CHECK_S_MAX: Final = 30.0
_SHARED_CHECK_S_MAX: Final = 30.0

type _OwnCommits = Mapping[TopicPartition, tuple[RunningTask, int]]


class WritesLost(ClientError):
    """The cluster no longer has a commit, results or changelog records that it had acknowledged."""


@final
class HistoryGuard:
    """`run` is a background task of the worker, and covers the time without commits."""

    def __init__(
        self, admin: AdminClient, membership: Membership, running: Mapping[TaskId, RunningTask], *, waits_for_replicas: bool
    ) -> None:
        self._admin, self._membership, self._running = admin, membership, running
        # With other settings, an acknowledged offset can be past the high watermark, and would look lost.
        self._waits_for_replicas = waits_for_replicas
        self._clock = asyncio.get_running_loop().time
        self._checked_s = self._clock()
        self._output_due_s = self._checked_s
        self._finding: tuple[RunningTask, str] | None = None

    async def run(self) -> None:
        while True:
            await asyncio.sleep(_INTERVAL_S)
            with _ignoring_outages():
                await self._compare_commits()

    def raise_finding(self) -> None:
        """Raise WritesLost if a task that is still running has lost a commit."""
        finding, self._finding = self._finding, None
        if finding is not None and finding[0] in self._running.values():
            raise WritesLost(finding[1])

    @staticmethod
    async def check_together(guards: Sequence[HistoryGuard]) -> None:
        """Like `check` for each guard, with one request per coordinator. Their workers must have the same credentials."""
        if any(guard._is_due for guard in guards):
            # All take part, so that they are next due together.
            own_by_group = {guard._membership.identity.group_id: (guard, guard._own_commits()) for guard in guards}
            requester = guards[0]._admin.requester
            fetched = (await requester.ask(FetchOffsets(is_stable=True), own_by_group, Deadline.after(_SHARED_CHECK_S_MAX))).all()
            for group_id, (guard, own) in own_by_group.items():
                guard._compare(own, {partition: committed.offset for partition, committed in fetched[group_id].items()})
        for guard in guards:
            guard.raise_finding()

    async def check(self, history: WriteHistory | None = None) -> None:
        """Call this before a commit, which would hide lost commits and the lost results in `history`. Raises WritesLost or ClientError."""
        await self._compare_commits()
        self.raise_finding()
        if history is None:
            return
        if history.loss is None and self._clock() >= self._output_due_s:
            await history.check(_OUTPUT_CHECK_S_MAX)
            self._output_due_s = self._clock() + _FRESH_S
        if history.loss is not None:
            raise WritesLost(history.loss)

    @property
    def _is_due(self) -> bool:
        return self._clock() >= self._checked_s + _FRESH_S

    async def _compare_commits(self) -> None:
        if self._is_due:
            own = self._own_commits()
            current = await self._membership.committed_offsets(sorted(own)) if own else {}
            self._compare(own, {partition: committed.offset for partition, committed in current.items()})

    def _own_commits(self) -> _OwnCommits:
        return {partition: (task, committed.offset) for task in self._running.values() for partition, committed in task.committed.items()}

    def _compare(self, own: _OwnCommits, current: Mapping[TopicPartition, int]) -> None:
        self._checked_s = self._clock()
        for partition, (task, offset) in own.items():
            if (found := current.get(partition, 0)) < offset:
                self._finding = task, f"the committed offset of {partition} has moved back from {offset} to {found}, as after a restore"

    def check_written(self, written: Mapping[TopicPartition, int]) -> None:
        """Raise WritesLost if a changelog has assigned an offset again. Unlike `WriteHistory`, this covers transactions and restarts."""
        for task in self._running.values():
            for changelog, position in task.state.positions.items():
                if changelog in written and written[changelog] <= position:
                    raise WritesLost(f"{changelog} had reached offset {position}, and now ends at {written[changelog]}")

    async def extend_histories(self, tasks: Collection[RunningTask], *, is_last: bool) -> None:
        """Call this right after the tasks have committed. It reads from the changelogs, so most calls do nothing."""
        now_s, due = self._clock(), {}
        for task in tasks if self._waits_for_replicas else ():
            for one in task.state.persistent_changelogs():
                position = task.state.log_position(one)
                if position.known_until < position.offset and (is_last or now_s >= task.history_due_s.get(one, 0.0)):
                    due[one], task.history_due_s[one] = (task.state, position), now_s + _INTERVAL_S
        if not due:
            return
        with _ignoring_outages():
            async with asyncio.timeout(_LANDMARKS_S_MAX):
                results = await check_positions(
                    self._admin.requester, {one: position for one, (_, position) in due.items()}, _LANDMARKS_S_MAX
                )
            for one, found in results.items():
                if isinstance(found, LogDiverged):
                    raise found
                due[one][0].histories[one] = found
            for state in dict.fromkeys(state for state, _ in due.values()):
                state.commit()


@contextmanager
def _ignoring_outages() -> Iterator[None]:
    try:
        yield
    except TimeoutError:
        pass
    except ClientError as error:
        if not error.retriable:
            raise
