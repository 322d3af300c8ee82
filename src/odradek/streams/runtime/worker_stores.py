"""Gives queries the stores of one worker's tasks."""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import final

from odradek.streams.backends.snapshots import Snapshots
from odradek.streams.runtime.running_task import RunningTask
from odradek.streams.runtime.task_factory import TaskFactory
from odradek.streams.runtime.task_set import TaskSet
from odradek.streams.stores.store import StateStore


@final
class WorkerStores:
    """The methods return a store's instances by partition. They are valid only until the next `await`."""

    def __init__(self, factory: TaskFactory, tasks: Callable[[], TaskSet | None], request_commit: Callable[[], None]) -> None:
        """`tasks` returns None until the worker has started."""
        self._factory = factory
        self._tasks = tasks
        self._request_commit = request_commit

    def local(self, name: str, *, include_stale: bool = False) -> dict[int, StateStore]:
        """A running task's store includes updates that are not committed. A global store is partition 0.

        With `include_stale`, standbys and restoring tasks count too.
        """
        if name in self._factory.global_stores:
            return {0: self._factory.global_stores[name]}
        tasks = self._tasks()
        if tasks is None:
            return {}
        states = tasks.states.items()
        usable = ((task_id, state) for task_id, state in states if task_id in tasks.running or (include_stale and state.is_open))
        return {task_id.partition: state.core.stores[name] for task_id, state in usable if name in state.core.stores}

    def visible(self, name: str, *, include_stale: bool = False) -> dict[int, StateStore] | None:
        """Like `local`, but with exactly-once, a store shows its last commit.

        None means that the last commit is unreadable. The worker then commits immediately, and the caller retries.
        """
        stores = self.local(name, include_stale=include_stale)
        if not stores or name not in self._factory.isolated_stores:
            return stores
        is_readable = True
        for task in self._running():
            committed = task.state.committed_stores.get(name)
            if committed is None:
                continue
            store = committed.for_query(task.committed_values, is_dirty=task.state.is_dirty)
            if store is None:
                is_readable = False
            else:
                stores[task.id.partition] = store
        if not is_readable:
            self._request_commit()
        return stores if is_readable else None

    def snapshots(self, name: str) -> dict[int, Snapshots]:
        """The snapshots of the running tasks that have the store."""
        return {task.id.partition: task.state.snapshots for task in self._running() if task.state.snapshots and name in task.core.stores}

    def mark_dirty(self, name: str) -> None:
        """Make the next commit save what a caller has written to the backends of the store."""
        for task in self._running():
            task.state.is_dirty |= name in task.core.stores

    def _running(self) -> Collection[RunningTask]:
        tasks = self._tasks()
        return () if tasks is None else tasks.running.values()
