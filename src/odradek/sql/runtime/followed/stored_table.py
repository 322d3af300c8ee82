"""The persistent copy of a database source's table.

The copy starts again if it is damaged, or could differ from a new read of the topic: after a restore, a new topic, partition or primary
key, a moved log start, or a compaction that may have removed an unread delete. For a new column, it reads again only from the first event
that has the column's field.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple, final

import pyarrow as pa

from odradek.services.core.completeness import Cause
from odradek.services.upstream.completeness import TableTopic
from odradek.sql.engines.columnar import checkpoints
from odradek.sql.engines.columnar.block_files import FILE_BYTES_MIN, BlockFile, CopyDirectory, DamagedCopy
from odradek.sql.engines.columnar.checkpoints import CopyState, Following
from odradek.sql.engines.columnar.index_upkeep import IndexBuilder, IndexUpkeep
from odradek.sql.engines.columnar.table_layout import TableLayout, captured_names, key_signature
from odradek.sql.engines.columnar.table_snapshot import Progress, TableSnapshot
from odradek.sql.engines.columnar.table_writer import TableWriter
from odradek.sql.errors import SqlError
from odradek.sql.faults import INCOMPLETE, Finding
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.runtime.followed.table_log import HistoryLost, TableLog, TopicAccess
from odradek.sql.runtime.followed.versions import TableState

log = logging.getLogger("odradek.sql")

CHECKPOINT_INTERVAL_MS: Final = 30_000
# See `TableLog.may_lack_deletes`. It covers a restart.
TRUSTED_MS: Final = 600_000
# A copy whose first pass may have missed a delete is built again after this time.
_REBUILD_MS: Final = 60_000


class TopicFacts(NamedTuple):
    """What an inspection has found. `log_starts` is by partition."""

    topic: TableTopic
    topic_id: str
    log_starts: dict[int, int]


@final
class StoredTable:
    """One thread at a time may use it. The methods block, and raise SqlError and ClientError. `log` is None until it is opened."""

    def __init__(
        self, name: str, directory: CopyDirectory, index_builder: IndexBuilder, now_ms: Callable[[], int], on_discard: Callable[[str], None]
    ) -> None:
        self._indexes = IndexUpkeep(index_builder, directory)
        self._on_discard = on_discard
        self.name = name
        self.directory = directory
        self.log: TableLog | None = None
        self.build_count = 0
        self.facts: TopicFacts
        self._formats: Formats
        self._now_ms = now_ms
        self._is_loaded = False
        self._saved: Progress | None = None
        self._saved_ms = now_ms()
        self._findings: tuple[Finding, ...] = ()
        # When the first pass turned out to be unreliable.
        self._lost_deletes_ms: int | None = None
        self._state: TableState | None = None

    def open(self, source: Source, facts: TopicFacts, formats: Formats) -> None:
        """Load the checkpoint, adapt the copy to the latest definition, or start a new copy. The caller then checks its history."""
        self.facts, self._formats = facts, formats
        try:
            self._reopen(source)
        except DamagedCopy as error:
            self.discard(error.message, logging.WARNING)
        if self.log is not None and self.log.state.log_starts != facts.log_starts:
            self.discard("its topic was restored, replaced, extended or truncated")
        if self._lost_deletes_ms is not None and not 0 <= self._now_ms() - self._lost_deletes_ms <= _REBUILD_MS:
            self.discard("compaction may have removed a delete that it had yet to read")
        if self.log is None:
            self.log = self._new_log(source)
        warnings = facts.topic.causes_by_warning(max(facts.log_starts.values()))
        self._findings = tuple(Finding(text, INCOMPLETE if cause is Cause.DELETED else None) for text, cause in warnings.items())

    def _reopen(self, source: Source) -> None:
        if not self._is_loaded:
            self._is_loaded = True
            state = checkpoints.load(self.directory)
            self._saved = None if state is None else state.progress
        elif self.log is not None and self.log.writer.snapshot.source is not source:
            state = checkpoints.state_of(self.log.writer.snapshot, self.log.state)
        else:
            return
        if state is None:
            return
        if state.key_signature != key_signature(source):
            self.discard("its primary key has changed")
        else:
            self._adapt(state, source)

    def _adapt(self, state: CopyState, source: Source) -> None:
        layout = TableLayout(source, captured_names(source), state.columns, state.next_number)
        adapted = self._log_of(checkpoints.snapshot_of(state, layout, self._indexes), state.following)
        for name, column in layout.stored.items():
            starts = state.progress.field_starts.get(name.upper())
            if column.number < state.next_number or starts is None:
                continue
            if starts == state.following.log_starts:
                self.discard(f"its column {name} has changed")
                return
            adapted.rewind(starts)
        if state.progress.unreadable_from is not None:
            # Only the memory of the previous log had those records.
            adapted.rewind(adapted.writer.offsets)
        self.log = adapted

    def _new_log(self, source: Source) -> TableLog:
        starts = self.facts.log_starts
        state = Following(
            log_starts=starts,
            histories={partition: (start, "") for partition, start in starts.items()},
            complete_offsets=starts,
            complete_ms=self._now_ms(),
            tombstone_ms=self.facts.topic.retention.tombstone_ms,
        )
        self.build_count += 1
        empty = TableSnapshot(TableLayout(source, captured_names(source)), [], Progress(offsets=starts, record_ends=starts))
        return self._log_of(empty, state)

    def _log_of(self, snapshot: TableSnapshot, state: Following) -> TableLog:
        writer = TableWriter(snapshot, partial(_stored, self.directory), self._formats, len(state.log_starts), self._indexes)
        return TableLog(writer, state, self.save_if_due, self.facts.topic_id)

    def discard(self, reason: str, level: int = logging.INFO) -> None:
        """The caller has to open the table again."""
        log.log(level, "the copy of a table is rebuilt", extra={"table": self.name, "reason": reason})
        self.log = self._state = self._lost_deletes_ms = None
        self.directory.remove_checkpoint()
        self._on_discard(self.name)

    def advance(self, until: Mapping[int, int], listed_ms: int | None, access: TopicAccess) -> bool:
        """See `TableLog.advance`. This can discard the copy. With `listed_ms`, the topic ended at those offsets at that time."""
        table_log = self.log
        assert table_log is not None, "the table is open"
        try:
            has_gaps = table_log.advance(until, access)
        except HistoryLost as lost:
            self.discard(str(lost))
            return False
        except DamagedCopy as error:
            self.discard(error.message, logging.WARNING)
            return False
        if table_log.may_lack_deletes(self.facts.topic, access.topics, self._now_ms(), TRUSTED_MS):
            if not table_log.state.is_first_pass or not self.build_count:
                self.discard("compaction may have removed a delete that it had yet to read")
                return False
            self._lost_deletes_ms = self._now_ms()
            self.directory.remove_checkpoint()
        if listed_ms is not None:
            table_log.note_complete(self.facts.topic, listed_ms)
        return has_gaps

    def state(self) -> TableState:
        """The result stays the same object until the table changes. This does not block."""
        assert self.log is not None, "the table is open"
        snapshot, unreadable, findings = self.log.writer.snapshot, self.log.unreadable.remaining, self._findings
        if self._lost_deletes_ms is not None:
            findings = (*findings, Finding(Cause.TOMBSTONES.message(snapshot.source.topic), INCOMPLETE))
        known = self._state
        if known is None or known.snapshot is not snapshot or known.findings != findings:
            known = self._state = TableState(snapshot, self._formats, findings, unreadable, self.build_count)
        return known

    @property
    def needs_checkpoint(self) -> bool:
        if self.log is None or self._lost_deletes_ms is not None or self.log.writer.snapshot.progress is self._saved:
            return False
        return not 0 <= self._now_ms() - self._saved_ms < CHECKPOINT_INTERVAL_MS

    def save_if_due(self) -> None:
        """Raises DamagedCopy."""
        if self.needs_checkpoint:
            self._save()

    def _save(self) -> None:
        if self.log is None or self._lost_deletes_ms is not None:
            return
        writer = self.log.writer
        self._saved_ms = self._now_ms()
        writer.restart(checkpoints.save(self.directory, writer.commit(), self.log.state))
        self._saved = writer.snapshot.progress
        self._state = None

    def close(self, *, saves: bool) -> None:
        self._indexes.close()
        if saves and self._is_loaded:
            # The previous checkpoint stays valid.
            with suppress(SqlError):
                self._save()
            # The traceback of a failed query can still refer to files with rows that were deleted since.
            self.directory.remove_unlisted()
        self.log = self._state = None


def _stored(directory: CopyDirectory, batch: pa.RecordBatch) -> pa.RecordBatch | BlockFile:
    return batch if batch.nbytes < FILE_BYTES_MIN else directory.write(batch)
