"""The rows of a materialized view or a Debezium table, as a reader of its topic has them. EMIT CHANGES and subscriptions both use this.

The rows are kept in a temporary database, so their number does not affect memory.
"""

from __future__ import annotations

import pickle
import sqlite3
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import asynccontextmanager, closing, contextmanager
from typing import Any, Final, NamedTuple, final

from odradek.base.identifiers import LATEST_TIMESTAMP
from odradek.changes.order import PARTITION, supersedes
from odradek.client import Consumer, ConsumerRecord, TopicPartition
from odradek.client.history.consumer_history import ConsumerHistory
from odradek.services.upstream.latest_records import LatestRecords
from odradek.sql.engines.adhoc.run import picker
from odradek.sql.errors import FormatError, LimitExceeded
from odradek.sql.faults import INCOMPLETE, Finding
from odradek.sql.language.binder import tree
from odradek.sql.language.binder.semantics import semantics_of
from odradek.sql.language.catalog.model import PSEUDO_COLUMNS, Source
from odradek.sql.language.codegen.writer import failing
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.formats.key_checks import AMBIGUOUS_KEYS
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.rows.change_rows import ChangeRow, ChangeRows
from odradek.sql.language.rows.source_rows import key_reader, source_columns, warning_reader
from odradek.sql.language.syntax.queries import Select
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import Row
from odradek.sql.runtime.server.settings import PUSH_STATE_BYTES
from odradek.sql.serving.reads.bound_queries import bind_query
from odradek.sql.serving.reads.ksqldb_statements import for_binder, ksqldb_table, result_columns
from odradek.sql.serving.reads.projection import Projection, combined

BATCH_ROWS: Final = 500


class OpenTopic(NamedTuple):
    """A consumer at the start of a topic, and the end offsets of its first snapshot."""

    consumer: Consumer
    history: ConsumerHistory
    ends: dict[TopicPartition, int]


@asynccontextmanager
async def open_topic(consumer: Consumer, partitions: Sequence[TopicPartition]) -> AsyncIterator[OpenTopic]:
    """A poll raises LogDiverged if the topic is restored or replaced."""
    async with consumer:
        history = consumer.track_history()
        ends = await consumer.offsets_at(LATEST_TIMESTAMP, partitions)
        # This comes last, so that the caller can observe `history` before the first fetch.
        await consumer.assign(partitions)
        yield OpenTopic(consumer, history, ends)


@final
class FollowedRows:
    """`select` only filters and projects `source`. `report` receives each kind of problem once. The methods raise SqlError."""

    def __init__(
        self, select: Select, source: Source, formats: Formats, functions: Functions, report: Callable[[Sequence[Finding]], None]
    ) -> None:
        # The `short_topic_id`. The caller sets it before the first record.
        self.topic_id = ""
        self._source = source
        self._report = report
        self._problems: set[str] = set()
        self._latest: LatestRecords
        select = for_binder(select, source, functions)
        bound = bind_query(select, lambda _: ksqldb_table(source), functions, is_three_valued=True).query
        assert isinstance(bound, tree.Select)
        self.columns = [Column(column.name, column.type, label=column.label) for column in result_columns(select, bound, source, functions)]
        on_error = failing(self._on_error) if semantics_of(functions).errors_end_query else self._on_error
        projection = Projection(bound, source, functions, on_error)
        self._project = projection.project
        where = combined(bound.where)
        self._matches = None if where is None else projection.compile_filter(where)
        # For each column, the position of the stored column that it repeats. The source's key is stored first.
        self.selected_positions = projection.selected_positions
        used = projection.used_names([*bound.outputs, *bound.where])
        self.uses_pseudo_columns = any(column.name in used for column in PSEUDO_COLUMNS)
        self._captured: ChangeRows | None = None
        self._tag_counts = Counter[str]()
        self._counts_until: dict[tuple[str, int], int] = {}
        if source.value_format.is_debezium:
            self._captured = ChangeRows(source, formats, used, lambda record, error: None)
        else:
            self._read = warning_reader(source, formats, used, self._on_ambiguous_key)
            self._read_key = key_reader(source, formats)
        self._as_stored = picker(list(map(source_columns(source).index, projection.stored_columns)))

    @contextmanager
    def storage(self, bytes_max: int) -> Iterator[sqlite3.Connection]:
        """Keep the rows during the block. The caller can add its own tables to the database, within the same limit."""
        try:
            with closing(LatestRecords(bytes_max=bytes_max)) as self._latest:
                yield self._latest.database
        except sqlite3.OperationalError as error:
            message = f"The state of the push query cannot be stored: {error}. Its limit is {bytes_max} bytes ({PUSH_STATE_BYTES.name})."
            raise LimitExceeded(message, hint=f"Select fewer rows, or consume the topic {self._source.topic}.") from error

    def pages(self) -> Iterator[list[Row]]:
        """The current rows."""
        for page in self._latest.values(BATCH_ROWS):
            yield list(map(pickle.loads, page))

    @property
    def last_event(self) -> Any:
        """The decoded change event of the record that was evaluated last. It is None for a tombstone and for a view."""
        return None if self._captured is None else self._captured.event

    def evaluate(self, record: ConsumerRecord) -> ChangeRow | None:
        """Decode, filter and project a record, or return None if it is unreadable. This can run in another thread."""
        try:
            key, row, stamp, tag = self._read_change(record)
        except FormatError as error:
            self._report_unreadable(record, error.message)
            return None
        row = row and self._as_stored(row)
        return key, self._project(row) if row and (self._matches is None or self._matches(row)) else None, stamp, tag

    def _report_unreadable(self, record: ConsumerRecord, reason: str) -> None:
        if (decisions := self._source.skip_decisions(self.topic_id)) is not None:
            if decisions.allows(record):
                return
            reason = f"{reason.rstrip('.')} (partition {record.partition}, offset {record.offset}). {decisions.remedy(record)}"
        self.warn_once("At least one record could not be processed", reason)

    def _read_change(self, record: ConsumerRecord) -> ChangeRow:
        if self._captured is not None:
            return self._captured.read(record)
        if record.key is None:
            raise FormatError("a table's record needs a key")
        return self._read_key(record.key, record.headers), self._read(record), (record.timestamp_ms, 0, record.partition, record.offset), ""

    def store(self, change: ChangeRow) -> tuple[Row | None, Row | None]:
        """Return the result row of the change's key before and after it. Both are None if a later change has replaced it already."""
        _, new, stamp, tag = change
        key, partition = repr(change[0]), stamp[PARTITION]
        old = self._latest.get(key)
        if self._captured is not None:
            if old is not None and not supersedes(stamp, old[:3]):
                return None, None
            self._tag_counts[tag] += bool(tag)
            if old is not None:
                self._tag_counts[old[3]] -= bool(old[3])
        elif old is not None and old[PARTITION] != partition:
            self.warn_once("A key is in several partitions, so its changes may be out of order", key)
        # A Debezium table also keeps the keys that the reader does not have, for their stamps and tags.
        if new is None and self._captured is None:
            self._latest.remove(key)
        else:
            self._latest.put(key, (*stamp[:3], tag, None if new is None else pickle.dumps(new)))
        return None if old is None or old[-1] is None else pickle.loads(old[-1]), new

    def differences(self) -> list[Finding]:
        """Why the rows of a Debezium table may differ from its database's, after the whole topic was read."""
        if self._captured is None:
            return []
        return [Finding(text, INCOMPLETE) for text in self._captured.warnings(+self._tag_counts, self._count_until)]

    def _count_until(self, version_id: str, time_ms: int) -> int:
        query = "SELECT COUNT(*) FROM latest WHERE tag LIKE ? AND time_ms <= ?"
        # A warning appears once, so an outdated count does no harm.
        if (version_id, time_ms) not in self._counts_until:
            self._counts_until[version_id, time_ms] = self._latest.database.execute(query, [f"{version_id or '_'}%", time_ms]).fetchone()[0]
        return self._counts_until[version_id, time_ms]

    def warn_once(self, what: str, detail: str, sqlstate: str | None = INCOMPLETE) -> None:
        if what not in self._problems:
            self._problems.add(what)
            self._report([Finding(f"{what}: {detail}", sqlstate)])

    def _on_ambiguous_key(self, _: object, reason: str) -> None:
        self.warn_once(AMBIGUOUS_KEYS, reason)

    def _on_error(self, message: str, cause: BaseException, row: Row) -> None:
        self.warn_once("An expression may be wrong or NULL", message, None if isinstance(cause, Warning) else INCOMPLETE)
