"""Finds what keeps the topic of a table from equalling it, apart from the publication. Its queries block, and lock no table."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Final, final

from odradek.connect.cdc.postgres.generated import GeneratedColumn, generated_columns
from odradek.connect.cdc.postgres.replica_identity import GENERATED_COLUMNS_VERSION, full_identity_statements
from odradek.connect.cdc.postgres.tables import CapturedTable, Tables
from odradek.connect.data.database_table import Table
from odradek.connect.databases.postgres.text_format import oid_array, quoted
from odradek.connect.plugin.prerequisites import Obstacle

if TYPE_CHECKING:
    from sqlalchemy import Connection

_INDEX_COLUMNS: Final = """ARRAY(
    SELECT a.attname::text FROM pg_attribute a WHERE a.attrelid = c.oid AND a.attnum = ANY ((
        SELECT (x.indkey::int2[])[:x.indnkeyatts - 1] FROM pg_index x WHERE x.indrelid = c.oid AND {condition}
        ORDER BY x.indisprimary DESC LIMIT 1)::int2[]))"""
_KEY: Final = _INDEX_COLUMNS.format(condition="(x.indisprimary OR x.indisreplident)")
_IDENTITY: Final = _INDEX_COLUMNS.format(
    condition="x.indisvalid AND x.indimmediate AND CASE c.relreplident WHEN 'd' THEN x.indisprimary WHEN 'i' THEN x.indisreplident END"
)
_TRAITS: Final = f"""
    SELECT c.oid::bigint AS id, current_user AS user_name, has_schema_privilege(c.relnamespace, 'USAGE') AS has_usage,
        row_security_active(c.oid) AS has_row_security,
        CASE WHEN NOT has_table_privilege(c.oid, 'SELECT') THEN ARRAY(
            SELECT attname::text FROM pg_attribute WHERE attrelid = c.oid AND (attnum > 0 OR attname = 'tableoid' AND c.relkind = 'p')
                AND NOT attisdropped AND NOT has_column_privilege(c.oid, attnum, 'SELECT') ORDER BY attnum) END AS denied_columns,
        pg_has_role(c.relowner, 'USAGE') AS is_owned, pg_get_userbyid(c.relowner) AS owner, c.relpersistence = 'u' AS is_unlogged,
        EXISTS (SELECT FROM pg_roles r WHERE r.rolsuper AND pg_has_role(c.relowner, r.oid, 'MEMBER')) AS is_owner_superuser,
        (SELECT r.rolsuper FROM pg_roles r WHERE r.oid = c.relowner) AS owner_keeps_access,
        c.relreplident = 'f' AS has_full_identity, {_KEY} AS key, {_IDENTITY} AS identity, c.reltuples::bigint AS estimated_rows
    FROM pg_class c WHERE c.oid = ANY (CAST(%s AS oid[]))"""
# The children by inheritance, and the foreign partitions. Other partitions are in a table's lineages.
_DESCENDANTS: Final = """
    WITH RECURSIVE d AS (
        SELECT inhparent, inhrelid FROM pg_inherits WHERE inhparent = ANY (CAST(%s AS oid[]))
        UNION SELECT d.inhparent, i.inhrelid FROM d JOIN pg_inherits i ON i.inhparent = d.inhrelid)
    SELECT inhparent::bigint, c.oid::bigint, n.nspname, c.relname FROM d JOIN pg_class c ON c.oid = inhrelid
    JOIN pg_namespace n ON n.oid = c.relnamespace
    WHERE c.relpersistence <> 't' AND (c.relkind = 'f' OR NOT c.relispartition) ORDER BY 3, 4"""


@final
class TableTraits:
    """The catalog of some tables. A table that was dropped after it was listed has no obstacle."""

    def __init__(self, connection: Connection, tables: Tables, captured: Sequence[CapturedTable]) -> None:
        self._captured = {table.table for table in captured}
        self._selection = tables.selection
        self._existing_publication = tables.existing_publication
        own_ids = [table.id for table in self._captured]
        all_ids = {member.id for table in captured for member in table.lineage}
        self._traits = {row.id: row for row in connection.exec_driver_sql(_TRAITS, (oid_array(all_ids),))}
        self._descendants: dict[int, list[Table]] = defaultdict(list)
        for parent_id, *child in connection.exec_driver_sql(_DESCENDANTS, (oid_array(own_ids),)):
            self._descendants[parent_id].append(Table(*child))
        # The generated columns that the WAL lacks.
        self._generated: dict[int, list[GeneratedColumn]] = defaultdict(list)
        can_send_generated = int((connection.dialect.server_version_info or (0,))[0]) >= GENERATED_COLUMNS_VERSION
        published = {table.table.id: table.published.values() for table in captured}
        for column in generated_columns(connection, own_ids, with_expressions=False):
            # A table that is not published yet joins a publication that sends them.
            is_listed = all(column.name in sent.columns for sent in published[column.table_id])
            if column.is_virtual or not (can_send_generated and is_listed):
                self._generated[column.table_id].append(column)
        secured = [table for table in self._captured if table.id in self._traits and self._traits[table.id].has_row_security]
        self._filtered = {table for table in secured if tables.hides_rows(connection, table)}

    def obstacle(self, captured: CapturedTable) -> Obstacle | None:
        return self.access_obstacle(captured.table) or self.definition_obstacle(captured)

    def access_obstacle(self, table: Table, is_read: Callable[[str], bool] = lambda _: True) -> Obstacle | None:
        """Why the connector's user cannot read all rows. `is_read` takes a column's name."""
        if (traits := self._traits.get(table.id)) is None:
            return None
        user = quoted(traits.user_name)
        if not traits.has_usage:
            remedy = f"Run GRANT USAGE ON SCHEMA {quoted(table.schema)} TO {user}; GRANT SELECT ON {_name(table)} TO {user};"
            return Obstacle("the connector's user may not use its schema", remedy)
        if needed := [name for name in traits.denied_columns or () if self._selection.needs_privilege([table], name) and is_read(name)]:
            columns = "" if needed == traits.denied_columns else f" ({', '.join(map(quoted, needed))})"
            return Obstacle("the connector's user may not select from it", f"Run GRANT SELECT{columns} ON {_name(table)} TO {user};")
        if table in self._filtered:
            policy = f"CREATE POLICY odradek ON {_name(table)} FOR SELECT TO {user} USING (true);"
            return Obstacle("row-level security can hide rows from the connector's user", f"Run ALTER ROLE {user} BYPASSRLS; or {policy}")
        return None

    def can_join_publication(self, captured: CapturedTable) -> bool:
        """Whether the publication lacks the table or one of its partitions. An unlogged table cannot be published."""
        unpublished = [leaf.id for leaf, *_ in captured.lineages if leaf.id not in captured.published]
        return any(not self._traits[leaf_id].is_unlogged for leaf_id in unpublished if leaf_id in self._traits)

    def ownership_obstacle(self, captured: CapturedTable) -> Obstacle | None:
        """Why the connector's user cannot add the table or its partitions to a publication."""
        unpublished = [leaf for leaf, *_ in captured.lineages if leaf.id not in captured.published]
        if not unpublished:
            return None
        if (publication := self._existing_publication) is not None:
            remedy = f"Run ALTER PUBLICATION {quoted(publication)} ADD TABLE {_name(captured.table)};"
            return Obstacle(f"the publication {publication} omits it", remedy)
        statements = []
        for table in (captured.table, *unpublished):
            traits = self._traits.get(table.id)
            if traits is None or traits.is_owned:
                continue
            owner, user = quoted(traits.owner), quoted(traits.user_name)
            if not traits.is_owner_superuser:
                statements.append(f"GRANT {owner} TO {user};")
                continue
            # A member of a superuser's role can become that superuser, so the table changes its owner instead.
            if not traits.owner_keeps_access:
                statements.append(f"GRANT {user} TO {owner};")
            statements.append(f"ALTER TABLE {_name(table)} OWNER TO {user};")
        if not statements:
            return None
        return Obstacle("only its owner may publish it", "Run " + " ".join(dict.fromkeys(statements)))

    def definition_obstacle(self, captured: CapturedTable) -> Obstacle | None:
        """Why the WAL cannot show all changes of the rows."""
        table = captured.table
        if table.id not in self._traits:
            return None
        key = set(self._traits[table.id].key)
        leaves = [(leaf, self._traits[leaf.id]) for leaf, *_ in captured.lineages if leaf.id in self._traits]
        if missing := [str(child) for child in self._descendants[table.id] if child not in self._captured]:
            problem = f"its rows include those of {', '.join(missing)}, which is not captured"
            return Obstacle(problem, "Add that table to the source. A foreign table cannot be captured")
        if unlogged := [leaf for leaf, traits in leaves if traits.is_unlogged]:
            return Obstacle("the WAL has no changes of an unlogged table", f"Run ALTER TABLE {_name(unlogged[0])} SET LOGGED;")
        if any(column.name in key for column in self._generated[table.id]):
            return Obstacle("the WAL lacks a generated column of its primary key", "Give it a primary key of ordinary columns")
        unidentified = [leaf[1:] for leaf, traits in leaves if not (traits.has_full_identity or (key and key == set(traits.identity)))]
        needs_full_identity = bool(unidentified) or any(traits.has_full_identity for _, traits in leaves)
        if needs_full_identity and any(column.is_virtual for column in self._generated[table.id]):
            problem = "PostgreSQL cannot publish the updates of a table with a virtual column and REPLICA IDENTITY FULL"
            return Obstacle(problem, "Give it a primary key that is not deferrable, and REPLICA IDENTITY DEFAULT")
        if not unidentified:
            return None
        statements = full_identity_statements(unidentified)
        if key:
            return Obstacle("its primary key is deferrable or is not its replica identity", f"Run {statements}")
        return Obstacle("it has no primary key, so the WAL omits its updates and deletes", f"Add a primary key, or run {statements}")

    def column_problems(self, table: Table) -> dict[str, str]:
        return {
            column.name: "the WAL lacks this generated column, and the connector computes only expressions of built-in functions, types "
            "and collations. Compute it in the query instead"
            for column in self._generated[table.id]
            if not column.is_computable
        }

    def key(self, table: Table) -> list[str]:
        return self._traits[table.id].key if table.id in self._traits else []

    def children(self, table: Table) -> list[str]:
        return [str(child) for child in self._descendants[table.id]]

    def estimated_rows(self, captured: CapturedTable) -> int | None:
        """None until the server has analyzed the table."""
        estimates = [self._traits[leaf.id].estimated_rows for leaf, *_ in captured.lineages if leaf.id in self._traits]
        return None if any(estimate < 0 for estimate in estimates) else sum(estimates)


def _name(table: Table) -> str:
    return f"{quoted(table.schema)}.{quoted(table.name)}"
