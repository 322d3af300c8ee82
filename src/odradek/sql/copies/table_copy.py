"""The persistent copy of a database source's table.

The copy starts again if it is damaged, or could differ from a new read of the topic: after a restore, a new topic, partition or primary
key, a moved log start, or a compaction that may have removed an unread delete. For a new column, it reads again only from the first event
that has the column's field.
"""

from __future__ import annotations

import logging
import shutil
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from typing import Final, TypeVar, final

import pyarrow as pa

from odradek.client.history.completeness import TableTopic
from odradek.client.history.core.completeness import Cause
from odradek.sql.adhoc.sources import ColumnBatch
from odradek.sql.catalog.model import Source
from odradek.sql.copies import checkpoints
from odradek.sql.copies.block_files import BlockFile, CopyDirectory, DamagedCopy
from odradek.sql.copies.checkpoints import Following
from odradek.sql.copies.table_layout import ALL_KEYS, TableLayout, captured_names, key_signature
from odradek.sql.copies.table_snapshot import KeyRanges, Progress, TableSnapshot
from odradek.sql.copies.table_writer import TableWriter
from odradek.sql.copies.topic_follower import TopicAccess, TopicFollower, log_starts
from odradek.sql.errors import SqlError
from odradek.sql.faults import IncompleteResult
from odradek.sql.formats.codecs import Formats

log = logging.getLogger("odradek.sql")

T = TypeVar("T")

# A smaller block stays in memory until the next checkpoint.
FILE_BYTES_MIN: Final = 128 << 10
CHECKPOINT_INTERVAL_MS: Final = 30_000
_CHECK_INTERVAL_S: Final = 0.1


@dataclass(slots=True)
class Published:
    """A snapshot for lookups: when its log's history was checked, and when the log was last known to end there."""

    snapshot: TableSnapshot
    checked_ms: int
    current_ms: int


@final
class TableCopy:
    """The readers of all users share it, each from its own thread. The caller authorizes them. The methods raise SqlError and ClientError.

    Any thread may set `source` to the table's latest definition. See `TopicFollower.may_lack_deletes` for `trusted_ms`.
    """

    def __init__(self, source: Source, directory: CopyDirectory, now_ms: Callable[[], int], trusted_ms: int) -> None:
        self.source = source
        # Once this is set, each pass that ends with a transaction and finds no fault publishes its result.
        self.serves_lookups = False
        self.published: Published | None = None
        self.build_count = 0
        self._directory = directory
        self._now_ms = now_ms
        self._trusted_ms = trusted_ms
        self._lock = threading.Lock()
        self._follower: TopicFollower | None = None
        self._is_loaded = False
        self._is_closed = False
        self._saved: Progress | None = None
        self._saved_ms = now_ms()

    @property
    def is_busy(self) -> bool:
        return self._lock.locked()

    def note_ends(self, ends: Mapping[int, int], ends_ms: int) -> int:
        """Take the end offsets that the topic had at this time, and return the lag. This does not block."""
        follower, published = self._follower, self.published
        if follower is None:
            return sum(ends.values())
        if published is not None and published.snapshot.offsets == ends:
            published.current_ms = ends_ms
        if follower.state.complete_offsets == ends:
            follower.state.complete_ms = ends_ms
        offsets = follower.writer.snapshot.offsets
        return sum(abs(end - offsets.get(partition, 0)) for partition, end in ends.items())

    def read(self, source: Source, names: Sequence[str], key_ranges: KeyRanges, access: TopicAccess) -> Iterator[ColumnBatch]:
        """Catch up, and return the rows for a query that was planned with `source`."""
        return self.checked(source, names, key_ranges, access).select(names, key_ranges)

    def checked(self, source: Source, names: Sequence[str], key_ranges: KeyRanges, access: TopicAccess) -> TableSnapshot:
        """Like `read`, but the caller selects the rows."""
        source.check_captured(names)

        def check(snapshot: TableSnapshot) -> TableSnapshot:
            if not snapshot.layout.serves(source, names):
                raise IncompleteResult(f"The columns of {source.name} have changed during this query. Run the query again.")
            snapshot.verify(key_ranges, access.run.check)
            snapshot.report(names, snapshot.offsets, access.formats, access.run)
            return snapshot

        return self._use(access, check, reports_unreadable=True)

    def snapshot(self, access: TopicAccess) -> TableSnapshot | None:
        """Catch up, and return the rows unless the topic has unreadable records or may have lost deletes."""

        def verified(snapshot: TableSnapshot) -> TableSnapshot | None:
            snapshot.verify(ALL_KEYS, access.run.check)
            return snapshot if self._follower is not None and snapshot.progress.unreadable_from is None else None

        return self._use(access, verified)

    def advance(self, access: TopicAccess) -> None:
        self._use(access, lambda _: self._save_if_due())

    @contextmanager
    def _locked(self, check: Callable[[], None]) -> Iterator[None]:
        while not self._lock.acquire(timeout=_CHECK_INTERVAL_S):
            check()
        try:
            yield
        finally:
            self._lock.release()

    def _use(self, access: TopicAccess, use: Callable[[TableSnapshot], T], *, reports_unreadable: bool = False) -> T:
        started_ms = self._now_ms()
        topic = access.topics.table_topic(self.source)
        with self._locked(access.run.check):
            if self._is_closed:
                raise SqlError(f"The table {self.source.name} was dropped, or the server is stopping.")
            try:
                return use(self._pass(topic, access, started_ms, reports_unreadable))
            except DamagedCopy as error:
                self._discard(error.message, logging.WARNING)
            return use(self._pass(topic, access, started_ms, reports_unreadable))

    def _pass(self, topic: TableTopic, access: TopicAccess, started_ms: int, reports_unreadable: bool) -> TableSnapshot:
        published = None
        try:
            snapshot = self._caught_up(topic, access, started_ms, reports_unreadable)
            is_whole = access.ends is not None and not access.ends.has_timed_out
            if self.serves_lookups and is_whole and not access.run.warnings() and not snapshot.has_faults(access.formats):
                published = Published(snapshot, started_ms, started_ms)
            return snapshot
        finally:
            self.published = published

    def _caught_up(self, topic: TableTopic, access: TopicAccess, started_ms: int, reports_unreadable: bool) -> TableSnapshot:
        self._open(access.formats)
        if self._follower is not None and not self._follower.can_continue(access.topics):
            self._discard("its topic was restored, replaced, extended or truncated")
        while True:
            is_new = self._follower is None
            follower = self._follower = self._follower or self._new_follower(topic, access)
            if reports_unreadable and follower.writer.snapshot.progress.unreadable_from is not None:
                # Each query has its own rules for reporting such a record.
                follower.rewind(follower.writer.offsets)
            follower.catch_up(access)
            if not follower.may_lack_deletes(topic, access.topics, self._now_ms(), self._trusted_ms):
                follower.note_complete(topic, started_ms)
                return follower.writer.snapshot
            self._discard("compaction may have removed a delete that it had yet to read")
            if is_new:
                access.run.report_fault(Cause.TOMBSTONES.message(self.source.topic))
                return follower.writer.snapshot

    def _new_follower(self, topic: TableTopic, access: TopicAccess) -> TopicFollower:
        source = self.source
        starts = log_starts(access.topics.whole_ranges(source.topic))
        state = Following(
            log_starts=starts,
            histories={partition: (start, "") for partition, start in starts.items()},
            complete_offsets=starts,
            complete_ms=self._now_ms(),
            tombstone_ms=topic.retention.tombstone_ms,
        )
        self.build_count += 1
        empty = TableSnapshot(TableLayout(source, captured_names(source)), [], Progress(offsets=starts, record_ends=starts))
        return self._following(empty, state, access.formats)

    def _following(self, snapshot: TableSnapshot, state: Following, formats: Formats) -> TopicFollower:
        writer = TableWriter(snapshot, partial(_stored, self._directory), formats, len(state.log_starts))
        return TopicFollower(writer, state, self._save_if_due)

    def _open(self, formats: Formats) -> None:
        """Load the checkpoint, or adapt the copy to a new definition of its table."""
        if not self._is_loaded:
            self._is_loaded = True
            state = checkpoints.load(self._directory)
            self._saved = None if state is None else state.progress
        elif self._follower is not None and self._follower.writer.snapshot.source is not self.source:
            state = checkpoints.state_of(self._follower.writer.snapshot, self._follower.state)
        else:
            return
        source = self.source
        if state is None:
            return
        if state.key_signature != key_signature(source):
            self._discard("its primary key has changed")
            return
        layout = TableLayout(source, captured_names(source), state.columns, state.next_number)
        follower = self._following(TableSnapshot(layout, state.blocks, state.progress), state.following, formats)
        for name, column in layout.stored.items():
            starts = state.progress.field_starts.get(name.upper())
            if column.number < state.next_number or starts is None:
                continue
            if starts == state.following.log_starts:
                self._discard(f"its column {name} has changed")
                return
            follower.rewind(starts)
        self._follower = follower

    def _discard(self, reason: str, level: int = logging.INFO) -> None:
        log.log(level, "the copy of a table is rebuilt", extra={"table": self.source.name, "reason": reason})
        self._follower = self.published = None
        self._directory.remove_checkpoint()

    @property
    def needs_checkpoint(self) -> bool:
        return self._has_unsaved_changes and not 0 <= self._now_ms() - self._saved_ms < CHECKPOINT_INTERVAL_MS

    @property
    def _has_unsaved_changes(self) -> bool:
        follower = self._follower
        return follower is not None and follower.writer.snapshot.progress is not self._saved

    def _save_if_due(self) -> None:
        if self.needs_checkpoint:
            self._save()

    def _save(self) -> None:
        follower = self._follower
        if follower is None or follower.has_diverged:
            return
        self._saved_ms = self._now_ms()
        follower.writer.restart(checkpoints.save(self._directory, follower.writer.commit(), follower.state))
        self._saved = follower.writer.snapshot.progress

    def close(self, *, keeps_files: bool) -> None:
        """This waits for the current reader."""
        with self._lock:
            self._is_closed = True
            if not keeps_files:
                shutil.rmtree(self._directory.path, ignore_errors=True)
            elif self._is_loaded:
                # The previous checkpoint stays valid.
                with suppress(SqlError):
                    self._save()
                # The traceback of a failed query can still refer to files with rows that were deleted since.
                self._directory.remove_unlisted()
            self._directory.close()
            self._follower = self.published = None


def _stored(directory: CopyDirectory, batch: pa.RecordBatch) -> pa.RecordBatch | BlockFile:
    return batch if batch.nbytes < FILE_BYTES_MIN else directory.write(batch)
