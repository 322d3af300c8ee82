"""Reads table definitions and snapshot rows from PostgreSQL. Every call blocks."""

from __future__ import annotations

import logging
from collections.abc import Collection, Generator, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final, NamedTuple, final

from odradek.connect.cdc.common.exclusion_guard import Exposure
from odradek.connect.cdc.common.incremental import KeyRange
from odradek.connect.cdc.common.record_format import context_headers
from odradek.connect.cdc.common.selection import Selection
from odradek.connect.cdc.postgres.column_identities import current_versions, logged_exposure
from odradek.connect.cdc.postgres.column_values import ColumnReaders
from odradek.connect.cdc.postgres.envelope import CONNECTOR, TableLayout, TableRecords
from odradek.connect.cdc.postgres.former_parents import possible_parents
from odradek.connect.cdc.postgres.generated import GeneratedColumn, generated_columns
from odradek.connect.cdc.postgres.pgoutput import Relation
from odradek.connect.cdc.postgres.publication_pair import PublicationPair
from odradek.connect.cdc.postgres.settings import ChangesSettings
from odradek.connect.data.database_table import Table
from odradek.connect.databases.postgres.column_types import TableColumn, TypeCatalog, table_columns
from odradek.connect.databases.postgres.text_format import identifier, oid_array, without_placeholders
from odradek.connect.plugin.errors import ConnectError
from odradek.connect.plugin.prerequisites import Obstacle

if TYPE_CHECKING:
    from sqlalchemy import Connection

log = logging.getLogger("odradek.connect")

_TEXT_TYPE_ID: Final = 25
# `concat` calls the type's output function, as pgoutput and COPY do; a cast to text differs for char, inet and boolean.
_AS_TEXT: Final = "CASE WHEN num_nulls(t.{0}) = 0 THEN concat(t.{0}) END"
# Each table that stores rows, followed by its partitioned ancestors.
_LINEAGES: Final = """
    SELECT t.oid::bigint, c.oid::bigint, n.nspname, c.relname FROM pg_class t
    LEFT JOIN LATERAL pg_partition_ancestors(t.oid) WITH ORDINALITY a (relid, depth) ON TRUE
    JOIN pg_class c ON c.oid = coalesce(a.relid::oid, t.oid) JOIN pg_namespace n ON n.oid = c.relnamespace
    WHERE t.relkind = 'r' AND t.relpersistence <> 't' AND n.nspname NOT IN ('pg_catalog', 'information_schema') ORDER BY 1, a.depth"""
_WITHOUT_PARTITIONS: Final = """
    SELECT c.oid::bigint, n.nspname, c.relname FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
    WHERE c.relkind = 'p' AND c.relpersistence <> 't' AND NOT c.relispartition AND c.oid <> ALL (CAST(%s AS oid[]))"""
_ANCESTORS: Final = """
    SELECT c.oid::bigint, n.nspname, c.relname FROM pg_partition_ancestors(CAST(%s AS regclass)) WITH ORDINALITY a (relid, depth)
    JOIN pg_class c ON c.oid = a.relid JOIN pg_namespace n ON n.oid = c.relnamespace WHERE a.depth > 1 ORDER BY a.depth"""
# Without a primary key, the index of the replica identity identifies a row.
_PRIMARY_KEY: Final = """
    SELECT a.attname FROM pg_index i, unnest(i.indkey::int2[]) WITH ORDINALITY k (attnum, position), pg_attribute a
    WHERE i.indexrelid = (
            SELECT indexrelid FROM pg_index WHERE indrelid = %s AND (indisprimary OR indisreplident) ORDER BY indisprimary DESC LIMIT 1
        ) AND k.position <= i.indnkeyatts AND a.attrelid = i.indrelid AND a.attnum = k.attnum
    ORDER BY k.position"""
_UNIQUE_KEY: Final = """
    SELECT a.attname FROM pg_index i, unnest(i.indkey::int2[]) WITH ORDINALITY k (attnum, position), pg_attribute a
    WHERE i.indexrelid = (
            SELECT indexrelid FROM pg_index JOIN pg_class c ON c.oid = indexrelid
            WHERE indrelid = %s AND indisunique AND indisvalid AND indexprs IS NULL AND indpred IS NULL ORDER BY c.relname LIMIT 1
        ) AND k.position <= i.indnkeyatts AND a.attrelid = i.indrelid AND a.attnum = k.attnum
    ORDER BY k.position"""
_DEFERRABLE_KEYS: Final = """
    SELECT ARRAY(SELECT attname::text FROM pg_attribute WHERE attrelid = conrelid AND attnum = ANY (conkey))
    FROM pg_constraint WHERE conrelid = %s AND contype IN ('p', 'u') AND condeferrable"""
# Older servers lack the columns for filters. The view lists all columns of a table that has no column list.
_PUBLISHED: Final = """
    SELECT c.oid::bigint, to_jsonb(t) ->> 'rowfilter', to_jsonb(t) -> 'attnames', to_jsonb(r) ->> 'prattrs' IS NOT NULL,
        to_jsonb(p) ->> 'pubgencols' IS NOT NULL
    FROM pg_publication p JOIN pg_publication_tables t USING (pubname) JOIN pg_namespace n ON n.nspname = t.schemaname
    JOIN pg_class c ON c.relnamespace = n.oid AND c.relname = t.tablename
    LEFT JOIN pg_publication_rel r ON r.prpubid = p.oid AND r.prrelid = c.oid WHERE p.pubname = %s"""
# The memberships in the main publication, for the tables that store rows and whose inserts the companion publishes.
_COMPLETED: Final = """
    SELECT t.id::bigint, ARRAY(
        SELECT r.oid::bigint FROM pg_publication_rel r JOIN pg_publication p ON p.oid = r.prpubid
        WHERE p.pubname = %s AND r.prrelid = ANY (t.listed) ORDER BY 1) AS memberships
    FROM ({leaves}) t WHERE t.has_inserts"""
_UNLISTED: Final = """
    SELECT attname FROM pg_publication p JOIN pg_publication_rel r ON r.prpubid = p.oid JOIN pg_attribute ON attrelid = r.prrelid
    WHERE pubname = %s AND prrelid = %s AND to_jsonb(r) ->> 'prattrs' IS NOT NULL AND NOT to_jsonb(r) -> 'prattrs' @> to_jsonb(attnum)"""
# Row security hides nothing if a policy grants the user all rows and no restrictive one applies.
_HIDES_ROWS: Final = """
    SELECT row_security_active(CAST(%(table)s AS oid))
        AND (bool_or(pg_get_expr(polqual, polrelid) = 'true') AND bool_and(polpermissive)) IS NOT TRUE
    FROM pg_policy WHERE polrelid = %(table)s AND polcmd IN ('r', '*')
        AND EXISTS (SELECT FROM unnest(polroles) r WHERE CASE WHEN r = 0 THEN TRUE ELSE pg_has_role(r, 'USAGE') END)"""


class Published(NamedTuple):
    """What the publication sends of a table. From PostgreSQL 18, `columns` has only those generated columns that are sent."""

    row_filter: str | None
    columns: Collection[str]
    has_column_list: bool
    can_send_generated: bool


class CapturedTable(NamedTuple):
    """A table with a topic. `lineages` are those of the tables that store its rows: itself, or its captured partitions."""

    table: Table
    lineages: list[list[Table]]
    # By the OID of a table that stores rows, if it is in the publication.
    published: dict[int, Published]
    # By the same OIDs, for the tables of the companion: the memberships that publish their updates and deletes.
    memberships: dict[int, list[int]]

    @property
    def lineage(self) -> list[Table]:
        """The table with its partitions and ancestors. A column rule for any of them applies to the whole table."""
        return list(dict.fromkeys(table for lineage in self.lineages for table in lineage)) or [self.table]

    @property
    def own_lineage(self) -> list[Table]:
        """The same tables, starting with this one and ending with its root."""
        return [self.table, *self.lineage, self.lineages[0][-1]] if self.is_partitioned and self.lineages else self.lineage

    @property
    def is_partitioned(self) -> bool:
        return not self.lineages or self.lineages[0][0] != self.table

    @property
    def insert_only(self) -> list[Table]:
        """The tables that store its rows, and whose updates and deletes are not published."""
        return [leaf for leaf, *_ in self.lineages if self.memberships.get(leaf.id) == []]

    def lists(self, column: str) -> bool:
        """Whether no column list omits the column."""
        return all(column in one.columns for one in self.published.values() if one.has_column_list)

    def streams(self, column: TableColumn) -> bool:
        """Whether changes have the column."""
        if not column.is_generated:
            return self.lists(column.name)
        return bool(self.published) and all(one.can_send_generated and column.name in one.columns for one in self.published.values())

    @property
    def published_rows(self) -> str:
        """SQL after FROM. It omits partitions that are not captured, tables that inherit from this one, and a new table of its name."""
        name = identifier(self.table.schema, self.table.name)
        if not self.is_partitioned:
            # Unlike tableoid, this needs no privilege.
            escaped = name.replace("\\", "\\\\").replace("'", "''")
            row_filter = self.published[self.table.id].row_filter if self.published else None
            return f"ONLY {name} t WHERE E'{escaped}'::regclass = {self.table.id}::oid AND ({without_placeholders(row_filter or 'TRUE')})"
        by_filter: dict[str, list[str]] = {}
        for leaf, *_ in self.lineages:
            row_filter = self.published[leaf.id].row_filter if leaf.id in self.published else None
            by_filter.setdefault(row_filter or "TRUE", []).append(str(leaf.id))
        conditions = [f"t.tableoid IN ({', '.join(ids)}) AND ({without_placeholders(text)})" for text, ids in by_filter.items()]
        return f"{name} t WHERE ({' OR '.join(conditions) or 'FALSE'})"

    @property
    def position(self) -> list[str]:
        """Orders the tables of a snapshot. A partition sorts after its root, which is all that older offsets name."""
        root = self.lineages[0][-1] if self.lineages else self.table
        return [root.schema, root.name, *(() if root == self.table else (self.table.schema, self.table.name))]


@final
class Tables:
    """The captured tables of one connector."""

    def __init__(self, settings: ChangesSettings) -> None:
        """Raises SettingError if a pattern or a mask is invalid."""
        self._settings = settings
        self.selection = Selection(settings, prefers_root=settings.publish_via_partition_root)
        self.existing_publication = settings.publication_name if settings.uses_existing_publication else None
        self._types = TypeCatalog()
        self._snapshot_orders: dict[str, object] = {}
        self._pair = PublicationPair(settings.publication_name)
        self._headers = context_headers(settings, CONNECTOR)

    def captured(self, connection: Connection) -> list[CapturedTable]:
        """The tables that exist now, in snapshot order."""
        lineages: dict[int, list[Table]] = {}
        for leaf_id, *table in connection.exec_driver_sql(_LINEAGES):
            lineages.setdefault(leaf_id, []).append(Table(*table))
        pair, names = self._pair, [self._pair.main]
        memberships: dict[int, list[int]] = {}
        if connection.exec_driver_sql(without_placeholders(pair.companion_row), ()).all():
            names.insert(0, pair.companion)
            rows = connection.exec_driver_sql(_COMPLETED.format(leaves=without_placeholders(pair.leaves())), (pair.main,))
            memberships = {row.id: row.memberships for row in rows}
        published = {table_id: Published(*rest) for name in names for table_id, *rest in connection.exec_driver_sql(_PUBLISHED, (name,))}
        found: dict[Table, CapturedTable] = {}
        for lineage in lineages.values():
            if (target := self.selection.target(lineage)) is not None:
                found.setdefault(target, CapturedTable(target, [], {}, {})).lineages.append(lineage)
                found[target].published.update((lineage[0].id, published[one.id]) for one in lineage if one.id in published)
                if lineage[0].id in memberships:
                    found[target].memberships[lineage[0].id] = memberships[lineage[0].id]
        if self._settings.table_catalog:
            roots = {lineage[-1].id for lineage in lineages.values()}
            for root in (Table(*row) for row in connection.exec_driver_sql(_WITHOUT_PARTITIONS, (oid_array(roots),))):
                if self.selection.target([root]) is not None:
                    found[root] = CapturedTable(root, [], {}, {})
            if self._settings.uses_existing_publication and not self._settings.table_include_list:
                found = {table: captured for table, captured in found.items() if captured.published}
        return sorted(found.values(), key=lambda one: one.position)

    def snapshot_layout(self, connection: Connection, captured: CapturedTable, *, has_generated: bool = False) -> TableLayout:
        """The columns that changes have, and with `has_generated` the generated ones. Raises ConnectError if changes lack the key."""
        table = captured.table
        catalog = {one.name: one for one in table_columns(connection, table.id)}
        unlisted = [name for name in catalog if not captured.lists(name)]
        computed = {column.name for column in self._computed(connection, table, captured.lineage, catalog, unlisted)}
        columns = {
            one.name: self._types.resolve(connection, one.type_id, one.modifier, one.dimensions)
            for one in catalog.values()
            if captured.streams(one) or (has_generated and captured.lists(one.name)) or one.name in computed
        }
        lineage = captured.lineage
        key = _primary_key(connection, table.id)
        logged = [name for name in columns if captured.streams(catalog[name])]
        self._check_key(table, lineage, key, catalog, catalog.keys() - logged)
        record_key = self._record_key(connection, table, key, key, logged)
        return TableLayout(table, lineage, columns, list(columns), key, record_key, catalog, exposure=self._exposure(connection, captured))

    def lock(self, connection: Connection, table: Table) -> None:
        """Keep the table's definition valid until the transaction ends. LOCK TABLE would need a privilege on all columns."""
        connection.exec_driver_sql(f"SELECT FROM {identifier(table.schema, table.name)} LIMIT 0", ())

    def survey(self, connection: Connection, tables: Sequence[CapturedTable]) -> dict[int, str]:
        """Follow the excluded columns. Returns why a table could reveal one, by its OID."""
        guard = self.selection.guard
        if not guard.is_enabled:
            return {}
        # A partition keeps its secrets when it is detached.
        lineages = {lineage[0].id: lineage for captured in tables for lineage in (*captured.lineages, captured.own_lineage)}
        versions = current_versions(connection, self.selection, lineages.values())
        guard.survey(versions)
        return {version.id: guard.check(version).problem for version in versions}

    def _exposure(self, connection: Connection, captured: CapturedTable) -> Exposure:
        guard = self.selection.guard
        versions = current_versions(connection, self.selection, [captured.own_lineage]) if guard.is_enabled else []
        return guard.check(versions[0]) if versions else Exposure()

    def names_secret(self, connection: Connection, captured: CapturedTable, columns: Iterable[str]) -> bool:
        """Whether a secret now has the name of one of these columns of an earlier version."""
        guard = self.selection.guard
        versions = current_versions(connection, self.selection, [captured.own_lineage]) if guard.is_enabled else []
        secrets = {name for version in versions for name in (*version.excluded, *guard.check(version).columns)}
        return not secrets.isdisjoint(map(str.lower, columns))

    def _computed(
        self, connection: Connection, table: Table, lineage: Sequence[Table], catalog: Mapping[str, TableColumn], unlisted: Collection[str]
    ) -> list[GeneratedColumn]:
        """The generated columns whose values the connector adds to each change. The publication's column list omits the `unlisted` ones."""
        if not (self._settings.has_generated_columns and any(column.is_generated for column in catalog.values())):
            return []
        columns = generated_columns(connection, [table.id], with_expressions=True)
        if self._settings.table_catalog:
            # The guard of the selection follows the excluded columns.
            return [column for column in columns if column.is_computable]
        wanted = [column for column in columns if column.name not in unlisted and self.selection.has_column(lineage, column.name)]
        return [column for column in wanted if self._is_computed(lineage, column)]

    def _is_computed(self, lineage: Sequence[Table], column: GeneratedColumn) -> bool:
        is_safe = not self.selection.revealed_inputs(lineage, column.name, column.inputs)
        return self._settings.has_generated_columns and column.is_computable and is_safe

    def omitted_columns(self, connection: Connection, tables: Sequence[CapturedTable], *, sends_stored: bool) -> list[Obstacle]:
        """The selected generated columns that changes lack without a catalog. `sends_stored` is true if the publication sends those."""
        by_id = {captured.table.id: captured for captured in tables}
        omissions = []
        for column in generated_columns(connection, by_id, with_expressions=False):
            captured = by_id[column.table_id]
            is_sent = sends_stored and not column.is_virtual
            # The author of a column list has chosen the columns.
            has_column_list = any(published.has_column_list for published in captured.published.values())
            is_wanted = self.selection.has_column(captured.lineage, column.name) and not has_column_list
            if is_wanted and not is_sent and not self._is_computed(captured.lineage, column):
                omissions.append(self._omission(captured, column))
        return omissions

    def _omission(self, captured: CapturedTable, column: GeneratedColumn) -> Obstacle:
        problem = f"the changes of {captured.table} lack the generated column {column.name}"
        remedy = f"Add {captured.table}.{column.name} to column.exclude.list"
        if revealed := self.selection.revealed_inputs(captured.lineage, column.name, column.inputs):
            return Obstacle(f"{problem}, because it could reveal {', '.join(revealed)}", f"{remedy} or to column.publish.list")
        if column.is_computable:
            return Obstacle(problem, f"{remedy}, or set topic.repair=true and column.include.generated=true")
        if not column.is_virtual:
            remedy += ", or set publish_generated_columns = stored on the publications in PostgreSQL 18"
        return Obstacle(f"{problem}, because it has a user-defined function, type or collation", remedy)

    def _record_key(
        self, connection: Connection, table: Table, key: Sequence[str], current: Sequence[str], logged: Iterable[str]
    ) -> Sequence[str]:
        """With `table.catalog`, a mere unique index is no key, because it allows nulls."""
        if self._settings.table_catalog and not key:
            return ()
        return _record_key(connection, table, key, current, logged)

    def keeps_snapshot_order(self, layout: TableLayout) -> bool:
        """Record how a snapshot orders a table. False if DDL has changed that since the last call, so that no key marks its progress."""
        order = (layout.target.id, [(name, layout.columns.get(name)) for name in layout.primary_key])
        previous = self._snapshot_orders.get(str(layout.target), order)
        self._snapshot_orders[str(layout.target)] = order
        return previous == order

    def _check_key(
        self, table: Table, lineage: Sequence[Table], key: Sequence[str], columns: Iterable[str], omitted: Collection[str]
    ) -> None:
        if missing := [name for name in self.selection.key_columns(lineage, columns) or key if name in omitted]:
            raise ConnectError(
                f"the changes of {table} lack the key column {', '.join(missing)}, so different rows would share a record key. Publish "
                "the column (a generated one needs publish_generated_columns in PostgreSQL 18), exclude the table, or choose other "
                "unique columns with message.key.columns and set REPLICA IDENTITY FULL."
            )

    def hides_rows(self, connection: Connection, table: Table) -> bool:
        """Whether row-level security can hide rows from the connector's user."""
        return bool(connection.exec_driver_sql(_HIDES_ROWS, {"table": table.id}).scalar())

    def check_readable(self, connection: Connection, table: Table) -> None:
        """Raises ConnectError if a snapshot would miss rows whose changes are streamed."""
        if self.hides_rows(connection, table):
            raise ConnectError(
                f"row-level security can hide rows of {table} from a snapshot, but not from the stream. Give the connector's user "
                "BYPASSRLS or a policy with USING (true), or omit the table from snapshot.include.collection.list."
            )

    def streaming_layout(self, connection: Connection, relation: Relation, transaction_id: int) -> TableLayout | None:
        """The columns at the time of a change; None if the table is not captured. Raises ConnectError if that cannot be decided."""
        ancestors = connection.exec_driver_sql(_ANCESTORS, (str(relation.id),))
        lineage = [Table(relation.id, relation.schema, relation.name), *(Table(*row) for row in ancestors)]
        target = self.selection.target(lineage)
        if target is None:
            return None
        catalog = {one.name: one for one in table_columns(connection, target.id)}
        dimensions = {name: one.dimensions for name, one in catalog.items()}
        columns = {
            one.name: self._types.resolve(connection, one.type_id, one.modifier, dimensions.get(one.name, 0)) for one in relation.columns
        }
        unlisted = set(connection.exec_driver_sql(_UNLISTED, (self._settings.publication_name, relation.id)).scalars())
        is_partition = target.id != relation.id
        current = _primary_key(connection, target.id)
        # The WAL has the key as it was at the time of the change; the table may have been altered or dropped since.
        key = current if is_partition or relation.primary_key is None else relation.primary_key
        # Any other missing column may just be newer than the change.
        omitted = [name for name, one in catalog.items() if name not in columns and (one.is_generated or name in unlisted)]
        self._check_key(target, lineage, current, catalog, omitted)
        former_parents = self._former_parents(connection, lineage, list(columns), transaction_id)
        record_key = self._record_key(connection, target, key, current, columns)
        computed = [
            column
            for column in self._computed(connection, target, lineage, catalog, unlisted)
            if column.name in omitted and column.inputs.keys() <= columns.keys()
        ]
        for column in (catalog[generated.name] for generated in computed):
            columns[column.name] = self._types.resolve(connection, column.type_id, column.modifier, column.dimensions)
        order = list(dimensions if is_partition or computed else columns)
        deferrable = [set(names) for names in connection.exec_driver_sql(_DEFERRABLE_KEYS, (relation.id,)).scalars()]
        layout = TableLayout(
            target, lineage, columns, order, key, record_key, catalog, former_parents, deferrable_keys=deferrable, computed=computed
        )
        if not self.selection.guard.is_enabled:
            return layout
        names = [column.name for column in relation.columns]
        exposure, recheck_id = logged_exposure(connection, self.selection, lineage, names, unlisted, transaction_id)
        return layout._replace(exposure=exposure, recheck_id=recheck_id)

    def _former_parents(self, connection: Connection, lineage: list[Table], columns: list[str], transaction_id: int) -> list[Table]:
        """The tables whose column rules must also apply, because the change may be that of a partition that has left them since."""
        selection, table = self.selection, lineage[0]
        if not selection.hides_data or selection.is_signal_table(table):
            return []
        parents = possible_parents(connection, lineage[-1], columns, transaction_id, selection.tables_with_rules)
        excluded = [str(one) for one in parents if one.id and selection.excludes_table(one)]
        if excluded and str(table).lower() not in {one.strip().replace("\\", "").lower() for one in self._settings.table_include_list}:
            raise ConnectError(
                f"{table} was dropped or detached before its changes were read, and may have been a partition of the excluded table "
                f"{excluded[0]}. Add it to table.exclude.list to skip the changes, or add its exact name to table.include.list to "
                "publish them. If that list is empty, add .* too, so that the other tables stay captured."
            )
        hidden = [
            name
            for name in columns
            if selection.has_column(lineage, name)
            and (
                not selection.has_column(lineage, name, parents)
                or selection.mask(parents, name) not in (None, selection.mask(lineage, name))
            )
        ]
        if hidden:
            log.warning(
                "columns of a former partition were hidden",
                extra={
                    "table": str(table),
                    "columns": ", ".join(hidden),
                    "help": (
                        "the table was dropped or detached before its changes were read, so the exclusions and masks of "
                        "its possible parents apply"
                    ),
                },
            )
        return parents

    def records(self, connection: Connection, layout: TableLayout) -> TableRecords:
        """The builder of a table's records. Raises ConnectError if a mask cannot be applied."""
        if as_text := [name for name in layout.columns if self.selection.is_text(layout.lineage, name)]:
            columns = {**layout.columns, **dict.fromkeys(as_text, self._types.resolve(connection, _TEXT_TYPE_ID, -1, 0))}
            catalog = {name: column._replace(default=None) if name in as_text else column for name, column in layout.catalog.items()}
            layout = layout._replace(columns=columns, catalog=catalog)
        money_scale = connection.exec_driver_sql("SELECT scale(1::money::numeric)").scalar_one()
        return TableRecords(self._settings, self.selection, ColumnReaders(self._settings, money_scale), self._headers, layout)

    def _select(self, captured: CapturedTable, layout: TableLayout, key: Sequence[str], expression: str = _AS_TEXT) -> str:
        needed = {*key, *self.selection.key_columns(layout.lineage, layout.columns)}
        # Excluded columns are not selected, so the user needs no privilege on them.
        columns = [
            expression.format(identifier(name)) if name in needed or self.selection.has_column(layout.lineage, name) else "NULL"
            for name in layout.columns
        ]
        return f"SELECT {', '.join(columns) or 'NULL'} FROM {captured.published_rows}"

    def rows_by_key(
        self, connection: Connection, captured: CapturedTable, layout: TableLayout, columns: Sequence[str], keys: Sequence[Sequence[Any]]
    ) -> list[tuple[Any, ...]]:
        """The current rows with these keys, as text. One more row than keys shows that the columns are not unique."""
        has_key = " AND ".join(f"t.{identifier(name)} = %s" for name in columns)
        text = f"{self._select(captured, layout, columns)} AND ({' OR '.join([has_key] * len(keys))}) LIMIT {len(keys) + 1}"
        return [tuple(row) for row in connection.exec_driver_sql(text, tuple(value for key in keys for value in key))]

    def rows(
        self, connection: Connection, captured: CapturedTable, layout: TableLayout, keys: KeyRange
    ) -> Generator[list[tuple[Any, ...]]]:
        """Batches of rows as text."""
        result = connection.execution_options(stream_results=True).exec_driver_sql(*self.range_query(captured, layout, keys, _AS_TEXT))
        for rows in result.partitions(self._settings.max_batch_size):
            yield [tuple(row) for row in rows]

    def range_query(
        self, captured: CapturedTable, layout: TableLayout, keys: KeyRange, expression: str = "t.{0}"
    ) -> tuple[str, tuple[object, ...]]:
        """A query with its parameters. `expression` is the template for a column."""
        text = self._select(captured, layout, keys.key, expression)
        # The qualified names refer to the columns and not to their text, so the order matches the comparison below.
        order = [f"t.{identifier(name)}" for name in keys.key]
        for operator, bound in ((">", keys.after), ("<=", keys.until)):
            if bound:
                text += f" AND ({', '.join(order)}) {operator} ({', '.join(['%s'] * len(bound))})"
        if keys.condition:
            text += f" AND ({without_placeholders(keys.condition)}\n)"
        if order:
            text += " ORDER BY " + ", ".join(f"{one} DESC" if keys.is_descending else one for one in order)
        # With a parameter, the server accepts only one statement, whatever the condition contains.
        return f"{text} LIMIT %s", (*keys.after, *keys.until, keys.limit)


def _primary_key(connection: Connection, table_id: int) -> list[str]:
    return list(connection.exec_driver_sql(_PRIMARY_KEY, (table_id,)).scalars())


def _record_key(connection: Connection, table: Table, key: Sequence[str], current: Sequence[str], logged: Iterable[str]) -> Sequence[str]:
    """The key in Debezium's format: `key` in the order of the `current` primary key, or else a unique index on `logged` columns."""
    columns = set(logged)
    if key:
        ordered = [name for name in current if name in columns]
        return ordered if set(ordered) == columns.intersection(key) else key
    unique = current or list(connection.exec_driver_sql(_UNIQUE_KEY, (table.id,)).scalars())
    return unique if columns.issuperset(unique) else ()
