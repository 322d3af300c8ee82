"""The local state of one task: its backends, and how far each store reflects its changelog.

Invariant: the committed data of a persistent store equals its changelog up to the committed position. Both change in one local
transaction, after Kafka has committed. A crash in between leaves older state, which restoration completes. Uncommitted data never
survives.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Callable, Mapping
from contextlib import closing, suppress
from functools import partial
from typing import final

from odradek.base.errors import CorruptRecords, SettingError
from odradek.base.install_hint import install_command
from odradek.client import TopicPartition
from odradek.client.history.core.position import LogPosition
from odradek.streams.backends.database import CorruptDatabase, Database, OpenDatabase
from odradek.streams.backends.snapshots import Snapshots
from odradek.streams.errors import StoreError
from odradek.streams.processors.task import Task
from odradek.streams.runtime.state.committed_store import CommittedStore
from odradek.streams.runtime.state.local_layout import LocalLayout
from odradek.streams.runtime.state.state_directory import LockedDirectory
from odradek.streams.settings import STATE_BACKEND, StreamsSettings
from odradek.streams.stores.backend import Backend, MemoryBackend
from odradek.streams.stores.held_writes import HeldWrites
from odradek.streams.stores.indexed import IndexedStore
from odradek.streams.stores.open_transaction import OpenTransaction
from odradek.streams.stores.store import StoreSpec

log = logging.getLogger("odradek.streams")

NewCore = Callable[[Callable[[StoreSpec], Backend]], Task]


def database_kind(settings: StreamsSettings, *, has_snapshots: bool = False) -> OpenDatabase:
    """The class that `state.backend` selects. Raises SettingError if its library is not installed."""
    if has_snapshots or settings[STATE_BACKEND] == "sqlite":
        from odradek.streams.backends.sqlite import SqliteDatabase
        from odradek.streams.backends.write_buffers.database import BufferedDatabase

        return partial(SqliteDatabase, is_shared=True) if has_snapshots else BufferedDatabase
    try:
        from odradek.streams.backends.rocksdb import RocksDatabase
    except ImportError as error:
        raise SettingError(f"state.backend=rocksdb needs rocksdict: {install_command('rocksdb')}") from error
    return RocksDatabase


@final
class TaskState:
    """Outlives the task's roles, so that a standby becomes active, and an active task a standby, without another restoration."""

    def __init__(
        self,
        name: str,
        changelogs: Mapping[TopicPartition, StoreSpec],
        persistent: frozenset[str],
        *,
        isolated: frozenset[str],
        layout: LocalLayout,
        try_lock: Callable[[], LockedDirectory | None],
        open_database: OpenDatabase,
        new_core: NewCore,
    ) -> None:
        """`persistent` names the stores that are kept on disk, and `isolated` those that get a `CommittedStore`."""
        self.name = name
        self.changelogs = changelogs
        # The next offset to apply from each changelog, and the id of the topic that it belongs to. An empty store has neither.
        self.positions: dict[TopicPartition, int] = {}
        self.topic_ids: dict[TopicPartition, str] = {}
        # What is known of each changelog's history. It can end before the position.
        self.histories: dict[TopicPartition, LogPosition] = {}
        # Whether the stores may have updates that `positions` does not cover, or that Kafka has not committed.
        self.is_dirty = False
        self.is_open = False
        # The window stores that were restored from a changelog whose start had expired, until the task starts.
        self.trimmed_stores: set[str] = set()
        # For the stores with an expiring changelog: the time of the oldest entry that the active task's last commit has kept.
        self.committed_live_from_ms: dict[str, int] = {}
        self._expiring_stores = [spec.name for spec in changelogs.values() if spec.has_expiring_changelog]
        # The source topics that have restored a store although retention had deleted their start.
        self.trimmed_sources: set[TopicPartition] = set()
        # When the state on disk was last used before it was opened, until that has been checked.
        self.unused_since_ms: int | None = None
        # Empty unless the task is running.
        self.committed_stores: dict[str, CommittedStore] = {}
        self._persistent = persistent
        self._isolated = isolated
        self._layout = layout
        self._try_lock = try_lock
        self._open_database = open_database
        self._new_core = new_core
        self._directory: LockedDirectory | None = None
        self._database: Database | None = None
        self._memory: dict[str, Backend] = {}
        self._core: Task | None = None
        self._transactions: dict[str, OpenTransaction] = {}
        self._held: list[HeldWrites | CommittedStore] = []

    def try_open(self) -> bool:
        """Return False while another worker of the instance still holds the directory."""
        if not self.is_open and self._persistent:
            self._directory = self._directory or self._try_lock()
            if self._directory is None:
                return False
            try:
                self._database = self._open_database(self._directory.path, self._persistent)
                self._load_checkpoint()
                if store := self._layout.changed_store(self._directory.path, self._database):
                    self.wipe(f"the layout of the store {store} has changed")
                self._layout.save(self._directory.path)
            except (CorruptDatabase, CorruptRecords) as error:
                self.wipe(str(error))
            self.unused_since_ms = self._directory.last_used_ms()
            self._directory.mark_used()
        self.is_open = True
        return True

    def stored_positions(self) -> dict[TopicPartition, int]:
        """Read the checkpoint of a state that is not open. Empty if another worker holds it, or if it cannot be read."""
        if not self._persistent or (directory := self._try_lock()) is None:
            return {}
        try:
            with closing(self._open_database(directory.path, self._persistent)) as database:
                rows = json.loads(database.checkpoint() or b"[]")
        except StoreError:
            return {}
        finally:
            directory.release()
        return {one: row[-1] for row in rows if (one := TopicPartition(*row[:2])) in self.changelogs}

    def _load_checkpoint(self) -> None:
        self.positions, self.topic_ids, self.histories = {}, {}, {}
        data = None if self._database is None else self._database.checkpoint()
        for topic, index, store, kind, identity, position in json.loads(data or b"[]"):
            spec = self.changelogs.get(changelog := TopicPartition(topic, index))
            if spec is None or (spec.name, spec.kind) != (store, kind) or store not in self._persistent:
                self.wipe(f"the topology no longer has the persistent {kind} store {store} in this task")
                return
            topic_id, _, history = identity.partition(":")
            self.positions[changelog], self.topic_ids[changelog] = position, topic_id
            self.histories[changelog] = LogPosition.parse(position, history)

    def persistent_changelogs(self) -> dict[TopicPartition, StoreSpec]:
        """The changelogs whose positions the checkpoint has."""
        return {one: spec for one, spec in self.changelogs.items() if spec.name in self._persistent and one in self.positions}

    def log_position(self, changelog: TopicPartition) -> LogPosition:
        return self.histories.get(changelog, LogPosition(0)).at(self.positions[changelog])

    def _identity(self, changelog: TopicPartition) -> str:
        """Releases without histories take this for another topic's id, and restore the state."""
        return f"{self.topic_ids.get(changelog, '')}:{self.log_position(changelog).history}"

    @property
    def core(self) -> Task:
        """The stores and operators over this state. `release_core` and `wipe` replace the object."""
        if self._core is None:
            assert self.is_open, "the state was opened"
            self._core = self._new_core(self._backend)
        return self._core

    def _backend(self, spec: StoreSpec) -> Backend:
        backend = self._storage(spec)
        if spec.name in self._isolated:
            backend = self._transactions[spec.name] = OpenTransaction(backend)
        return backend

    def _storage(self, spec: StoreSpec) -> Backend:
        if self._database is not None and spec.name in self._persistent:
            return self._database.backend(spec.name)
        return self._memory.setdefault(spec.name, MemoryBackend())

    def hide_uncommitted(self) -> None:
        """Let queries see only commits. Snapshots already do that for indexed stores, for a transaction of any size."""
        core = self.core
        self.committed_stores = {name: CommittedStore(core, name, transaction) for name, transaction in self._transactions.items()}
        self._held = list(self.committed_stores.values())
        if self.snapshots is None:
            self._held += [store.hold_writes() for store in core.stores.values() if isinstance(store, IndexedStore)]

    def _drop_core(self) -> None:
        self._core = None
        self._transactions = {}
        self.committed_stores = {}
        self._held = []

    @property
    def uncommitted_bytes(self) -> int:
        size_bytes = 0 if self._database is None else self._database.uncommitted_bytes
        for writes in self._held:
            size_bytes += writes.size_bytes
        return size_bytes

    @property
    def snapshots(self) -> Snapshots | None:
        return None if self._database is None else self._database.snapshots

    def start_loading(self) -> None:
        if self._database is not None:
            self._database.start_loading()

    @property
    def is_commit_wasteful(self) -> bool:
        return self._database is not None and self._database.is_commit_wasteful

    def commit(self) -> None:
        """Make the data and `positions` durable. Kafka must have committed the changelog records up to `positions`."""
        for writes in self._held:
            writes.release()
        if self._database is not None:
            kept = self.persistent_changelogs().items()
            rows = [(*one, spec.name, spec.kind, self._identity(one), self.positions[one]) for one, spec in kept]
            self._database.commit(json.dumps(rows).encode())
        self.is_dirty = False

    def note_committed_expiry(self) -> None:
        """Call this when Kafka has committed everything that the active task has processed."""
        if self._expiring_stores:
            self.committed_live_from_ms = {name: self.core.stores[name].earliest_live_time() for name in self._expiring_stores}

    def release_core(self) -> None:
        """Drop the operators and caches of a task that has stopped, and whatever it wrote after its last commit."""
        self.committed_live_from_ms = {}
        self._drop_core()
        self.positions = {one: position for one, position in self.positions.items() if self.changelogs[one].uses_backend}
        if self._database is not None:
            self._database.rollback()
        if self.is_dirty:
            # In-memory stores cannot roll back, so they are restored from the start.
            self._memory.clear()
            self._load_checkpoint()
            self.is_dirty = False

    def discard_uncommitted(self) -> None:
        """Return a state that was being restored to its last commit."""
        self.is_dirty = True
        self.release_core()

    def wipe(self, reason: str) -> None:
        """Delete all data, so that the stores are restored from the start."""
        log.warning("discarding the local state of a task", extra={"task": self.name, "reason": reason})
        self._drop_core()
        self._memory, self.positions, self.topic_ids, self.is_dirty = {}, {}, {}, False
        self.histories = {}
        if self._directory is not None:
            self._close_database()
            self._directory.clear()
            self._layout.save(self._directory.path)
            self._database = self._open_database(self._directory.path, self._persistent)

    def _close_database(self) -> None:
        database, self._database = self._database, None
        if database is not None:
            database.close()

    def mark_used(self) -> None:
        """Restart `state.cleanup.delay.ms`."""
        if self._directory is not None:
            self._directory.mark_used()

    def close(self) -> None:
        """Discard what is not committed, and unlock the directory. `state.cleanup.delay.ms` counts from now."""
        is_corrupt = self._database is not None and self._database.is_corrupt
        self._drop_core()
        self._memory, self.is_open = {}, False
        self._close_database()
        directory, self._directory = self._directory, None
        if directory is not None:
            with suppress(OSError):
                if is_corrupt:
                    directory.clear()
                directory.mark_used()
            directory.release()
