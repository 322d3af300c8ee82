"""The work of a source with `table.catalog=true` around each poll: it decides when the topics are settled, and passes barriers.

Both wait for the stream to pass the end of the database's log. The topics are not settled after a start, because a snapshot has rows of
different times, and the changes since the last stored offset are published again.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple, final

from odradek.changes.source_state import Mark
from odradek.client.errors import ClientError
from odradek.connect.cdc.repair.barriers import Barriers, Requests
from odradek.connect.cdc.repair.catalog_topic import CatalogTopic
from odradek.connect.cdc.repair.first_snapshots import FirstSnapshots
from odradek.connect.cdc.repair.job import Parts
from odradek.connect.cdc.repair.odd_values import OddValues
from odradek.connect.cdc.repair.progress import Progress
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.errors import RetriableError
from odradek.connect.tasks.host import TaskPlan


class _Goal(NamedTuple):
    """The end of the log after these requests."""

    requests: Requests
    mark: Mark
    # See `Capture.visible_commits`.
    visible_commits: object


@final
class Cataloging:
    """Its methods need the turn. After each, the caller must cancel outdated jobs."""

    def __init__(self, plan: TaskPlan, parts: Parts, odd_values: OddValues, progress: Progress, snapshots: FirstSnapshots) -> None:
        self._parts, self._capture = parts, parts.capture
        self._catalog, self._barriers = CatalogTopic(plan, parts, odd_values, progress, snapshots), Barriers(parts, progress)
        self._progress, self._state = progress, progress.state
        self._goal: _Goal | None = None
        # The `visible_commits` of the last goal after which the tables were checked.
        self._verified_commits: object = None

    async def start(self) -> None:
        """It follows the watch's first check. A reader that finds the catalog also finds the other topics."""
        await self._barriers.start()
        await self._catalog.start()
        self._capture.control.locate_barrier = self._locate_barrier

    async def close(self) -> None:
        await self._barriers.close()

    async def before_send(self, records: Sequence[ConnectRecord]) -> None:
        # Without a check, the records may follow a migration.
        if self._capture.is_snapshotting or (records and self._parts.watch.problem):
            self._state.on_unsettled()
            self._goal = self._capture.control.barrier = None
        if self._capture.is_snapshotting:
            rows = self._catalog.snapshot_rows
            for record in records:
                rows[record.topic] = rows.get(record.topic, 0) + 1
        await self._catalog.publish(may_become_ready=False)

    async def on_suspended(self) -> None:
        """Call this within a send. A reader must know of a withheld change before it gets the END record that omits that change."""
        await self._catalog.publish(may_become_ready=False)

    async def after_send(self) -> None:
        self._barriers.on_polled()
        # The polls report an outage of the database, and the watch one of Kafka.
        with suppress(RetriableError, ClientError):
            reached = await self._reached_goal()
            if reached is not None:
                await self._await_records(reached)
                position = self._capture.position_text(reached.mark.position)
                self._state.on_caught_up(position, reached.mark.time_ms, self._capture.timeline)
                await self._progress.publish()
            if await self._catalog.publish(may_become_ready=True) and reached is not None:
                await self._await_records(reached)
                await self._barriers.respond(reached.requests)

    async def _await_records(self, goal: _Goal) -> None:
        """A SQL server needs only the records. Storing their offsets too would double the cost of its barrier."""
        if goal.requests.tokens and self._state.is_settled:
            await self._parts.output.deliver()
        else:
            await self._parts.output.flush()

    async def _reached_goal(self) -> _Goal | None:
        capture = self._capture
        is_wanted = self._barriers.is_waiting or not self._state.is_settled
        if not is_wanted or capture.is_snapshotting or not capture.connection_count:
            return None
        goal = self._current_goal() or await capture.in_thread(self._set_goal)
        if not capture.has_passed(goal.mark.position):
            return None
        self._goal = capture.control.barrier = None
        return goal if await self._verify(goal) else None

    def _current_goal(self) -> _Goal | None:
        """Another connection may have reached another server, with other positions."""
        goal = self._goal
        return goal if goal is not None and goal.mark.connection == self._capture.connection_count else None

    def _locate_barrier(self) -> None:
        """This runs in a poll's thread, while the task has the turn."""
        capture = self._capture
        if capture.control.is_woken and self._barriers.is_waiting and not capture.is_snapshotting and self._current_goal() is None:
            self._set_goal()

    def _set_goal(self) -> _Goal:
        """This blocks. The goal covers only the requests from before its query."""
        capture = self._capture
        self._goal = capture.control.barrier = None
        requests = self._barriers.requests
        mark = self._progress.sample(capture.commit_end)
        self._goal = _Goal(requests, mark, capture.visible_commits)
        capture.control.barrier = mark.position
        return self._goal

    async def _verify(self, goal: _Goal) -> bool:
        """Notice all DDL before the goal. There is none without a commit, and the probe for it is costly for the database."""
        watch = self._parts.watch
        has_no_commit = goal.visible_commits is not None and goal.visible_commits == self._verified_commits
        if has_no_commit and self._state.is_settled and not watch.problem:
            return True
        is_verified = await watch.verify()
        self._verified_commits = goal.visible_commits if is_verified else None
        return is_verified
