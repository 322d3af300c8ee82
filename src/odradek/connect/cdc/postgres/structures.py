"""Describes the indexes, constraints, types, sequences and views of a source with `table.catalog`. Every call blocks.

PostgreSQL locks a relation while it prints one of its expressions. A migration must not stall the source, so a locked relation keeps
its previous description until the next check. The queries run only after DDL.
"""

from __future__ import annotations

import logging
import re
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any, Final, final

from odradek.changes.catalog import CatalogIndex, CatalogSequence, CatalogView, IndexColumn
from odradek.changes.structure import ColumnStructure, Constraint, ConstraintKind, DataType, Reference, SequenceOptions, Structure
from odradek.connect.cdc.common.capture import TableStructure
from odradek.connect.cdc.common.selection import Selection
from odradek.connect.cdc.common.shown_columns import ShownColumns
from odradek.connect.cdc.postgres import structure_queries as queries
from odradek.connect.cdc.postgres.replication import Replication
from odradek.connect.cdc.postgres.views import ViewGraph
from odradek.connect.data.database_table import Table
from odradek.connect.databases.database import reason_of
from odradek.connect.databases.library import sqlalchemy
from odradek.connect.databases.postgres.text_format import oid_array

log = logging.getLogger("odradek.connect")

# For a lock that is taken during the queries. It is shorter than `deadlock_timeout`, so a migration is never the victim of a deadlock.
LOCK_WAIT_MS: Final = 200
# After this many failures in a row, only the periodic check repeats the queries.
QUICK_RETRIES_MAX: Final = 3
_TEXT_OID: Final = 25
_DESCENDING: Final = 1
_NULLS_FIRST: Final = 2
# In the text of an expression tree. The number 0 is the whole row.
_COLUMN_NUMBER: Final = re.compile(r":varattno (\d+)")
_BEFORE_METHOD: Final = re.compile(r'(?:"[^"]*"|[^"])*? (?=USING )')


@final
class Structures:
    """`tables` is by OID. In `views`, None stands for a view that has been locked so far, and `views` is None until the first listing."""

    def __init__(self, replication: Replication, selection: Selection) -> None:
        self._replication, self._selection = replication, selection
        self.tables: dict[int, TableStructure] = {}
        self.views: dict[str, CatalogView | None] | None = None
        self.sequences: dict[str, CatalogSequence] | None = None
        # What the descriptions were read for. None if some are outdated.
        self._version: object = None
        # The relations whose locks have kept descriptions from being read.
        self._awaited: set[int] = set()
        self._failure_count = 0

    def obstacles(self) -> object:
        """It changes when `refresh` is worth repeating although there has been no DDL."""
        still_locked = self._locked() & self._awaited if self._awaited else set()
        return still_locked, len(self._awaited), min(self._failure_count, QUICK_RETRIES_MAX)

    def _locked(self) -> set[int]:
        return {relation_id for (relation_id,) in self._replication.run(queries.LOCKED)}

    def refresh(self, version: object, shown: Mapping[int, ShownColumns]) -> None:
        """`version` must change with all DDL, and have been read before this call. `shown` has each captured table by its OID."""
        if self._version == (version, shown):
            return
        self._version = None
        try:
            with self._transaction():
                self._read(shown)
        except sqlalchemy.exc.DBAPIError as error:
            if error.connection_invalidated:
                raise
            # Usually, DDL has locked or dropped an object meanwhile.
            self._failure_count += 1
            if self._failure_count == QUICK_RETRIES_MAX:
                log.warning(
                    "a source cannot read its indexes and views; retrying",
                    extra={
                        "reason": reason_of(error),
                        "help": "let the source's role read pg_catalog; the tables stay readable, but their catalog entries are outdated",
                    },
                )
            return
        self._failure_count = 0
        if not self._awaited:
            self._version = version, shown

    @contextmanager
    def _transaction(self) -> Iterator[None]:
        run = self._replication.run
        run("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY")
        try:
            run(f"SELECT set_config('lock_timeout', '{LOCK_WAIT_MS}', true), set_config('search_path', 'public', true)")
            yield
        finally:
            if not self._replication.connection.invalidated:
                run("ROLLBACK")

    def _by_id(self, query: str, ids: Collection[int]) -> defaultdict[int, list[Any]]:
        found = defaultdict(list)
        for row in self._replication.run(query, oid_array(ids)) if ids else ():
            found[row.id].append(row)
        return found

    def _read(self, shown: Mapping[int, ShownColumns]) -> None:
        locked = self._locked()
        listed = self._replication.run(queries.VIEWS)
        view_ids = [view.id for view in listed]
        inputs, routines = self._by_id(queries.VIEW_INPUTS, view_ids), self._by_id(queries.VIEW_ROUTINES, view_ids)
        graph = ViewGraph(listed, inputs, routines, shown, self._selection)
        locked_views = graph.using(locked) & graph.printable
        table_ids, printed_ids = shown.keys() - locked, graph.printable - locked_views
        structures, indexes = self._structures(table_ids, printed_ids, shown)
        definitions = self._by_id(queries.VIEW_DEFINITIONS, printed_ids)
        self.sequences = self._unowned_sequences(shown)

        kept = {table_id: table for table_id, table in self.tables.items() if table_id in shown}
        self.tables = kept | {
            table_id: TableStructure(indexes[table_id], structures[table_id]) for table_id in table_ids & structures.keys()
        }
        previous = self.views or {}
        self.views = {
            view.collection: previous.get(view.collection) if view_id in locked_views else view
            for view_id, view in graph.described(structures, definitions).items()
        }
        self._awaited = locked & {*shown, *view_ids}

    def _unowned_sequences(self, shown: Mapping[int, ShownColumns]) -> dict[str, CatalogSequence]:
        """Those that the source's patterns select, and those that a shown default uses."""
        rows = self._replication.run(queries.UNOWNED_SEQUENCES)
        uses = self._by_id(queries.SEQUENCE_USES, [row.id for row in rows])
        found = {}
        for sequence_id, schema, *fields in rows:
            options = SequenceOptions(*fields)
            shown_uses = [use for use in uses[sequence_id] if use.table_id in shown and shown[use.table_id].may_use([use.column_name])]
            tables = sorted({str(shown[use.table_id].table) for use in shown_uses})
            if tables or self._selection.target([Table(sequence_id, schema, options.name)]) is not None:
                sequence = CatalogSequence(schema, options, tuple(tables))
                found[sequence.collection] = sequence
        return found

    def _structures(
        self, table_ids: set[int], view_ids: set[int], shown: Mapping[int, ShownColumns]
    ) -> tuple[dict[int, Structure], dict[int, tuple[CatalogIndex, ...]]]:
        """A relation that has been dropped is omitted."""
        relations, columns = (self._by_id(query, table_ids | view_ids) for query in (queries.RELATIONS, queries.COLUMNS))
        sequences, constraints = (self._by_id(query, table_ids) for query in (queries.SEQUENCES, queries.TABLE_CONSTRAINTS))
        index_rows, index_columns = (self._by_id(query, table_ids) for query in (queries.INDEXES, queries.INDEX_COLUMNS))
        types = self._types({_TEXT_OID, *(column.type_oid for rows in columns.values() for column in rows)})
        structures, indexes = {}, {}
        for relation_id, (relation,) in relations.items():
            reader = _RelationReader(columns[relation_id], shown.get(relation_id))
            own_columns = reader.columns(sequences[relation_id])
            indexes[relation_id] = reader.indexes(index_rows[relation_id], index_columns)
            structures[relation_id] = Structure(
                columns=own_columns,
                constraints=reader.constraints(constraints[relation_id], indexes[relation_id], shown),
                types=_used_types(own_columns, types),
                comment=relation.comment,
                is_partitioned=relation.is_partitioned,
            )
        return structures, indexes

    def _types(self, oids: set[int]) -> dict[int, DataType]:
        """These types, and those that they are made of."""
        rows: dict[int, Any] = {}
        while oids:
            found = self._replication.run(queries.TYPES, oid_array(oids))
            rows |= {row.oid: row for row in found}
            oids = {row.inner_oid for row in found if row.inner_oid} - rows.keys()
        checks = self._by_id(queries.DOMAIN_CONSTRAINTS, [oid for oid, row in rows.items() if row.kind == "d"])
        return {oid: _data_type(row, checks[oid]) for oid, row in rows.items()}


@final
class _RelationReader:
    """Converts the rows about one relation, without what could reveal a column that is not shown. A view has no `shown`."""

    def __init__(self, columns: Sequence[Any], shown: ShownColumns | None) -> None:
        self._columns = columns
        self._names = {column.number: column.name for column in columns}
        self._shown = shown

    def _may_use(self, names: Collection[str], tree: str | None = None) -> bool:
        if self._shown is None:
            return True
        numbers = set(map(int, _COLUMN_NUMBER.findall(tree or "")))
        in_tree = [name for number, name in self._names.items() if number in numbers or 0 in numbers]
        return self._shown.may_use([*names, *in_tree])

    def columns(self, sequences: Sequence[Any]) -> tuple[ColumnStructure, ...]:
        owned = {number: SequenceOptions(*fields) for _, number, *fields in sequences}
        found = []
        for column in self._columns:
            if self._shown is not None and column.name not in self._shown.listed:
                continue
            if self._shown is not None and column.name in self._shown.as_text:
                found.append(ColumnStructure(column.name, _TEXT_OID, is_required=column.is_required, comment=column.comment))
                continue
            has_default = self._may_use([column.name], column.tree)
            structure = ColumnStructure(
                name=column.name,
                type_oid=column.type_oid,
                modifier=column.modifier,
                declaration=column.declaration,
                dimensions=column.dimensions,
                is_required=column.is_required,
                default=column.default_text if has_default else None,
                pretty_default=_if_other(column.pretty_default, column.default_text) if has_default else "",
                identity=column.identity,
                generated=column.generated if has_default else "",
                sequence=owned.get(column.number),
                collation=(column.collation_schema, column.collation_name) if column.collation_name else None,
                comment=column.comment,
            )
            found.append(structure)
        return tuple(found)

    def indexes(self, rows: Sequence[Any], columns_by_index: Mapping[int, Sequence[Any]]) -> tuple[CatalogIndex, ...]:
        found = []
        for row in rows:
            columns = columns_by_index[row.index_id]
            # An index that has been dropped meanwhile has no statement.
            definition, pretty_definition = _from_method(row.statement), _from_method(row.pretty_statement)
            if not definition or not self._may_use([column.name for column in columns if column.name], row.tree):
                continue
            index = CatalogIndex(
                name=row.name,
                columns=tuple(_index_column(column) for column in columns if column.is_key),
                is_unique=row.is_unique,
                is_primary=row.is_primary,
                method=row.method,
                is_partial=row.predicate is not None,
                predicate=row.predicate or "",
                included=tuple(column.name for column in columns if not column.is_key),
                options=tuple(row.options or ()),
                nulls_are_distinct=row.nulls_are_distinct,
                definition=definition,
                pretty_definition=_if_other(pretty_definition, definition),
            )
            found.append(index)
        return tuple(found)

    def constraints(
        self, rows: Sequence[Any], indexes: Sequence[CatalogIndex], shown: Mapping[int, ShownColumns]
    ) -> tuple[Constraint, ...]:
        index_names = {index.name for index in indexes}
        found = []
        for row in rows:
            if not self._may_use(row.columns, row.tree):
                continue
            if row.kind == ConstraintKind.FOREIGN_KEY:
                target = shown.get(row.target_id)
                if target is not None and target.may_use(row.target_columns):
                    found.append(_constraint(row, _reference(row, target)))
            elif row.kind == ConstraintKind.CHECK or row.index_name in index_names:
                found.append(_constraint(row))
        return tuple(found)


def _from_method(statement: str | None) -> str:
    start = _BEFORE_METHOD.match(statement or "")
    return "" if statement is None or start is None else statement[start.end() :]


def _if_other(pretty: str | None, plain: str | None) -> str:
    return pretty if pretty and pretty != plain else ""


def _index_column(row: Any) -> IndexColumn:
    return IndexColumn(
        name=row.name,
        is_descending=bool(row.flags & _DESCENDING),
        nulls_first=bool(row.flags & _NULLS_FIRST),
        expression=row.expression or "",
        pretty_expression=_if_other(row.pretty_expression, row.expression),
        collation=row.collation_name or "",
        operator_class=row.operator_class or "",
    )


def _reference(row: Any, target: ShownColumns) -> Reference:
    table = target.table
    return Reference(table.schema, table.name, tuple(row.target_columns), row.on_update, row.on_delete, row.match_type)


def _constraint(row: Any, references: Reference | None = None) -> Constraint:
    return Constraint(
        name=row.name,
        kind=row.kind,
        columns=tuple(row.columns),
        definition=row.definition or "",
        pretty_definition=_if_other(row.pretty_definition, row.definition),
        references=references,
        is_deferrable=row.is_deferrable,
        is_deferred=row.is_deferred,
        is_validated=row.is_validated,
        comment=row.comment,
    )


def _data_type(row: Any, checks: Sequence[Any]) -> DataType:
    return DataType(
        oid=row.oid,
        schema=row.schema_name,
        name=row.name,
        sql_name=row.sql_name,
        category=row.category,
        size=row.size,
        kind=row.kind,
        array_oid=row.array_oid,
        inner_oid=row.inner_oid,
        is_collatable=row.is_collatable,
        labels=tuple(row.labels),
        modifier=row.modifier,
        declaration=row.declaration,
        is_required=row.is_required,
        default=row.default_text,
        checks=tuple(map(_constraint, checks)),
    )


def _used_types(columns: Sequence[ColumnStructure], types: Mapping[int, DataType]) -> tuple[DataType, ...]:
    used: dict[int, DataType] = {}
    for column in columns:
        oid = column.type_oid
        while oid in types and oid not in used:
            used[oid] = types[oid]
            oid = types[oid].inner_oid
    return tuple(used.values())
