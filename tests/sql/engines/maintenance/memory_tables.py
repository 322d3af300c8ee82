"""Tables in memory for a maintainer, and a view that keeps its result."""

from collections import Counter, defaultdict
from contextlib import closing
from functools import cached_property, partial
from itertools import count
from zlib import crc32

import msgspec
import pyarrow as pa

from odradek.sql.engines.adhoc.sources import ColumnBatch
from odradek.sql.engines.duck.storage import storage_of
from odradek.sql.engines.maintenance.columns import changes_of
from odradek.sql.engines.maintenance.contract import Changed, ChangedInParts
from odradek.sql.engines.maintenance.limits import Limits
from odradek.sql.engines.maintenance.maintainer import Maintainer
from odradek.sql.engines.maintenance.saved_state import MaintainerState
from odradek.sql.engines.maintenance.work import OverBudget
from odradek.sql.engines.views.encoding import normalized, pack
from odradek.sql.engines.views.plan import ROW_ID
from odradek.sql.engines.views.planning import plan_view
from odradek.sql.engines.views.sources import declared
from odradek.sql.engines.views.stored_plan import dump_plan, load_plan
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.formats.spec import FormatSpec
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.parser import parse_statement, parse_type
from odradek.sql.language.types.schema import Column, Schema
from odradek.sql.language.types.sql_types import BIGINT, DecimalType

JSON = FormatSpec("JSON")
KSQLDB = Functions()
STANDARD = KSQLDB.with_settings({"ksql.dialect": "standard"})
BATCH_ROWS = 10_000


def schema_of(columns, key_count):
    """`columns` maps names to the texts of types."""
    parts = ["key"] * key_count + ["value"] * len(columns)
    return Schema(tuple(Column(name.upper(), parse_type(text), part) for (name, text), part in zip(columns.items(), parts, strict=False)))


def planned(text, schemas, functions):
    def find(reference):
        return declared(Source(reference.name, "TABLE", schemas[reference.name], reference.name, JSON, JSON))

    return load_plan(dump_plan(plan_view(parse_statement(text + ";", dialect=functions.dialect).query, find, functions)))


class MemoryTable:
    """Implements `Relation`. A row has the columns of the schema, and then ROWTIME. `reads` counts the rows that were returned."""

    def __init__(self, schema, rows, reads=None):
        self.schema = schema
        self.rows = rows
        self.row_count = len(rows)
        self.reads = Counter() if reads is None else reads
        self._types = {column.name: column.type for column in schema.columns} | {"ROWTIME": BIGINT}
        self._positions = dict(zip(self._types, count()))
        self._indexes = {}

    def picked(self, rows, names):
        positions = [self._positions[name] for name in names]
        return [tuple(row[position] for position in positions) for row in rows]

    def batches(self, names):
        self.reads["scanned"] += self.row_count
        for start in range(0, self.row_count, BATCH_ROWS):
            rows = self.rows[start : start + BATCH_ROWS]
            yield ColumnBatch(len(rows), [self._array([row[self._positions[name]] for row in rows], self._types[name]) for name in names])

    @staticmethod
    def _array(values, sql_type):
        """A wide decimal has either of its forms, depending on the number of rows."""
        is_wide = isinstance(sql_type, DecimalType) and sql_type.precision > 38 > sql_type.scale
        if is_wide and len(values) % 7 and all(value is None or value.adjusted() + sql_type.scale < 38 for value in values):
            return pa.array(values, pa.decimal128(38, sql_type.scale))
        return storage_of(sql_type).array(values)

    def _key(self, by, values):
        return pack([normalized(self._types[name], value) for name, value in zip(by, values, strict=True)])

    def _index(self, by):
        if by not in self._indexes:
            index = self._indexes[by] = defaultdict(list)
            for row, values in zip(self.rows, self.picked(self.rows, by), strict=True):
                index[self._key(by, values)].append(row)
        return self._indexes[by]

    def find(self, by, keys, names, rows_max=None):
        index = self._index(by)
        rows = [row for key in keys for row in index.get(self._key(by, key), ())]
        rows = rows if rows_max is None else rows[: rows_max + 1]
        self.reads["found"] += len(rows)
        return self.picked(rows, names)

    def rows_per_key(self, by):
        return self.row_count / max(len(self._index(by)), 1)

    def is_indexed(self, by):
        return by == tuple(column.name for column in self.schema.keys)


class MemoryChange:
    """Implements `InputChange`."""

    def __init__(self, before, after):
        self.before = before
        self.after = after

    @cached_property
    def _differences(self):
        old, new = ({id(row): row for row in table.rows} for table in (self.before, self.after))
        return [old[identity] for identity in old.keys() - new.keys()], [new[identity] for identity in new.keys() - old.keys()]

    @property
    def changed_count(self):
        return sum(map(len, self._differences))

    @property
    def changed_bytes(self):
        return self.changed_count

    def parts(self, count):
        """A hash of its key decides the part of a row."""
        key_names = [column.name for column in self.after.schema.keys]

        def numbered(table):
            keys = table.picked(table.rows, key_names)
            return [(crc32(table._key(key_names, key)) % count, row) for key, row in zip(keys, table.rows, strict=True)]

        old, new, before = numbered(self.before), numbered(self.after), self.before
        for last in range(count):
            rows = [row for number, row in new if number <= last] + [row for number, row in old if number > last]
            after = MemoryTable(self.after.schema, rows, self.after.reads)
            yield MemoryChange(before, after)
            before = after

    def changes(self, names):
        net = Bag()
        for rows, weight in zip(self._differences, (-1, 1), strict=True):
            net.add((row, weight) for row in self.after.picked(rows, names))
        return list(net.changes.values())


class Bag:
    """Rows with their weights, by their exact bytes."""

    def __init__(self):
        self.changes = {}

    def add(self, changes):
        for row, weight in changes:
            _, earlier = self.changes.pop(data := pack(row), (row, 0))
            if earlier + weight:
                self.changes[data] = (row, earlier + weight)

    def weights(self):
        return {data: weight for data, (_, weight) in self.changes.items()}


class MaintainedView:
    """`outcomes` counts the results of `advance` by their class."""

    def __init__(self, plan, functions, directory, limits=None, pacer=None):
        self.plan, self.failures, self.outcomes, self.result = plan, [], Counter(), Bag()
        options = {"directory": directory, "log": self.failures.append, "limits": limits or Limits(), "pacer": pacer}
        self._new_maintainer = partial(Maintainer, plan, functions, **options)
        self.maintainer = self._new_maintainer()
        self._tables = self._saved = None
        self._directory = directory

    def save(self):
        """The image is read only at the restart, so the maintainer advances meanwhile."""
        if self._saved is not None:
            self._saved[1].close()
        state, image = self.maintainer.save()
        self._saved = msgspec.msgpack.encode(state), image, self._tables, dict(self.result.changes)

    def restart(self):
        """Return to the last `save`, with another maintainer."""
        (data, image, self._tables, self.result.changes), self._saved = self._saved, None
        file = self._directory / "saved"
        with closing(image):
            file.write_bytes(b"".join(image.chunks()))
        self.maintainer.close()
        self.maintainer = self._new_maintainer()
        self.maintainer.restore(msgspec.msgpack.decode(data, type=MaintainerState), file)

    @property
    def is_saved(self):
        return self._saved is not None

    def close(self):
        if self._saved is not None:
            self._saved[1].close()
        self.maintainer.close()

    def recompute(self, tables, now_ms=0):
        self._tables = dict(tables)
        self._replace(self.maintainer.recompute(tables, now_ms))
        return self

    def advance(self, tables, now_ms=0):
        changes = {name: MemoryChange(self._tables[name], tables[name]) for name in self.plan.sources}
        self._tables = dict(tables)
        if not (any(change.changed_count for change in changes.values()) or self.maintainer.is_due(now_ms)):
            return self
        outcome = self.maintainer.advance(changes, now_ms)
        self.outcomes[type(outcome).__name__] += 1
        if isinstance(outcome, Changed):
            self.result.add(outcome.changes)
        elif isinstance(outcome, ChangedInParts):
            try:
                for part in outcome.parts:
                    self.result.add(part)
            except OverBudget:
                self.outcomes["abandoned parts"] += 1
                self.recompute(tables, now_ms)
        else:
            self._replace(outcome)
        return self

    def _replace(self, recomputed):
        self.result, types = Bag(), self.plan.steps[-1].inputs[0].types
        for batch in recomputed.batches:
            for changes in changes_of(batch, types, BATCH_ROWS) if isinstance(batch, ColumnBatch) else [batch]:
                assert all(weight > 0 for _, weight in changes)
                self.result.add(changes)

    def rows(self):
        """The result, with the columns in the order of the SELECT."""
        stored = [column for part in ("key", "value") for column in self.plan.columns if column.part == part]
        positions = list(map(stored.index, self.plan.columns))
        return [tuple(row[position] for position in positions) for row, weight in self.result.changes.values() for _ in range(weight)]

    def as_table(self):
        rows = self.rows()
        if self.plan.schema.keys[0].name == ROW_ID:
            copies = defaultdict(count)
            rows = [(*row, f"{pack(row).hex()}-{next(copies[pack(row)])}") for row in rows]
        return MemoryTable(self.plan.schema, [(*row, 0) for row in rows])
