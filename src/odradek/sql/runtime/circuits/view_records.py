"""Finds the records that make a view's topic equal to a snapshot of its rows. Everything here blocks, and has bounded memory."""

from __future__ import annotations

import sqlite3
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing, suppress
from hashlib import blake2b
from tempfile import SpooledTemporaryFile
from typing import Final, NamedTuple, TypeAlias, final

import msgspec

from odradek.client import ConsumerRecord, partition_of_key
from odradek.sql.engines.adhoc.run import picker
from odradek.sql.engines.columnar.differences import SnapshotDifference, difference
from odradek.sql.engines.columnar.table_snapshot import TableSnapshot
from odradek.sql.engines.streaming.processing_log import ProcessingFailure, causes_of
from odradek.sql.engines.views.plan import ViewPlan
from odradek.sql.engines.views.problems import OVERSIZED, UNWRITABLE
from odradek.sql.engines.views.record_limits import oversized_failure
from odradek.sql.errors import FormatError
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.rows.source_rows import key_reader
from odradek.sql.language.types.sql_types import BIGINT, BOOLEAN, INTEGER, STRING, Row
from odradek.sql.runtime.circuits.threads import Cancellation

# A key, a value or None for a deletion, and a partition.
Record: TypeAlias = tuple[bytes, bytes | None, int]

_MEMORY_BYTES_MAX: Final = 4 << 20
_PAGE_RECORDS: Final = 2_000
_PAGE_BYTES: Final = 1 << 20
_PAGES: Final = msgspec.msgpack.Decoder(list[Record])
# Of the rows that one attempt omits, this many are logged.
_LOGGED_MAX: Final = 10
# Reading such a key needs no registry, and returns exactly the values that were written.
_EXACT_KEY_FORMAT: Final = "JSON"
_EXACT_KEY_TYPES: Final = (BIGINT, BOOLEAN, INTEGER, STRING)


class TopicShape(NamedTuple):
    """`record_bytes_max` limits a key and a value together."""

    partition_count: int
    record_bytes_max: int


@final
class Spool:
    """Records in the order of their arrival. `counts` is by partition."""

    def __init__(self, partition_count: int) -> None:
        self.counts: Counter[int] = Counter()
        self._partition_count = partition_count
        self._page: list[Record] = []
        self._page_bytes = 0
        self._sizes: list[int] = []
        self._file = SpooledTemporaryFile(_MEMORY_BYTES_MAX)  # noqa: SIM115

    def add(self, key: bytes, value: bytes | None) -> None:
        partition = partition_of_key(key, self._partition_count) if self._partition_count > 1 else 0
        self.counts[partition] += 1
        self._page.append((key, value, partition))
        self._page_bytes += len(key) + len(value or b"")
        if len(self._page) >= _PAGE_RECORDS or self._page_bytes >= _PAGE_BYTES:
            self._sizes.append(self._file.write(msgspec.msgpack.encode(self._page)))
            self._page, self._page_bytes = [], 0

    def pages(self) -> Iterator[list[Record]]:
        self._file.seek(0)
        for size_bytes in self._sizes:
            yield _PAGES.decode(self._file.read(size_bytes))
        yield self._page

    def __del__(self) -> None:
        self._file.close()


class Records(NamedTuple):
    """`omitted` counts the rows that have no record, under the names of `views.problems`."""

    spools: Sequence[Spool]
    omitted: Counter[str]

    @property
    def counts(self) -> Counter[int]:
        return sum((spool.counts for spool in self.spools), Counter())


@final
class RecordEncoder:
    """The bytes are those of a Streams view's `Publisher`. The methods raise DamagedCopy, and the errors of the registry."""

    def __init__(self, plan: ViewPlan, sink: Source, formats: Formats, log: Callable[[ProcessingFailure], None]) -> None:
        columns = (*plan.schema.keys, *plan.schema.values)
        self._names = [column.name for column in columns]
        self._key_width = len(plan.schema.keys)
        self._write_key = formats.writer(sink.key_format, sink.schema.keys, sink.topic, True)
        has_exact_keys = sink.key_format.name == _EXACT_KEY_FORMAT and all(key.type in _EXACT_KEY_TYPES for key in sink.schema.keys)
        self._read_exact_key = key_reader(sink, formats) if has_exact_keys else None
        # The value repeats the key columns, so that a consumer needs the key only to identify the row.
        self._write_value = formats.writer(sink.value_format, plan.columns, sink.topic, False)
        self._selected = picker([columns.index(column) for column in plan.columns])
        self._step_id = plan.steps[-1].id
        self._log = log

    def changes(self, changed: SnapshotDifference, shape: TopicShape, cancellation: Cancellation) -> Records:
        """For a topic that has the earlier snapshot."""
        spool, omitted = Spool(shape.partition_count), Counter[str]()
        for page in cancellation.paced(changed.pairs(self._names)):
            for old, new in page:
                record = None if new is None else self.record(new, shape, omitted)
                old_key = None if old is None else self._key(old)
                # A number in a key can change its spelling.
                if old_key is not None and (record is None or record[0] != old_key):
                    spool.add(old_key, None)
                if record is not None:
                    spool.add(*record)
        return Records([spool], omitted)

    def corrections(
        self, pages: Iterable[Sequence[ConsumerRecord]], snapshot: TableSnapshot, shape: TopicShape, cancellation: Cancellation
    ) -> Records:
        """For a topic with these records."""
        with closing(_Comparison(shape.partition_count)) as comparison:
            comparison.read(pages)
            for row in self._all_rows(snapshot, cancellation):
                comparison.require(self.record(row, shape, comparison.omitted))
            return comparison.records(cancellation)

    def later_corrections(
        self,
        earlier: TableSnapshot,
        pages: Iterable[Sequence[ConsumerRecord]],
        snapshot: TableSnapshot,
        shape: TopicShape,
        cancellation: Cancellation,
    ) -> Records:
        """For a topic that has had the earlier snapshot, and then got these records. Only their keys and the changed rows can differ."""
        with closing(_Comparison(shape.partition_count)) as comparison:
            comparison.read(pages)
            for page in cancellation.paced(difference(earlier, snapshot).pairs(self._names)):
                for old, new in page:
                    record = None if new is None else self.record(new, shape, comparison.omitted)
                    old_key = None if old is None else self._key(old)
                    if old_key is not None and (record is None or record[0] != old_key):
                        comparison.note_earlier_key(old_key)
                    comparison.require(record)
            # A row may have changed in the topic, and then have changed back.
            for row in self._possible_rows(comparison.unmatched_keys(), snapshot, cancellation):
                if comparison.is_unmatched(self._key(row) or b""):
                    comparison.require(self.record(row, shape, Counter()))
            return comparison.records(cancellation)

    def _all_rows(self, snapshot: TableSnapshot, cancellation: Cancellation) -> Iterator[Row]:
        for page in cancellation.paced(difference(None, snapshot).pairs(self._names)):
            yield from (row for _, row in page if row is not None)

    def _possible_rows(self, keys: Iterator[bytes], snapshot: TableSnapshot, cancellation: Cancellation) -> Iterator[Row]:
        """Yield at least the rows whose records have these keys."""
        if self._read_exact_key is None:
            if next(keys, None) is not None:
                yield from self._all_rows(snapshot, cancellation)
            return
        for key in cancellation.paced(keys):
            try:
                values = self._read_exact_key(key, ())
            except FormatError:
                continue
            yield from snapshot.get(values, self._names, may_verify=True) or ()

    def _key(self, row: Row) -> bytes | None:
        """If a key cannot be written, the topic never had its row."""
        with suppress(FormatError):
            return self._write_key(row[: self._key_width])
        return None

    def record(self, row: Row, shape: TopicShape, omitted: Counter[str]) -> tuple[bytes, bytes | None] | None:
        try:
            key, value = self._write_key(row[: self._key_width]) or b"", self._write_value(self._selected(row))
        except FormatError as error:
            self._omit(UNWRITABLE, ProcessingFailure("serialization", error.message, causes_of(error)), omitted)
            return None
        size_bytes = len(key) + len(value or b"")
        if size_bytes > shape.record_bytes_max:
            self._omit(OVERSIZED, oversized_failure(row[: self._key_width], size_bytes, shape.record_bytes_max), omitted)
            return None
        return key, value

    def _omit(self, problem: str, failure: ProcessingFailure, omitted: Counter[str]) -> None:
        omitted[problem] += 1
        if omitted.total() <= _LOGGED_MAX:
            self._log(failure._replace(step=self._step_id))


@final
class _Comparison:
    """The latest record of each key that has yet to be compared with a row, and the upserts that were found so far."""

    def __init__(self, partition_count: int) -> None:
        self.omitted = Counter[str]()
        self._partition_count = partition_count
        self._upserts = Spool(partition_count)
        self._database = sqlite3.connect("")

    def read(self, pages: Iterable[Sequence[ConsumerRecord]]) -> None:
        """Call this first."""
        self._database.executescript("PRAGMA journal_mode=OFF; CREATE TABLE rows (key BLOB PRIMARY KEY, digest BLOB) WITHOUT ROWID")
        for records in pages:
            digests = [(record.key, _digest(record.value)) for record in records if record.key is not None]
            self._database.executemany("INSERT OR REPLACE INTO rows VALUES (?, ?)", digests)

    def note_earlier_key(self, key: bytes) -> None:
        """The topic has a value for this key, unless one of the records has replaced it."""
        self._database.execute("INSERT OR IGNORE INTO rows VALUES (?, x'00')", [key])

    def require(self, record: tuple[bytes, bytes | None] | None) -> None:
        if record is None:
            return
        stored = self._database.execute("SELECT digest FROM rows WHERE key = ?", record[:1]).fetchone()
        if stored is not None:
            self._database.execute("DELETE FROM rows WHERE key = ?", record[:1])
        if stored != (_digest(record[1]),):
            self._upserts.add(*record)

    def is_unmatched(self, key: bytes) -> bool:
        return self._database.execute("SELECT 1 FROM rows WHERE key = ?", [key]).fetchone() is not None

    def unmatched_keys(self) -> Iterator[bytes]:
        """The caller may require records meanwhile."""
        page = self._database.execute("SELECT key FROM rows ORDER BY key LIMIT ?", [_PAGE_RECORDS]).fetchall()
        while page:
            yield from (key for (key,) in page)
            page = self._database.execute("SELECT key FROM rows WHERE key > ? ORDER BY key LIMIT ?", [*page[-1], _PAGE_RECORDS]).fetchall()

    def records(self, cancellation: Cancellation) -> Records:
        """Delete the unmatched keys. Deletions come first, because a reader may take two spellings of a key for the same row."""
        deletions = Spool(self._partition_count)
        for (key,) in cancellation.paced(self._database.execute("SELECT key FROM rows WHERE digest IS NOT NULL")):
            deletions.add(key, None)
        return Records([deletions, self._upserts], self.omitted)

    def close(self) -> None:
        self._database.close()


def _digest(value: bytes | None) -> bytes | None:
    return None if value is None else blake2b(value, digest_size=16).digest()
