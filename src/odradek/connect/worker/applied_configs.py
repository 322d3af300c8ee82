"""Reports when a database source has no task with an earlier configuration, which could publish a newly excluded column or table.

The worker that has the source's task writes the configuration's revision to the status topic, after its earlier tasks have ended. The
report stays true, because `core.reconciling` starts no such task again. A stopped source has no task, so its connector's worker reports.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import final

from odradek.connect.core.configs import CONNECTOR, TaskId
from odradek.connect.core.reconciling import has_catalog, is_outdated
from odradek.connect.launching.task_thread import TaskThread
from odradek.connect.store.state import Store
from odradek.connect.worker.status_writer import StatusWriter


@final
class AppliedConfigs:
    """The worker's loop calls `report` after every change."""

    def __init__(self, store: Store, statuses: StatusWriter) -> None:
        self._store = store
        self._statuses = statuses
        self._abandoned: list[TaskThread] = []

    def on_abandoned(self, thread: TaskThread) -> None:
        """A task that did not stop in time can still write what it is reading."""
        self._abandoned.append(thread)

    def report(self, work: Collection[TaskId], running: Collection[TaskThread]) -> None:
        state = self._store.state
        self._abandoned = [thread for thread in self._abandoned if thread.is_alive]
        threads = [*running, *self._abandoned]
        outdated = {thread.id.connector for thread in threads if is_outdated(thread.id, thread.plan.config, state.configs)}
        for task in work:
            name = task.connector
            if name in outdated or not has_catalog(state.configs.connectors.get(name, {})):
                continue
            # A task keeps its status until it has stopped.
            if task.task == CONNECTOR and (state.configs.tasks_of(name) or state.statuses.tasks_of(name)):
                continue
            self._statuses.report_applied(name, state.configs.revisions[name])
