"""Shows queries the last commit of a store, while its task has uncommitted updates.

The task's own store object has those updates in its cache and in its times. Queries therefore get a second object of the same class,
which is opened on the committed entries.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import cached_property
from typing import Final, final

from odradek.streams.context import TaskContext
from odradek.streams.processors.task import Task
from odradek.streams.stores.open_transaction import OpenTransaction
from odradek.streams.stores.store import StateStore, StoreContext

_CACHE_BYTES_MAX: Final = 1 << 20


@final
class CommittedStore:
    """Create this before the task starts. `transaction` is the backend of the task's store."""

    def __init__(self, core: Task, name: str, transaction: OpenTransaction) -> None:
        own = core.context
        self._core = core
        self._store = core.stores[name]
        self._transaction = transaction
        self._context = TaskContext(own.application_id, own.task_id, own.partition, own.now_ms)
        self._time_limit = self._store.time_limit
        self._is_outdated = True
        transaction.commit()

    @property
    def size_bytes(self) -> int:
        return self._transaction.size_bytes

    def release(self) -> None:
        """Kafka has committed all updates of the store."""
        self._transaction.commit()
        self._time_limit = self._store.time_limit
        self._is_outdated = True

    def for_query(self, committed_values: Mapping[str, int], *, is_dirty: bool) -> StateStore | None:
        """Return None if the query has to wait for the next commit. `committed_values` is the offset metadata of the last one."""
        self._transaction.is_queried = True
        if not is_dirty:
            return self._store
        if not self._transaction.is_commit_readable:
            return None
        reader = self._reader
        if self._is_outdated:
            self._context.offset_metadata.clear()
            self._context.offset_metadata.update(committed_values)
            reader.time_limit = self._time_limit
            reader.reload()
            self._is_outdated = False
        elif reader.cache_bytes() > _CACHE_BYTES_MAX:
            reader.evict()
        return reader

    @cached_property
    def _reader(self) -> StateStore:
        core, name = self._core, self._store.name
        context = StoreContext(
            self._context,
            self._transaction.committed,
            core.topology.changelog_topic(name),
            is_logged=False,
            is_cached=False,
            follows_java=core.environment.follows_java,
        )
        return core.sub_topology.stores[name].open(context)
