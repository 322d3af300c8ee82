"""A followed table with its writer, its indexes and the planner, in one thread and without Kafka."""

from dataclasses import replace
from functools import cache, partial

from odradek.sql.engines.adhoc.run import picker
from odradek.sql.engines.columnar import checkpoints
from odradek.sql.engines.columnar.block_files import CopyDirectory, FileBudget
from odradek.sql.engines.columnar.index_upkeep import IndexBuilder, IndexUpkeep
from odradek.sql.engines.columnar.table_layout import ALL_KEYS, TableLayout, captured_names
from odradek.sql.engines.columnar.table_snapshot import Progress, TableSnapshot
from odradek.sql.engines.columnar.table_writer import TableWriter
from odradek.sql.engines.duck.storage import storage_of
from odradek.sql.language.catalog.catalog import Catalog, Index
from odradek.sql.language.catalog.model import Upstream
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.formats.registry import MemoryRegistry
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.parser import parse_statement
from odradek.sql.language.types.schema import Schema
from odradek.sql.serving.reads.copy_reads import read_copy
from odradek.sql.serving.reads.lookups.access_paths import KeyRead
from odradek.sql.serving.reads.planning import Planner
from odradek.sql.serving.reads.plans import PlanCache
from odradek.sql.serving.reads.rows.row_runs import ROWS_MAX, RowRun
from tests.sql.engines.columnar.avro_events import Events
from tests.sql.engines.columnar.test_table_writer import apply, source_of

STANDARD = Dialect(is_standard=True)
FOLLOWING = checkpoints.Following(log_starts={}, histories={}, complete_offsets={}, complete_ms=0, tombstone_ms=0)


def followed_source(types, key, source_types):
    source = source_of(types, key)
    columns = [replace(column, source_type=source_types.get(column.name.lower())) for column in source.schema.columns]
    return replace(source, schema=Schema(tuple(columns)), upstream=Upstream("SHOP", "public.t"))


class IndexedTable:
    """The table T. `columns` has the Avro type and the SQL type of each column. A requested index waits until `build` is called."""

    def __init__(self, path, columns, indexes, key=("id",), source_types=None, partition_count=1):
        self.path, self.partition_count = path, partition_count
        self.registry = MemoryRegistry(checks_compatibility=False)
        written = {name: kind if name in key else ["null", kind] for name, (kind, _) in columns.items()}
        self.events = Events(self.registry, "t", written, key)
        self.source = followed_source({name: sql_type for name, (_, sql_type) in columns.items()}, key, source_types or {})
        self.functions = Functions(STANDARD.settings)
        self.define(indexes)
        self.now_s, self.time_ms = 0, 0
        self.open()

    def define(self, indexes):
        declared = {text: Index(text, "T", tuple(text.upper().split())) for text in indexes}
        self.catalog = Catalog({"T": self.source}, indexes=declared)

    def open(self):
        self.budget, self.builds = FileBudget(1 << 30), []
        self.directory = CopyDirectory(self.path, self.budget)
        builder = IndexBuilder(lambda: self.catalog, now_s=lambda: self.now_s)
        builder.submit = self.builds.append
        self.upkeep = IndexUpkeep(builder, self.directory)
        state = checkpoints.load(self.directory)
        if state is None:
            starts = dict.fromkeys(range(self.partition_count), 0)
            layout = TableLayout(self.source, captured_names(self.source))
            self.start_writer(TableSnapshot(layout, [], Progress(offsets=starts, record_ends=starts)))
        else:
            self.resume(state)

    def resume(self, state):
        layout = TableLayout(self.source, captured_names(self.source), state.columns, state.next_number)
        self.start_writer(checkpoints.snapshot_of(state, layout, self.upkeep))

    def start_writer(self, snapshot):
        self.writer = TableWriter(snapshot, lambda batch: batch, Formats(self.registry), self.partition_count, self.upkeep)

    def migrate(self, columns):
        self.source = replace(self.source, schema=Schema(tuple(columns)))
        self.catalog = replace(self.catalog, sources={"T": self.source})
        self.resume(checkpoints.state_of(self.writer.snapshot, FOLLOWING))

    def checkpoint(self):
        self.writer.restart(checkpoints.save(self.directory, self.writer.commit(), FOLLOWING))

    def restart(self):
        self.checkpoint()
        self.upkeep.close()
        self.directory.close()
        self.open()

    def write(self, changes, partition=0):
        """A change is a row and its operation."""
        self.time_ms += 1
        record = partial(self.events.record, time_ms=self.time_ms, partition=partition)
        apply(self.writer, [record(*change, offset=offset) for offset, change in enumerate(changes, self.writer.offsets[partition])])

    def build(self):
        while self.builds:
            self.builds.pop(0)()

    def settle(self):
        self.build()
        self.writer.commit()

    @property
    def built(self):
        return sorted(" ".join(index.names).lower() for index in self.writer.snapshot.indexes.values())

    def plan(self, text, *, knows_size=False, plans=None):
        planner = Planner(
            catalog=self.catalog,
            whole_catalog=self.catalog,
            functions=self.functions,
            is_stored=lambda _: True,
            row_count=lambda _: self.writer.snapshot.row_count if knows_size else None,
            plans=plans or PlanCache(),
            owner=plans and "ada",
        )
        return planner.plan(parse_statement(text, dialect=STANDARD).query, 0)

    def read(self, planned, rows_max=ROWS_MAX, snapshot=None):
        """Raises NotSmall."""
        fetch = partial(read_copy, snapshot or self.writer.snapshot, may_verify=True)
        return planned.plan.rows.run(RowRun(fetch, 1e9, rows_max), planned.literals, planned.arguments).rows

    def scanned(self, planned, snapshot=None):
        """Run a plan on all rows, which it gets as DuckDB would."""

        @cache
        def all_rows(access):
            storages = [storage_of(self.source.schema.column(name).type) for name in access.names]
            rows = []
            for count, arrays in (snapshot or self.writer.snapshot).select(access.names, ALL_KEYS):
                columns = [storage.values(array) for storage, array in zip(storages, arrays, strict=True)]
                rows += zip(*columns, strict=True) if columns else [()] * count
            return rows

        def fetch(access, read, _):
            if not isinstance(read, KeyRead):
                return all_rows(access)
            # The plan has no filter for whole keys.
            key_of = picker([access.names.index(column.name) for column in self.source.schema.keys])
            return [row for row in all_rows(access) if key_of(row) in read.keys]

        return planned.plan.rows.run(ScanRun(fetch, 1e9, 10**9), planned.literals, planned.arguments).rows


class ScanRun(RowRun):
    def read_first(self, access, prefix, page, results_of):
        return results_of(self.read(access, prefix))
