"""The circuit of one source. It runs the jobs that `schedule` chooses, and publishes versions that have the tables and the views.

Everything here runs in the event loop, and reacts to an event: a round of the follower, the end of a job or of its turn, or a command.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from contextvars import Context
from dataclasses import replace
from functools import partial
from typing import Final, TypeAlias, final

from odradek.base.backoff import Backoff, RestartDelays
from odradek.base.clock_steps import CLOCK_DIFFERENCE_MS_MAX
from odradek.base.errors import OdradekError
from odradek.changes.readability import STALENESS_WARNING_MS
from odradek.client import TopicPartition
from odradek.client.admin.admin_client import wall_clock_ms
from odradek.client.history.core.position import LogPosition
from odradek.sql.engines.columnar.block_files import DamagedCopy
from odradek.sql.engines.columnar.table_layout import ALL_KEYS
from odradek.sql.engines.columnar.table_snapshot import TableSnapshot
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.databases import DatabaseSource
from odradek.sql.language.catalog.model import Source
from odradek.sql.runtime.circuits.circuit_view import CircuitView
from odradek.sql.runtime.circuits.commit_watch import CommitWatch
from odradek.sql.runtime.circuits.inputs import InputMismatch, SharedChanges
from odradek.sql.runtime.circuits.resting import Resting
from odradek.sql.runtime.circuits.schedule import TURN_S, Frame, Job, Schedule
from odradek.sql.runtime.circuits.threads import Threads
from odradek.sql.runtime.circuits.topic_rows import load_topic
from odradek.sql.runtime.circuits.view_checkpoint import History, Reopened
from odradek.sql.runtime.circuits.view_work import Computed
from odradek.sql.runtime.databases.source_catalogs import SourceCatalog
from odradek.sql.runtime.followed.read_positions import START, ReadPosition
from odradek.sql.runtime.followed.source_follower import Found, NoVersion, Wanted
from odradek.sql.runtime.followed.versions import PIN_MS_MAX, TableState, Version
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.settings import RETRY_INITIAL_MS, RETRY_MAX_MS

log = logging.getLogger("odradek.sql")

TICK_S: Final = 1.0
# The circuit checks that it is current this often within the staleness limit, even without a commit.
_CHECKS_PER_LIMIT: Final = 6
# The commits of this time share a frame, or those of the time that the last frame took, up to the maximum.
_PACE_S_MIN: Final = 0.02
_PACE_S_MAX: Final = 0.25
_WAITING_POLLS_S: Final = Backoff(0.05, 1.0)
# How long a reader who accepts an earlier commit waits for a view that is advancing.
REJOIN_WAIT_S: Final = 2.0
# How long a statement waits for all the views that have rested.
_RETURN_WAIT_S: Final = 30.0
# A view that has been unable to advance for this long lets go of its inputs.
RELEASE_MS: Final = 60_000
# A view is logged as detached after this time, so that a single long job is not.
_LOGGED_MS: Final = 5_000
# A view without rows loads them from its topic if it cannot compute any for this long.
_LOAD_DELAY_S: Final = 2.0

# The result of a frame, a checkpoint, the rows after an upkeep, or None for a checkpoint or a topic without any.
_Outcome: TypeAlias = Computed | Reopened | TableSnapshot | None


@final
class ReturnDeadline:
    """Ends all of one statement's waits for views that have rested. It runs from the first wait."""

    def __init__(self) -> None:
        self._deadline_s: float | None = None

    def start(self, now_s: float) -> float:
        """Return the deadline, which an earlier wait may have set."""
        if self._deadline_s is None:
            self._deadline_s = now_s + _RETURN_WAIT_S
        return self._deadline_s


@final
class Circuit:
    """`views` has each view after those that it reads. The methods that wait raise SqlError."""

    def __init__(self, services: Services, database: DatabaseSource, catalog: SourceCatalog, threads: Threads) -> None:
        self.id = database.id
        self.follower = services.followers.of(database)
        self.views: Sequence[CircuitView] = ()
        # They are called when a view has changed, or has entered a frame.
        self.listeners: set[Callable[[], None]] = set()
        self._services, self._database, self._catalog, self._threads = services, database, catalog, threads
        self._loop = services.loop
        self._schedule = Schedule()
        self._resting = Resting(self._loop.time())
        self._live: dict[str, CircuitView] = {}
        self._tables: dict[str, Source] = {}
        # The last frame that has settled, and its version.
        self._settled: Frame | None = None
        self._version: Version | None = None
        self._shared = SharedChanges()
        self._opened_s = 0.0
        self._pace_s = _PACE_S_MIN
        self._needs_tick = False
        self._timer: asyncio.TimerHandle | None = None
        self._delays: dict[CircuitView, RestartDelays[float]] = {}
        self._waiting_since_s: dict[CircuitView, float] = {}
        self._logged: set[CircuitView] = set()
        self._has_changed = asyncio.Event()
        self._is_closed = False
        self.follower.round_listeners.add(self.wake)
        self._commits = CommitWatch(services, database.transaction_topic, self.follower, self._watched_tables)
        # The first reader's context names its query, which the circuit must not keep.
        self._tasks = [
            asyncio.create_task(work, name=f"sql circuit of {database.name}", context=Context())
            for work in (self._commits.run(), self._feed())
        ]

    def define(self, database: DatabaseSource, views: Collection[CircuitView]) -> None:
        """Call this after each command."""
        self._database = database
        state = self._services.state
        deployments = {view: state.deployments[view.id] for view in views}
        self._live = {str(deployment.query.sink): view for view, deployment in deployments.items() if deployment.phase == "LIVE"}
        for view in views:
            view.define(state, self._live, self._catalog, self.follower.tables)
        for view in views:
            view.find_ancestors()
        # A view has more ancestors than each of those.
        self.views = sorted(views, key=lambda view: len(view.ancestors))
        self._tables = {table.name: table for view in views for table in view.tables}
        self.follower.view_inputs = self._tables
        self._schedule.define(self.views)
        self.update_resting()

    def update_resting(self) -> None:
        """Call this when a view may have to wake."""
        self._resting.update(self.views, self._schedule.front, self._loop.time())
        self._commits.notify()
        self.wake()

    def _watched_tables(self) -> list[Source]:
        return [table for view in self.views if not view.is_resting for table in view.tables]

    # For readers

    def note_read(self, views: Collection[CircuitView]) -> bool:
        """Keep these views awake. Return False if one has rested, so that the reader needs `wake_views`."""
        now_s = self._loop.time()
        for view in views:
            view.read_s = now_s
        return not any(view.has_rested and not view.is_stopped for view in views)

    async def wake_views(self, views: Collection[CircuitView], deadline: ReturnDeadline) -> None:
        """Wait until those that have rested have caught up. A view that takes too long, or cannot advance, is then detached."""
        if self.note_read(views):
            return
        deadline_s = deadline.start(self._loop.time())
        self.update_resting()
        while self._loop.time() < deadline_s and any(view.job is not None for view in self.views):
            if self.note_read([view for view in views if view.lasting_obstacle() is None]):
                return
            await self.changed(TURN_S)

    @property
    def front(self) -> Frame | None:
        return self._schedule.front

    @property
    def settled(self) -> Version | None:
        """The version of the last frame that has settled, unless a command has outdated it. The follower may have a newer one."""
        return None if self._settled is None or self._schedule.is_outdated(self._settled) else self._version

    @property
    def settled_checked_ms(self) -> int:
        """When that version was last the latest one."""
        return 0 if self._settled is None else self._settled.checked_ms

    def is_long_detached(self, view: CircuitView) -> bool:
        return view in self._logged and not self.is_attached(view)

    def is_attached(self, view: CircuitView) -> bool:
        """Whether the view is in the last frame that has settled."""
        return self._settled is not None and self._is_in(view, self._settled)

    async def await_version(self, name: str, number: int | None) -> bool:
        """Wait briefly until a view has the follower's version with this number, or else its current one. This sends no request.

        Return False if the view does not get there in time, or reads the clock.
        """
        view, version = self._live.get(name), self.follower.version
        if view is None or version is None or any(member.uses_clock for member in (view, *view.ancestors)):
            return False
        required, deadline_s = number or version.number, self._loop.time() + TURN_S
        while self.is_attached(view):
            settled = self.settled
            if settled is not None and settled.number >= required:
                return all(map(self.is_attached, view.ancestors))
            if self._loop.time() >= deadline_s:
                break
            await self.changed(deadline_s - self._loop.time())
        return False

    async def version_with(self, wanted: Wanted, *, age_ms_max: float, timeout_s: float, at_least: ReadPosition = START) -> Found:
        """Like `SourceFollower.version_with`. A view that cannot reach that commit in time is returned as detached, if it has rows."""
        deadline_s = self._loop.time() + timeout_s
        while True:
            tables = {name: used for name, used in wanted.items() if name not in self._live}
            found = await self.follower.version_with(tables, age_ms_max=age_ms_max, timeout_s=timeout_s, at_least=at_least)
            rejoin_s = deadline_s if age_ms_max == -math.inf else min(self._loop.time() + REJOIN_WAIT_S, deadline_s)
            version = await self._await_views([name for name in wanted if name not in tables], rejoin_s, deadline_s)
            if all(version.has(name, used) for name, used in tables.items()):
                return found._replace(version=version)
            if self._loop.time() > deadline_s:
                raise NoVersion(self.follower.obstacle(tables))

    async def _await_views(self, names: Sequence[str], rejoin_s: float, deadline_s: float) -> Version:
        required = self._required_number()
        while True:
            self._check_open()
            views = [self._live.get(name) for name in names]
            if None in views:
                raise SqlError(f"The view {names[views.index(None)]} was dropped or replaced during this query. Run the query again.")
            version = self._version_for(list(filter(None, views)), required, accepts_detached=self._loop.time() >= rejoin_s)
            if version is not None:
                return version
            lacking = next((view for view in filter(None, views) if view.state is None), None)
            if lacking is not None and self._loop.time() > deadline_s:
                raise NoVersion(f"the view {lacking.name}, which has no rows yet, because {lacking.obstacle()}")
            await self.changed(TURN_S)

    def _version_for(self, views: Sequence[CircuitView], required: int, *, accepts_detached: bool) -> Version | None:
        settled, version = self._settled, self._version
        if settled is None or version is None or settled.number < required or self._schedule.is_outdated(settled):
            return None
        if any(view.state is None or view.state.snapshot.source is not view.sink for view in views):
            return None
        detached = [view for view in views if view.name in version.detached]
        if any(view.name not in version.tables for view in detached):
            return None
        for frame in (view.frame for view in detached):
            if frame is not None and frame.number >= required and all(self._is_in(view, frame) for view in views):
                return self._version_of(frame)
        return version if accepts_detached or all(view.lasting_obstacle() for view in detached) else None

    async def unordered(self, name: str) -> TableState:
        """Like `SourceFollower.unordered`. For a view, return its latest rows."""
        view = self._live.get(name)
        if view is None:
            return await self.follower.unordered(name)
        deadline_s = self._loop.time() + _LOAD_DELAY_S + REJOIN_WAIT_S
        while view.state is None and view in self.views and (self._loop.time() < deadline_s or view.needs_rows):
            await self.changed(TURN_S)
        if view.state is None:
            raise SqlError(f"The view {name} has no rows yet, because {view.obstacle()}.", hint="SHOW VIEWS has its state.")
        return view.state

    def report_damage(self, name: str, state: TableState, reason: str) -> None:
        """A reader has found a damaged file. A view is computed again, even if it has advanced since, as it may still have that file."""
        view = self._live.get(name)
        if view is None:
            self.follower.report_damage(name, state, reason)
        elif view.state is not None and view.state.build_number == state.build_number:
            self.discard(view, reason)

    def discard(self, view: CircuitView, reason: str) -> None:
        log.warning(
            "the rows of a view are damaged; computing them again",
            extra={"view": view.name, "reason": reason, "help": "check the disk of state.dir"},
        )
        view.discard()
        self._schedule.define(self.views)
        self.wake()

    async def latest_number(self, *, ticks: bool = False) -> int:
        """Return the number of the first frame with all transactions that the topics have now. With `ticks`, it has the current time."""
        await self.follower.await_latest(self._tables)
        self._check_open()
        self._needs_tick |= ticks
        number = self._required_number()
        self.wake()
        return number

    async def note_latest(self) -> None:
        """Give the follower a moment to apply what the topics have now. It reports its own failures."""
        try:
            async with asyncio.timeout(TICK_S):
                await self.follower.await_latest(self._tables)
        except TimeoutError:
            # The clock must advance meanwhile, and the request is then repeated.
            self._commits.notify()
        except SqlError:
            pass

    async def changed(self, timeout_s: float) -> None:
        """Wait for the next event."""
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                await self._has_changed.wait()

    def _check_open(self) -> None:
        if self._is_closed:
            raise SqlError(f"The views of the source {self._database.name} were dropped, or the server is stopping.")

    def _required_number(self) -> int:
        return self._schedule.next_number - (0 if self._needs_frame() else 1)

    def _needs_frame(self) -> bool:
        front = self._schedule.front
        return front is None or self._schedule.needs_frame or self._needs_tick or front.version is not self.follower.version

    # Frames and jobs

    def wake(self) -> None:
        """Start what can start now."""
        if self._is_closed or self._services.commands.is_outdated:
            return
        if self._timer is not None:
            self._timer.cancel()
        now_s = self._loop.time()
        self._note_coverage()
        self._open_next_view(now_s)
        due_s = self._schedule.turn_end_s(now_s) or self._advance(now_s)
        self._timer = None if due_s is None else self._loop.call_at(due_s + 0.001, self.wake)

    def _open_next_view(self, now_s: float) -> None:
        """The views read their checkpoints one after another. They do not wait for the schedule, whose jobs can be long."""
        closed = [view for view in self.views if not (view.is_open or view.is_remote or view.is_backing_off)]
        if closed and all(view.job is None for view in closed):
            self._start(Job(closed[0], None, {}, now_s, is_foreground=False))

    def _has_histories(self, histories: Sequence[History]) -> bool:
        """Whether the topics still have these records. This runs in a job's thread."""
        try:
            positions = {TopicPartition(topic, number): LogPosition.parse(offset, text) for topic, number, offset, text in histories}
            results = self._services.blocking(self.follower.topics.check(positions)) if positions else {}
        except OdradekError, TimeoutError:
            return False
        return all(isinstance(results.get(partition), LogPosition) for partition in positions)

    def _advance(self, now_s: float) -> float | None:
        """Return when to call this again, unless an event does."""
        schedule = self._schedule
        while True:
            job = schedule.next_job(now_s)
            if job is not None and job.is_foreground:
                if self._start(job):
                    return now_s + TURN_S
                continue
            self._settle(now_s)
            if not self._open_frame(now_s):
                break
        while job is not None and schedule.background_start_s() <= now_s:
            self._start(job)
            job = schedule.next_job(now_s)
        return None if job is None else schedule.background_start_s()

    def _open_frame(self, now_s: float) -> bool:
        version, front = self.follower.version, self._schedule.front
        if version is None:
            return False
        current = (view for view in self.views if view.frame is front and view.job is None and not view.is_stopped)
        if not self._needs_frame() and not any(view.needs_upkeep for view in current):
            return False
        now_ms = wall_clock_ms()
        # The views wait for a clock that was set back a little. After a larger step, those that read the clock are recomputed.
        if front is not None and now_ms < front.now_ms <= now_ms + CLOCK_DIFFERENCE_MS_MAX:
            now_ms = front.now_ms
        self._schedule.open(version, now_ms)
        self._needs_tick, self._opened_s = False, now_s
        self._note_coverage()
        return True

    def _note_coverage(self) -> None:
        front, covered = self._schedule.front, self.follower.covered
        if front is not None and covered is not None and front.version is self.follower.version:
            front.read_position = self.follower.read_position
            front.checked_ms, front.complete_ms = covered.time_ms, covered.complete_ms

    def _settle(self, now_s: float) -> None:
        front = self._schedule.front
        if front is not None and not self._schedule.needs_frame:
            if front is not self._settled:
                self._pace_s = min(max(now_s - self._opened_s, _PACE_S_MIN), _PACE_S_MAX)
            for view in self.views:
                view.note_coverage(front)
            version = self._version_of(front)
            known = self._version
            if front is not self._settled or known is None or (known.tables, known.detached) != (version.tables, version.detached):
                self._settled, self._version, self._shared = front, version, SharedChanges()
        self._has_changed.set()
        self._has_changed = asyncio.Event()
        for listener in self.listeners:
            listener()

    def _is_in(self, view: CircuitView, frame: Frame) -> bool:
        return view in frame.results and not view.is_stopped

    def _version_of(self, frame: Frame) -> Version:
        tables, detached = dict(frame.version.tables), {}
        for name, view in self._live.items():
            if self._is_in(view, frame):
                tables[name] = frame.results[view]
                continue
            detached[name] = view.obstacle()
            if view.state is not None:
                tables[name] = view.state
        return replace(frame.version, tables=tables, detached=detached)

    def _start(self, job: Job) -> bool:
        """Return False if the view has just been suspended."""
        view = job.view
        assert isinstance(view, CircuitView), "the circuit has no other members"
        view.check_owner()
        work: Callable[[], _Outcome]
        if not view.is_open:
            work = partial(view.work.open, view.sink, self._has_histories)
        elif job.frame is None and view.state is None:
            work = partial(load_topic, self._services, view)
        elif job.frame is None:
            work = partial(view.work.tidy, view.sink)
        elif view.is_stopped:
            return False
        else:
            work = partial(view.work.advance, view.sink, view.inputs, job.inputs, self._shared, job.frame.now_ms)
        view.job, view.started_s = job, job.started_s
        discards, view.is_damaged = view.is_damaged, False
        running = self._threads.run(partial(_run_job, view, job, work, discards=discards))
        running.add_done_callback(partial(self._finish, view, job))
        return True

    def _finish(self, view: CircuitView, job: Job, future: asyncio.Future[_Outcome]) -> None:
        view.job, error = None, future.exception()
        view.busy_s += self._loop.time() - job.started_s
        if view not in self.views:
            # The checkpoint at a stop needs the result that the state belongs to.
            if error is None and not view.is_damaged:
                self._accept(view, job, future.result())
            if not view.is_busy:
                view.on_job_end()
            return
        if isinstance(error, Exception):
            self._note_failure(view, job, error)
        elif error is None and not view.is_damaged:
            self._accept(view, job, future.result())
        self.wake()

    def _accept(self, view: CircuitView, job: Job, result: _Outcome) -> None:
        view.needs_rows = False
        if not view.is_open:
            view.is_open = True
            view.reopened = result if isinstance(result, Reopened) else None
        elif isinstance(result, Computed):
            assert job.frame is not None, "it has advanced"
            # The first computation says little about the cost of a change, and so does the first one after a rest.
            view.duration_s = 0.0 if view.inputs is None or view.is_returning else self._loop.time() - job.started_s
            view.is_slow = view.duration_s > TURN_S
            view.accept(result, job.frame, job.inputs)
            self._delays.pop(view, None)
        elif isinstance(result, TableSnapshot):
            view.set_rows(result, () if view.state is None else view.state.findings)
        else:
            view.has_empty_topic = True

    def _note_failure(self, view: CircuitView, job: Job, error: Exception) -> None:
        view.release()
        view.needs_rows = False
        if isinstance(error, InputMismatch):
            # The next command ends this. The view is about to be planned again.
            view.mismatch = error.message
            return
        if isinstance(error, _DamagedInput):
            self.report_damage(error.state.snapshot.source.name, error.state, str(error))
        elif isinstance(error, DamagedCopy):
            self.discard(view, error.message)
        else:
            view.failure = error.with_traceback(None)
            view.on_failure(error)
        settings = self._services.settings
        maximum_s = settings[RETRY_MAX_MS] / 1_000
        first_s = TURN_S if view.failure is None else settings[RETRY_INITIAL_MS] / 1_000
        delays = self._delays.setdefault(view, RestartDelays(Backoff(first_s, maximum_s), maximum_s))
        view.is_backing_off = True
        self._loop.call_later(delays.after_run(0), self.retry, view)

    def retry(self, view: CircuitView) -> None:
        """Let a view that has failed try again now."""
        view.is_backing_off = False
        self.wake()

    # The task

    async def _feed(self) -> None:
        """Request the follower's next version after a commit, while a view waits for a table, and at intervals."""
        polls_s = _WAITING_POLLS_S.delays()
        while True:
            awake = [view for view in self.views if not view.is_resting]
            lacking = (view for view in awake if view.job is None and not (self.is_attached(view) or view.lasting_obstacle()))
            is_waiting = self.follower.is_behind or any(not self._has_inputs(view) for view in lacking)
            uses_clock = any(view.uses_clock and not view.is_stopped for view in awake)
            check_s = min(self._database.staleness_limit_ms, STALENESS_WARNING_MS) / _CHECKS_PER_LIMIT / 1_000
            if not is_waiting:
                polls_s = _WAITING_POLLS_S.delays()
            timeout_s = min(next(polls_s) if is_waiting else check_s, TICK_S if uses_clock else check_s, check_s)
            has_commit = await self._commits.wait(timeout_s)
            covered = self.follower.covered
            is_unchecked = covered is None or abs(wall_clock_ms() - covered.time_ms) >= 1_000 * check_s
            if has_commit or is_waiting or is_unchecked:
                await self.note_latest()
                self._commits.note_poll()
            self._needs_tick |= uses_clock and self._loop.time() - self._opened_s >= TICK_S - _PACE_S_MIN
            self._resting.update(self.views, self._schedule.front, self._loop.time())
            self._release_resting_views()
            self._tend_detached_views()
            self.wake()
            await asyncio.sleep(self._pace_s)

    def _release_resting_views(self) -> None:
        """Expensive rounds are rare. The next one then recomputes the view."""
        front = self._schedule.front
        for view in self.views:
            is_idle = view.is_resting and view.job is None
            if is_idle and front is not None and view.frame is not None and front.now_ms - view.frame.now_ms > RELEASE_MS:
                view.release()

    def _tend_detached_views(self) -> None:
        now_s, front = self._loop.time(), self._schedule.front
        missing = (view for view in self.views if front is None or not self._is_in(view, front))
        detached = [view for view in missing if not view.has_rested or view.lasting_obstacle() is not None]
        self._waiting_since_s = {view: self._waiting_since_s.get(view, now_s) for view in detached}
        self._delays = {view: delays for view, delays in self._delays.items() if view in self._waiting_since_s}
        for view in self._logged.difference(detached).intersection(self.views):
            log.info("a materialized view has rejoined its circuit", extra={"view": view.name})
        self._logged.intersection_update(detached)
        for view, since_s in self._waiting_since_s.items():
            is_computing = any(member.job is not None or member.is_slow for member in (view, *view.ancestors))
            cannot_advance = view.lasting_obstacle() is not None or (not is_computing and now_s - since_s > _LOAD_DELAY_S)
            # Loading the topic would discard the saved state, which needs only the tables to continue.
            awaits_tables = view.work.is_resumable and (view.lasting_obstacle() is None or now_s - since_s <= _LOAD_DELAY_S)
            may_load = view.is_open and view.is_live and not (awaits_tables or view.has_empty_topic)
            if view.state is None and may_load and cannot_advance:
                view.needs_rows = not self._has_inputs(view) or view.is_stopped
            if cannot_advance and view.job is None and 1_000 * (now_s - since_s) > RELEASE_MS:
                view.release()
            if view.work.is_resumable and view.job is None and 1_000 * (now_s - since_s) > PIN_MS_MAX:
                view.work.forget_saved_state()
            if view.state is not None and 1_000 * (now_s - since_s) > _LOGGED_MS and view not in self._logged:
                self._logged.add(view)
                log.warning("a materialized view is detached from its circuit", extra={"view": view.name, "reason": view.obstacle()})

    def _has_inputs(self, view: CircuitView) -> bool:
        front = self._schedule.front
        return front is not None and view.inputs_in(front) is not None

    async def close(self) -> None:
        self._is_closed = True
        self.follower.round_listeners.discard(self.wake)
        # A new circuit may have replaced this one already.
        if self.follower.view_inputs is self._tables:
            self.follower.view_inputs = ()
        if self._timer is not None:
            self._timer.cancel()
        self._has_changed.set()
        self.views, self._live = (), {}
        self._schedule, self._settled, self._version, self._shared = Schedule(), None, None, SharedChanges()
        for task in self._tasks:
            task.cancel()
        await asyncio.wait(self._tasks)


class _DamagedInput(Exception):
    def __init__(self, state: TableState, error: DamagedCopy) -> None:
        super().__init__(error.message)
        self.state = state


def _run_job(view: CircuitView, job: Job, work: Callable[[], _Outcome], *, discards: bool) -> _Outcome:
    """This runs in the job's thread."""
    view.work.captured.wait()
    if discards:
        view.work.discard()
    try:
        return view.measured(work)
    except DamagedCopy:
        _verify(job.inputs)
        raise


def _verify(inputs: Mapping[str, TableState]) -> None:
    for state in inputs.values():
        try:
            state.snapshot.verify(ALL_KEYS, lambda: None)
        except DamagedCopy as error:
            raise _DamagedInput(state, error) from None
