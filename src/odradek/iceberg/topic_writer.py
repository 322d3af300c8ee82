"""Keeps the Iceberg table of one topic current: reads the records since its last commit, and commits them together with their offsets.

Each round starts by loading the table's positions, so any broker can continue where the table ends. A round stops at the last stable
offsets that the partitions had when it started.
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from concurrent.futures import Executor
from contextlib import aclosing, suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Final, TypeVar, final

import pyarrow as pa
from pyiceberg.exceptions import CommitFailedException

from odradek.base.errors import OdradekError
from odradek.base.identifiers import TopicPartition
from odradek.broker.tables.undecoded_warning import UNDECODED_HELP, UNDECODED_PROPERTY, UNDECODED_WARNING
from odradek.changes.differences import Cause, Difference
from odradek.changes.placeholders import DEFAULT_PLACEHOLDER
from odradek.client.admin.admin_client import AdminClient, wall_clock_ms
from odradek.client.admin.core.offset_plan import ToEarliest
from odradek.client.consumer.arrow_batches import as_table
from odradek.client.consumer.core.reading_plan import OffsetRange, ReadingPlan
from odradek.client.consumer.partition_reader import PartitionReader
from odradek.config.topic.settings import ODRADEK_ICEBERG_KEEP_MISFITS
from odradek.iceberg.commit_rows import CommitRows
from odradek.iceberg.completeness import MISSED_PROPERTIES, SOURCE_WARNING_PROPERTY, TableCompleteness
from odradek.iceberg.event_columns import drop_columns, follow_types
from odradek.iceberg.keyed_records import KeyedRecords
from odradek.iceberg.registered_values import RegisteredValues
from odradek.iceberg.table_history import TableHistory
from odradek.iceberg.undecoded_values import has_any_schema_id, has_schema_ids
from odradek.iceberg.wider_columns import WiderColumns
from odradek.tables.copy_audit import EXACT_PROPERTY, TAG, VERSIONS_PROPERTY, WARNING_PROPERTY, CopyAudit
from odradek.tables.iceberg_table import CHECKS_MISFITS_PROPERTY, DECODES_KEYS_PROPERTY, IcebergTable, TableOwner
from odradek.tables.layout import Form, Layout, misfits_text
from odradek.tables.log_position import LogPosition
from odradek.tables.maintenance import Maintenance
from odradek.tables.record_columns import KEY_ID

log = logging.getLogger(__name__)

Result = TypeVar("Result")

# The most that one commit holds in memory. A table that catches up gets files of about a quarter of this size.
COMMIT_BYTES_MAX: Final = 128 << 20
# A keyed table holds the keys of a commit as Python objects.
KEYED_RECORDS_MAX: Final = 500_000
# This many records from the start and from the end of each fetch determine the columns of a new table.
SAMPLE_RECORDS_MAX: Final = 1_000
_LOGGED_SEPARATELY: Final = (Cause.KEYLESS, Cause.TRUNCATED, Cause.UNFIT, Cause.UNAVAILABLE)


@final
@dataclass(slots=True)
class _Gathered:
    """The records of one commit, and the positions that they bring the table to."""

    offsets: dict[TopicPartition, int] = field(default_factory=dict)
    tables: list[pa.Table] = field(default_factory=list)

    @property
    def size(self) -> int:
        return sum(table.nbytes for table in self.tables)

    @property
    def records_count(self) -> int:
        return sum(map(len, self.tables))


@final
class TopicKeeping:
    """Runs the rounds of one topic. Blocking work runs in `pool`."""

    def __init__(
        self,
        topic: str,
        admin: AdminClient,
        reader: PartitionReader,
        table: IcebergTable,
        pool: Executor,
        values: RegisteredValues | None = None,
        form: Form = Form.AUTO,
        report: Callable[[Mapping[str, object]], None] = lambda _: None,
    ) -> None:
        """With `values`, the fields of registered schemas become columns. `form` applies to the keys and values of a new table.

        `report` gets a heartbeat after each step, and the counts of each commit (see `odradek.broker.tables.progress`).
        """
        self.placeholder = DEFAULT_PLACEHOLDER
        self.keeps_misfits = False
        self._topic = topic
        self._registered = values
        self._logged: set[Difference] = set()
        self._form = form
        self._admin = admin
        self._reader = reader
        self._table = table
        self._pool = pool
        self._report = report
        self._completeness = TableCompleteness(admin, topic, wall_clock_ms) if table.is_keyed else None
        self._maintenance = Maintenance()
        self._wider_columns = WiderColumns(table, lambda: report({}))
        self._has_one_partition = False
        table.defaults[CHECKS_MISFITS_PROPERTY] = "true"
        if table.is_keyed:
            table.defaults[DECODES_KEYS_PROPERTY] = str(values is not None).lower()
        if table.is_keyed or values is not None:
            table.defaults[EXACT_PROPERTY] = "true"

    def set_owner(self, owner: TableOwner) -> None:
        """From now on, change the table only if it belongs to `owner`."""
        self._table.owner = owner

    @property
    def may_differ(self) -> bool:
        warning_names = (WARNING_PROPERTY, SOURCE_WARNING_PROPERTY, *MISSED_PROPERTIES)
        return self.is_undecoded or any(self._properties.get(name) for name in warning_names)

    @property
    def is_undecoded(self) -> bool:
        """Whether a keyed table has bytes instead of rows. A table without keys may be meant as an archive of the bytes."""
        return self._table.is_keyed and bool(self._properties.get(UNDECODED_PROPERTY))

    @property
    def _properties(self) -> Mapping[str, str]:
        return self._table.defaults if self._table.table is None else self._table.table.properties

    @property
    def _is_exact(self) -> bool:
        return self._properties.get(EXACT_PROPERTY) == "true"

    @property
    def _values(self) -> RegisteredValues | None:
        """A table that has undecoded values keeps that format, so that its column does not mix two."""
        if UNDECODED_PROPERTY in self._properties:
            return None
        return self._registered.exact if self._registered and self._is_exact else self._registered

    async def catch_up(self, partitions: Collection[TopicPartition]) -> int:
        """Add everything that can be read of these partitions now; returns the number of records added.

        Raises:
            ClientError: the cluster does not respond, or rejects a request.
            AnotherTopic: the table belongs to another topic.
            OffsetsMoved, TruncatedWhileReading: the next round has to start again from the table's positions.
        """
        stored = await self._blocking(self._table.positions)
        history = TableHistory(self._admin.requester)
        starts = await self._resume(partitions, stored, history)
        if self._completeness is not None:
            await self._completeness.start_round(starts, stored, self._table.properties)
        ends = {one: end for one, end in (await self._reader.ends(partitions)).items() if end > starts[one]}
        await history.verify(ends)
        if ends and self._table.is_keyed:
            self._has_one_partition = len((await self._admin.describe_topics([self._topic])).topics[self._topic].partitions) == 1
        plan = ReadingPlan({one: OffsetRange(starts[one], end) for one, end in ends.items()})
        gathered = _Gathered()
        count = 0
        async with aclosing(self._reader.read(plan)) as fetches:
            async for read in fetches:
                gathered.offsets[read.partition] = min(read.fetched.next_offset, read.wanted.until)
                gathered.tables.append(await self._blocking(partial(as_table, read)))
                if self._completeness is not None:
                    await self._completeness.on_read(read.partition, gathered.offsets[read.partition], len(gathered.tables[-1]))
                if gathered.size >= COMMIT_BYTES_MAX or (self._table.is_keyed and gathered.records_count >= KEYED_RECORDS_MAX):
                    await self._store_warnings(gathered, stored, plan)
                    count += await self._commit(gathered, stored, history)
                    gathered = _Gathered()
        await self._store_warnings(gathered, stored, plan)
        count += await self._commit(gathered, stored, history)
        if self._completeness is not None:
            # Another node may have created the table, without this node's warnings.
            await self._store_warnings(gathered, stored, plan)
            self._completeness.end_round()
        for lost in plan.deleted:
            log.warning(
                "records were deleted before they were written to the table",
                extra={"partition": str(lost.partition), "first_offset": lost.offsets.first, "last_offset": lost.offsets.until - 1},
            )
        return count

    async def _store_warnings(self, gathered: _Gathered, stored: Collection[int], plan: ReadingPlan) -> None:
        """Call this before the commit that moves the positions past what the table has missed."""
        partitions = {*stored, *(one.partition for one in gathered.offsets if gathered.records_count)}
        if self._completeness is not None and (partitions or self._table.table is not None):
            changed = self._completeness.changed_properties(self._table.properties, partitions, has_lost_records=bool(plan.deleted))
            if changed:
                await self._blocking(partial(self._table.set_properties, changed))

    async def maintain(self, now_ms: int) -> bool:
        """Expire snapshots and compact files if that is due. Return whether work may be left."""
        table = self._table.table
        if table is None:
            return False
        await self._blocking(partial(self._table.check_owner, table))
        return await self._blocking(partial(self._maintenance.run_if_due, table, now_ms))

    async def _resume(
        self, partitions: Collection[TopicPartition], stored: dict[int, LogPosition], history: TableHistory
    ) -> dict[TopicPartition, int]:
        """Return the offsets to read from. A position that was rewound or had no history is committed first, and updated in `stored`."""
        earliest = (await self._admin.plan_offsets(ToEarliest(), partitions, {})).offsets
        starts, rewinds = await history.resume({one: stored.get(one.partition, LogPosition(earliest[one])) for one in partitions})
        for rewind in rewinds:
            offsets = {"table_offset": rewind.offset, "resumes_at": rewind.resume.offset, "is_exact": rewind.is_exact}
            log.warning("partition lost records that the table has", extra={"partition": str(rewind.partition), **offsets})
        known = {one: stored[one.partition] for one in partitions if one.partition in stored}
        if changed := {one: starts[one] for one, old in known.items() if starts[one] != old.next_offset or not old.history}:
            positions = history.to_store(changed)
            await self._blocking(partial(self._table.move, stored, positions))
            stored.update(positions)
        return starts

    async def _commit(self, gathered: _Gathered, stored: dict[int, LogPosition], history: TableHistory) -> int:
        """Add the gathered records to the table, provided that it is still at the `stored` positions, and update those."""
        if not gathered.records_count:
            # Offsets without records (markers, aborted transactions) are committed with the next records.
            return 0
        await history.verify(gathered.offsets)
        positions = history.to_store(gathered.offsets)
        await self._blocking(partial(self._append, gathered.tables, stored, positions))
        stored.update(positions)
        return gathered.records_count

    def _append(self, tables: Sequence[pa.Table], expected: Mapping[int, LogPosition], positions: Mapping[int, LogPosition]) -> None:
        # The warning of a table that has been dropped does not apply to its successor.
        self._table.defaults.pop(UNDECODED_PROPERTY, None)
        raw = pa.concat_tables(tables)
        keyed = self._keyed(raw) if self._table.is_keyed else None
        if keyed is not None:
            raw = keyed.records
            tables = [raw, raw.filter(raw.column("value").is_valid())]
            self._report({})
        layout = self._layout(tables) if keyed is None else self._followed(self._layout(tables), keyed)
        if self._registered is None and (layout.typed or self._form is Form.SCHEMA):
            raise OdradekError("column types from schemas need a registry: set odradek.iceberg.registry")
        rows, misfits = self._rows(layout, raw, keyed)
        if self._values is None:
            self._warn_of_undecoded(raw, layout)
        self._report({})
        if keyed is not None:
            rows = rows.append_column(KEY_ID, keyed.key_ids)
            rows = rows if keyed.upserts.audit is None else rows.append_column(TAG, keyed.tags(rows, misfits))
        self._table.append(rows, expected, positions, misfits_count=misfits.total(), upserts=keyed.upserts if keyed else None)
        if keyed is not None and keyed.upserts.audit is not None:
            self._after_audit(keyed.upserts.audit)
        if misfits:
            log.warning(
                "fields do not fit their columns and are null",
                extra={
                    "topic": self._topic,
                    "fields": misfits_text(misfits),
                    "help": "value_bytes, key_bytes or timestamp_ms has the originals",
                },
            )
        self._report({"topic": self._topic, "misfits": misfits.total(), "unapplied": self._warn_of_unapplied(keyed) if keyed else 0})

    def _rows(self, layout: Layout, raw: pa.Table, keyed: KeyedRecords | None) -> tuple[pa.Table, Counter[str]]:
        """Return the rows and their misfits. Raises OdradekError if the user has not accepted misfits."""
        outdated = {}
        if keyed is not None and keyed.upserts.audit is not None and pa.types.is_struct(layout.value):
            outdated = keyed.outdated_rows(keyed.upserts.audit.versions(self._table.table))
        converter = CommitRows(self._topic, self._values, self._wider_columns)
        rows, final_layout, misfits = converter.arranged(layout, raw, outdated)
        if misfits and not self.keeps_misfits and CHECKS_MISFITS_PROPERTY in self._properties:
            needs_registry = self._values is None and has_schema_ids(raw)
            raise OdradekError(
                f"{converter.describe_misfits(final_layout, raw)}. "
                + ("If the records have schemas, set odradek.iceberg.registry on every broker. " if needs_registry else "")
                + "To continue with null there, and the original in value_bytes, key_bytes or timestamp_ms, run: "
                f"odradek topic alter {self._topic} --set {ODRADEK_ICEBERG_KEEP_MISFITS.name}=true"
            )
        return rows, misfits

    def _warn_of_undecoded(self, raw: pa.Table, layout: Layout) -> None:
        """Call this before the commit, so that no table has such values without the warning. In a struct column, they are misfits."""
        if UNDECODED_PROPERTY in self._table.properties or pa.types.is_struct(layout.value) or not has_schema_ids(raw):
            return
        if self._table.table is None:
            self._table.defaults[UNDECODED_PROPERTY] = UNDECODED_WARNING
        else:
            self._table.set_properties({UNDECODED_PROPERTY: UNDECODED_WARNING})
        log.warning("a table stores registry-encoded values as bytes", extra={"topic": self._topic, "help": UNDECODED_HELP})

    def _keyed(self, raw: pa.Table) -> KeyedRecords:
        keys = None
        if self._properties.get(DECODES_KEYS_PROPERTY) == "true":
            if self._values is not None:
                keys = self._values.written_keys(self._topic, raw)
            elif has_any_schema_id(raw):
                raise OdradekError("the keyed table was created with a registry, which identifies its keys: set odradek.iceberg.registry")
        values = None if self._values is None else self._values.written_values(self._topic, raw)
        keyed = KeyedRecords(
            raw, keys, values, has_one_partition=self._has_one_partition, is_exact=self._is_exact, placeholder=self.placeholder
        )
        if keyed.events.versions.latest or keyed.skipped_truncates_ms or VERSIONS_PROPERTY in self._properties:
            keyed.upserts.audit = CopyAudit(keyed.events.versions, keyed.skipped_truncates_ms)
        return keyed

    def _followed(self, layout: Layout, keyed: KeyedRecords) -> Layout:
        """Give retyped columns their new types, if the commit has rows of the source's newest version."""
        if keyed.upserts.audit is None or not self._is_exact:
            return layout
        versions = keyed.upserts.audit.versions(self._table.table)
        row = keyed.row_types.get(versions.latest.id) if versions.latest else None
        return layout if row is None else follow_types(self._table.table, layout, row, versions)

    def _after_audit(self, audit: CopyAudit) -> None:
        if any(cause not in _LOGGED_SEPARATELY for cause, _ in audit.found.keys() - self._logged):
            log.warning(
                "a keyed table may differ from its source", extra={"topic": self._topic, "reason": self._properties[WARNING_PROPERTY]}
            )
        self._logged = set(audit.found)
        if audit.obsolete_columns and self._table.table is not None:
            # If another writer was faster, the next commit retries.
            with suppress(CommitFailedException):
                drop_columns(self._table.table, audit.obsolete_columns)

    def _warn_of_unapplied(self, keyed: KeyedRecords) -> int:
        """Log the changes after which the table may differ from its source, and return their number."""
        moved, unknown = keyed.upserts.moved_keys, keyed.upserts.unknown_fields
        if keyed.keyless_count:
            log.warning(
                "records without a key replace no rows",
                extra={
                    "topic": self._topic,
                    "records": keyed.keyless_count,
                    "help": (
                        "they are appended, and their deletes cannot be applied; "
                        "give the source table a primary key, or set message.key.columns"
                    ),
                },
            )
        if keyed.skipped_truncates_ms:
            log.warning(
                "a TRUNCATE was skipped because the topic has several partitions",
                extra={"topic": self._topic, "help": "the keyed table still has the truncated rows; delete them with any engine"},
            )
        if moved:
            log.warning(
                "keys occur in several partitions",
                extra={
                    "topic": self._topic,
                    "keys": len(moved),
                    "help": "use one partitioner for all producers, and check those rows after adding partitions",
                },
            )
        if unchecked := keyed.upserts.unchecked_count:
            log.warning(
                "rows are older than the deletes that the table remembers",
                extra={
                    "topic": self._topic,
                    "rows": unchecked,
                    "help": "if keys have changed partitions, the table may still have rows that were deleted; compare it with its source",
                },
            )
        if unknown:
            log.warning(
                "unchanged fields have no earlier value",
                extra={
                    "topic": self._topic,
                    "fields": misfits_text(unknown),
                    "help": (
                        "an update omitted a TOASTed column, which is now null; "
                        "set unavailable.value.mode=reselect, and snapshot the table again"
                    ),
                },
            )
        return keyed.keyless_count + len(keyed.skipped_truncates_ms) + len(moved) + unknown.total()

    def _layout(self, tables: Sequence[pa.Table]) -> Layout:
        known = self._table.layout or self._first_layout(_sample(tables))
        if not pa.types.is_null(known.value):
            return known
        first = self._first_layout(_sample([table.filter(table.column("value").is_valid()) for table in tables]))
        return Layout(known.key, first.value, known.typed | (first.typed - {"key"}))

    def _first_layout(self, sample: Sequence[pa.Table]) -> Layout:
        if self._values is not None:
            return self._values.layout(self._topic, sample, keys=self._form, values=self._form, is_iceberg=True)
        return Layout.chosen(keys=Form.AUTO, values=Form.AUTO, sample=sample, may_grow=True).without_case_clashes(sample)

    async def _blocking(self, work: Callable[[], Result]) -> Result:
        result = await asyncio.get_running_loop().run_in_executor(self._pool, work)
        self._report({})
        return result


def _sample(tables: Sequence[pa.Table]) -> list[pa.Table]:
    return [part for table in tables for part in (table.slice(0, SAMPLE_RECORDS_MAX), table.slice(max(0, len(table) - SAMPLE_RECORDS_MAX)))]
