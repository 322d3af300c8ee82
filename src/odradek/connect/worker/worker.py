"""Runs this worker's assignment: starts and stops tasks as the configurations and the group change, and restarts failed tasks.

Every event sets `_changed`. The loop then reconciles the desired state with the running tasks (`core.reconciling`).
Tasks stop in the background, so one that waits for its target delays only the next tasks of its own connector.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from typing import Final, final

from odradek.base.errors import SettingError
from odradek.connect.access.rights import Denial, Rights
from odradek.connect.access.task_rights import TaskRights
from odradek.connect.config_providers import ConfigProviders
from odradek.connect.copying.resting_sinks import RestingSinks
from odradek.connect.copying.stored_entries import REQUEST
from odradek.connect.core.configs import CONNECTOR, Config, LevelRequest, Request, RestartRequest, TargetState, TaskId
from odradek.connect.core.connector_settings import ConnectorSettings
from odradek.connect.core.offset_entries import TableRequest, requests_of
from odradek.connect.core.reconciling import Changes, changes
from odradek.connect.core.restarts import Restarts
from odradek.connect.core.sink_positions import is_position_key
from odradek.connect.core.source_offsets import Fields
from odradek.connect.core.statuses import State
from odradek.connect.core.worker_settings import WorkerSettings
from odradek.connect.launching.task_thread import Event, Offsets, TaskThread
from odradek.connect.plugin.catalog import Catalog
from odradek.connect.plugin.connector import SinkConnector
from odradek.connect.plugin.errors import RetriableError
from odradek.connect.plugin.settings import settings_from
from odradek.connect.store.memory_store import MemoryStore
from odradek.connect.store.state import Kind, Store
from odradek.connect.tasks.host import TaskPlan
from odradek.connect.tasks.rest import Rest, Rested
from odradek.connect.worker.applied_configs import AppliedConfigs
from odradek.connect.worker.connector_run import Publish
from odradek.connect.worker.connector_runs import ConnectorRuns
from odradek.connect.worker.log_levels import LogLevels
from odradek.connect.worker.membership import Membership
from odradek.connect.worker.status_writer import StatusWriter
from odradek.protocol.standby import StandbyStatus
from odradek.security.acl import AclOperation

log = logging.getLogger("odradek.connect")

TICK_S: Final = 5.0
# With Kafka's ACLs, each tick checks the owners' permissions.
ACL_TICK_S: Final = 1.0


@final
class Worker:
    """`run` covers the worker's whole lifecycle."""

    def __init__(
        self,
        settings: WorkerSettings,
        defaults: Config,
        providers: ConfigProviders,
        catalog: Catalog,
        store: Store,
        membership: Membership,
        statuses: StatusWriter,
        publish: Publish,
        fence: Callable[[str], Awaitable[None]],
        rights: Rights,
        standby_status: Callable[[], StandbyStatus | None],
    ) -> None:
        """`fence` returns when a connector's previous tasks can no longer write."""
        self.membership = membership
        self.log_levels = LogLevels()
        self._settings = settings
        self._defaults = defaults
        self._providers = providers
        self._catalog = catalog
        self._store = store
        self._statuses = statuses
        self._fence = fence
        self._standby_status = standby_status
        self._changed = asyncio.Event()
        self._tasks: dict[TaskId, TaskThread] = {}
        # A task stays in `_tasks` until it has stopped, so the group does not reassign it earlier.
        self._stops: dict[TaskId, asyncio.Task[None]] = {}
        self._connectors = ConnectorRuns(catalog, store.state.configs, statuses, publish, rights)
        self._applied = AppliedConfigs(store, statuses)
        self._rights = rights
        # The failed tasks that restart when their owners have the permissions again.
        self._denied: dict[TaskId, TaskRights] = {}
        self._failed: dict[TaskId, Config] = {}
        self._to_restart: set[TaskId] = set()
        self._restarts: Restarts[TaskId] = Restarts()
        self._resting_sinks = RestingSinks(self._store_entries)
        membership.on_change = self._changed.set
        membership.held = self._held
        store.state.on_config = self._on_config

    async def run(self) -> None:
        """Run until cancelled, then stop everything gracefully."""
        running = [asyncio.create_task(self.membership.run(), name="group"), asyncio.create_task(self._statuses.run(), name="statuses")]
        running.append(asyncio.create_task(self._reconcile(), name="work"))
        try:
            done, _ = await asyncio.wait(running, return_when=asyncio.FIRST_COMPLETED)
            for one in done:
                one.result()
        finally:
            running[2].cancel()
            await asyncio.wait([running[2]])
            try:
                self._connectors.end_all()
                for task in self._tasks:
                    self._stop(task)
                await asyncio.gather(*self._stops.values())
                await self._statuses.end()
            finally:
                await self._resting_sinks.close()
                for one in running[:2]:
                    one.cancel()
                await asyncio.wait(running[:2])

    def working_tasks(self) -> list[TaskThread]:
        """The tasks that should be making progress."""
        return [one for one in self._tasks.values() if not (one.is_paused or one.is_stopping)]

    def record_counts(self) -> dict[TaskId, int]:
        """The number of records that each running task has handled."""
        return {task: thread.record_count for task, thread in self._tasks.items()}

    def dropped_counts(self) -> dict[tuple[TaskId, str], int]:
        """The number of records that each running task has skipped, by reason."""
        return {(task, reason): count for task, thread in self._tasks.items() for reason, count in thread.dropped.items()}

    def _held(self) -> frozenset[TaskId]:
        return frozenset(self._tasks) | self._connectors.held()

    def _on_config(self, request: Request | None) -> None:
        if isinstance(request, RestartRequest):
            self.restart(request.connector, None if request.includes_tasks else CONNECTOR, only_failed=request.only_failed)
        elif isinstance(request, LevelRequest):
            self.log_levels.change(request)
        self.membership.on_config()
        self._changed.set()

    # Reconciliation

    async def _reconcile(self) -> None:
        while True:
            self._changed.clear()
            self._statuses.generation = self.membership.place.generation
            for task in self._restarts.take_due(_now_ms()):
                # A task that was removed stays failed until `_due` deletes its status.
                if task in self._store.state.configs.tasks_of(task.connector):
                    self._failed.pop(task, None)
            if self._rights.access.has_acls:
                self._apply_rights()
            self._connectors.update(self.membership.place.work)
            due = self._due()
            for task in due.stop | (self._to_restart & self._tasks.keys()):
                self._stop(task)
            self._to_restart.clear()
            stopping_connectors = {task.connector for task in self._stops}
            for one in sorted(due.start):
                if one.connector not in stopping_connectors:
                    self._start(one)
            for task in (due.pause | due.resume) - self._stops.keys():
                self._pause(task, is_paused=task in due.pause)
            self._applied.report(self.membership.place.work, self._tasks.values())
            self.membership.on_given_back()
            await self._something_new()

    def _apply_rights(self) -> None:
        """A revoked task stops gracefully, so that it later resumes after exactly the records that it has delivered."""
        for task, rights in list(self._denied.items()):
            if task not in self._failed or rights.denial() is None:
                self._failed.pop(task, None)
                del self._denied[task]
        for thread in self._tasks.values():
            if denial := thread.rights.denial():
                self._stop(thread.id, denial)

    def _due(self) -> Changes:
        tasks = [one for one in self.membership.place.work if one.task != CONNECTOR]
        for one in self._failed.keys() - set(tasks):
            if one not in self._store.state.configs.tasks_of(one.connector):
                self._statuses.say(one, State.UNASSIGNED)
        self._failed = {one: config for one, config in self._failed.items() if one in tasks}
        generations = self._store.state.configs.generations
        # Tasks of earlier generations are fenced, so they must restart even if their own configuration is unchanged.
        running = {
            one: {} if self._settings.is_exactly_once and thread.plan.generation != generations[one.connector] else thread.plan.config
            for one, thread in self._tasks.items()
        }
        return changes(
            tasks,
            self._store.state.configs,
            running,
            paused=[one for one, thread in self._tasks.items() if thread.is_paused],
            failed=self._failed,
        )

    async def _something_new(self) -> None:
        next_ms = self._restarts.next_ms()
        tick_s = ACL_TICK_S if self._rights.access.has_acls else TICK_S
        wait_s = tick_s if next_ms is None else min(max(next_ms - _now_ms(), 0) / 1_000, tick_s)
        with suppress(TimeoutError):
            async with asyncio.timeout(wait_s):
                await self._changed.wait()

    # Tasks

    def _start(self, task: TaskId) -> None:
        configs = self._store.state.configs
        config = configs.tasks[task]
        rights = TaskRights(self._rights, config)
        self._denied.pop(task, None)
        self._failed.pop(task, None)
        if denial := rights.denial():
            self._fail(task, config, rights.error(denial), rights)
            return
        try:
            connector = self._catalog.find(config["connector.class"])
        except Exception as error:  # the connector's package is not installed on this worker
            self._fail(task, config, error, rights)
            return
        plan = TaskPlan(
            id=task,
            connector=connector,
            config=config,
            worker=self._settings,
            defaults=self._defaults,
            offsets=self._store.state.offsets.of(task.connector),
            used_topics=tuple(self._store.state.statuses.topics.get(task.connector, ())),
            generation=configs.generations[task.connector],
            has_offsets_in_kafka=not isinstance(self._store, MemoryStore) or self._store.offset_store is not None,
            defaults_revision=configs.defaults_revision(task.connector),
            providers=self._providers,
        )
        is_paused = configs.target(task.connector) is TargetState.PAUSED
        self._tasks[task] = TaskThread(plan, self, rights, is_paused=is_paused)

    def _stop(self, task: TaskId, denial: Denial | None = None) -> None:
        """Start to stop a running task, which gets the full shutdown timeout. With a `denial`, it then fails."""
        if task not in self._stops:
            thread = self._tasks[task]
            thread.is_stopping = True
            self._stops[task] = asyncio.create_task(self._await_stop(thread, denial), name=f"stop of {task}")

    async def _await_stop(self, thread: TaskThread, denial: Denial | None) -> None:
        await thread.stop(self._settings.task_shutdown_graceful_timeout_ms / 1_000)
        if thread.is_abandoned:
            self._applied.on_abandoned(thread)
        del self._stops[thread.id], self._tasks[thread.id]
        self._to_restart.discard(thread.id)
        self._statuses.say(thread.id, State.UNASSIGNED)
        if denial is not None:
            self._fail(thread.id, thread.plan.config, thread.rights.error(denial), thread.rights)
        self._changed.set()

    def _pause(self, task: TaskId, *, is_paused: bool) -> None:
        thread = self._tasks[task]
        thread.pause(is_paused)
        self._statuses.say(task, State.PAUSED if is_paused else State.RUNNING, thread.notice, version=thread.plan.connector.version)

    def _fail(self, task: TaskId, config: Config, error: BaseException, rights: TaskRights) -> None:
        self._failed[task] = config
        self._tasks.pop(task, None)
        self._statuses.say(task, State.FAILED, error)
        self._changed.set()
        if rights.denial() is not None:
            self._denied[task] = rights
            log.warning(
                "a task is stopped because its owner lacks a permission",
                extra={"task": str(task), "reason": str(error), "help": "grant that permission, or give the connector another owner"},
            )
            return
        with suppress(SettingError):
            pause_ms = self._restarts.on_failed(task, error, settings_from(ConnectorSettings, config), _now_ms())
            if pause_ms is not None:
                log.info("a task is started again after a pause", extra={"task": str(task), "pause_ms": pause_ms})

    def restart(self, connector: str, task: int | None, *, only_failed: bool) -> None:
        """Restart one local task, the connector itself if `task` is CONNECTOR, or the connector and all its local tasks if it is None."""
        if task in (None, CONNECTOR):
            self._connectors.end(connector)
        for one in [*self._tasks, *self._failed]:
            is_meant = one.connector == connector and task in (None, one.task) and not (only_failed and one in self._tasks)
            if is_meant:
                self._restarts.forget(one)
                self._failed.pop(one, None)
                self._to_restart.add(one)
        self._changed.set()

    def restart_task(self, connector: str, task: int) -> bool:
        """Restart one task. Returns False if it is not assigned to this worker."""
        is_own = TaskId(connector, task) in self.membership.place.work
        if is_own:
            self.restart(connector, task, only_failed=False)
        return is_own

    # Task callbacks

    def on_event(self, thread: TaskThread, event: Event, error: BaseException | None) -> None:
        """See `Owner`. Events from a thread that has been replaced are ignored."""
        if self._tasks.get(thread.id) is not thread:
            return
        if event is Event.RUNNING:
            self._restarts.on_running(thread.id, _now_ms())
            self._statuses.say(thread.id, State.PAUSED if thread.is_paused else State.RUNNING, version=thread.plan.connector.version)
        elif event is Event.PROGRESS and not thread.is_stopping:
            self._statuses.say(thread.id, State.PAUSED if thread.is_paused else State.RUNNING, error, version=thread.plan.connector.version)
        elif event is Event.FAILED and not thread.is_stopping:
            assert error is not None, "a failure has a reason"
            self._fail(thread.id, thread.plan.config, error, thread.rights)

    def on_topic(self, thread: TaskThread, topic: str) -> None:
        if self._settings.topic_tracking_enable:
            self._statuses.uses(thread.id, topic, round(time.time() * 1_000))

    async def store_offsets(self, connector: str, offsets: Offsets) -> None:
        """Raises StoreFailed."""
        if connector not in self._store.state.configs.connectors and any(is_position_key(key) for key, _ in offsets):
            # The last commit of a deleted sink must not bring its positions back.
            return
        await self._resting_sinks.wait_for_status(connector)
        await self._store.write(Kind.OFFSET, [self._store.state.offsets.record(connector, *one) for one in offsets])

    async def _store_entries(self, entries: Mapping[str, tuple[Fields, Fields]]) -> None:
        offsets = self._store.state.offsets
        await self._store.write(Kind.OFFSET, [offsets.record(connector, *entry) for connector, entry in entries.items()])

    async def rest(self, thread: TaskThread, rest: Rest) -> Rested:
        connector = thread.id.connector

        def is_wanted() -> bool:
            request = requests_of(self._store.state.offsets, connector).get(REQUEST)
            is_working = self._tasks.get(thread.id) is thread and not (thread.is_paused or thread.is_stopping)
            return is_working and rest.request_id == ("" if request is None else request.id)

        return await self._resting_sinks.rest(connector, rest, is_wanted)

    async def fence(self, connector: str) -> None:
        """Raises RetriableError."""
        await self._fence(connector)

    async def topic_problem(self, thread: TaskThread, operation: AclOperation, topic: str) -> str:
        """The other connector may be another user's, so it is not named."""
        state = self._store.state
        users = [name for name, topics in state.statuses.topics.items() if topic in topics and name != thread.id.connector]
        kinds = [self._catalog.of(state.configs.connectors[name]) for name in users if name in state.configs.connectors]
        is_shared = any(one is None or not issubclass(one, SinkConnector) for one in kinds)
        return thread.rights.problem(operation, topic) or (f"another connector writes to the topic {topic}" if is_shared else "")

    async def table_requests(self, connector: str) -> dict[str, TableRequest]:
        return requests_of(self._store.state.offsets, connector)

    async def standby_status(self) -> StandbyStatus | None:
        return self._standby_status()

    async def owned_offsets(self, thread: TaskThread) -> dict[bytes, tuple[Fields, Fields]]:
        """Raises RetriableError, StoreFailed."""
        await self._store.catch_up()
        await self._store.catch_up_offsets()
        state = self._store.state
        if self._tasks.get(thread.id) is not thread or state.configs.generations[thread.id.connector] != thread.plan.generation:
            raise RetriableError("the connector's tasks have been reconfigured or reassigned")
        return dict(state.offsets.by_connector.get(thread.id.connector, {}))


def _now_ms() -> int:
    return round(asyncio.get_running_loop().time() * 1_000)
