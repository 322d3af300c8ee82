"""Finds the tables on which a publication makes PostgreSQL reject UPDATE and DELETE. Its queries lock no table.

PostgreSQL rejects these statements if a publication sends them and cannot identify the row. The conditions are those of
`CheckCmdReplicaIdentity` in its `execReplication.c`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final

from odradek.connect.databases.postgres.text_format import quoted

Query = Callable[..., list[Any]]

LISTED_TABLES_MAX: Final = 20
SCHEMAS_VERSION: Final = 15
GENERATED_COLUMNS_VERSION: Final = 18

# These fragments take the table as `c` (pg_class) and the publication as `p` (pg_publication).
LINEAGE: Final = "c.oid || ARRAY(SELECT relid::oid FROM pg_partition_ancestors(c.oid) WHERE relid <> c.oid)"
CAN_BE_PUBLISHED: Final = "c.relkind = 'r' AND c.relpersistence = 'p' AND c.oid >= 16384"
_IDENTITY_COLUMNS: Final = """
    SELECT a.* FROM pg_attribute a WHERE a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped AND (c.relreplident = 'f' OR EXISTS (
        SELECT FROM pg_index x WHERE x.indrelid = c.oid AND x.indisvalid AND x.indimmediate
            AND CASE c.relreplident WHEN 'd' THEN x.indisprimary WHEN 'i' THEN x.indisreplident END
            AND a.attnum = ANY ((x.indkey::int2[])[:x.indnkeyatts - 1])))"""
# From PostgreSQL 18, the publication must also send the generated columns of the identity.
_OMITS_GENERATED: Final = f"""
    current_setting('server_version_num')::int >= 180000 AND EXISTS (
        SELECT FROM ({_IDENTITY_COLUMNS}) g WHERE g.attgenerated <> '' AND g.attgenerated::text <> to_jsonb(p) ->> 'pubgencols')"""
_IS_IDENTIFIED: Final = f"(c.relreplident = 'f' OR EXISTS ({_IDENTITY_COLUMNS}))"
HAS_IDENTITY: Final = f"({_IS_IDENTIFIED} AND NOT ({_OMITS_GENERATED}))"

_IN_SCHEMA: Final = """
    OR EXISTS (
        SELECT FROM pg_publication_namespace s JOIN pg_class m ON m.relnamespace = s.pnnspid
        WHERE s.pnpubid = p.oid AND m.oid = ANY (l.lineage))"""
# `r` is the membership whose column list and row filter apply. Older servers have neither.
_REJECTING: Final = f"""
    SELECT * FROM (
        SELECT n.nspname, c.relname, CASE
            WHEN NOT {_IS_IDENTIFIED} THEN 'identity'
            WHEN r.columns IS NULL AND {_OMITS_GENERATED} THEN 'generated'
            WHEN r.columns IS NOT NULL AND (c.relreplident = 'f' OR NOT i.names <@ ARRAY(
                SELECT attname FROM pg_attribute WHERE attrelid = r.prrelid AND r.columns @> to_jsonb(attnum))) THEN 'columns'
            WHEN r.filter IS NOT NULL AND NOT i.names @> ARRAY(
                SELECT attname FROM pg_attribute WHERE attrelid = r.prrelid AND strpos(r.filter, ':varattno ' || attnum || ' ') > 0)
                THEN 'filter' END AS cause
        FROM pg_publication p CROSS JOIN pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
        CROSS JOIN LATERAL (SELECT {LINEAGE} AS lineage) l
        CROSS JOIN LATERAL (SELECT ARRAY(SELECT attname FROM ({_IDENTITY_COLUMNS}) k) AS names) i
        LEFT JOIN LATERAL (
            SELECT prrelid, nullif(to_jsonb(m) -> 'prattrs', 'null') AS columns, to_jsonb(m) ->> 'prqual' AS filter
            FROM pg_publication_rel m WHERE prpubid = p.oid AND prrelid = ANY (l.lineage)
            ORDER BY array_position(l.lineage, prrelid) * CASE WHEN to_jsonb(p) ->> 'pubviaroot' = 'true' THEN -1 ELSE 1 END LIMIT 1
        ) r ON TRUE
        WHERE p.pubname = %s AND (p.pubupdate OR p.pubdelete) AND {CAN_BE_PUBLISHED}
            AND (p.puballtables OR r.prrelid IS NOT NULL {{in_schema}})
    ) found WHERE cause IS NOT NULL ORDER BY 1, 2"""
_IS_OPEN_ENDED: Final = "SELECT 1 FROM pg_publication WHERE pubname = %s AND puballtables AND (pubupdate OR pubdelete)"


def harm_warnings(run: Query, version: int, publication: str) -> list[str]:
    """The warnings for the tables that exist, and for those that are created later."""
    return [*rejection_warnings(run, version, publication), *_later_tables_warnings(run, publication)]


def rejection_warnings(run: Query, version: int, publication: str) -> list[str]:
    """One warning, with its remedy, for each way in which the publication makes the application's statements fail."""
    by_cause: dict[str, list[tuple[str, str]]] = {}
    sql = _REJECTING.format(in_schema=_IN_SCHEMA if version >= SCHEMAS_VERSION else "")
    for schema, name, cause in run(sql, publication):
        by_cause.setdefault(cause, []).append((schema, name))
    warnings = []
    for cause, tables in by_cause.items():
        effect = f"the publication {publication} makes PostgreSQL reject the application's UPDATE and DELETE on {table_list(tables)}"
        warnings.append(f"{effect}: {_explanation(cause, publication, tables)}")
    return warnings


def _later_tables_warnings(run: Query, publication: str) -> list[str]:
    if not run(_IS_OPEN_ENDED, publication):
        return []
    return [
        f"the publication {publication} is FOR ALL TABLES, so PostgreSQL rejects UPDATE and DELETE on any table that is created without a "
        "primary key or REPLICA IDENTITY FULL. To have the connector create a safe publication, stop it, run "
        f"DROP PUBLICATION {quoted(publication)}; drop its slot, reset its offsets and resume it, which takes a new snapshot"
    ]


def _explanation(cause: str, publication: str, tables: Sequence[tuple[str, str]]) -> str:
    alter_publication = f"ALTER PUBLICATION {quoted(publication)}"
    if cause == "generated":
        return (
            "the replica identity has a generated column that is not published. Choose an identity without virtual columns, and run "
            f"{alter_publication} SET (publish_generated_columns = stored);"
        )
    if cause == "columns":
        return (
            f"the column list omits part of the replica identity. Add the key's columns with {alter_publication} SET TABLE, "
            "or remove the list if the table has REPLICA IDENTITY FULL"
        )
    if cause == "filter":
        return f"the row filter uses a column outside the replica identity. Run {full_identity_statements(tables)}"
    return f"there is no replica identity. Add a primary key that is not deferrable, or run {full_identity_statements(tables)}"


def full_identity_statements(tables: Sequence[tuple[str, str]]) -> str:
    """The SQL that gives the first tables a replica identity."""
    return " ".join(f"ALTER TABLE {quoted(schema)}.{quoted(name)} REPLICA IDENTITY FULL;" for schema, name in tables[:LISTED_TABLES_MAX])


def table_list(tables: Iterable[tuple[str, str]]) -> str:
    """The names of the first tables, and the number of the others."""
    names = [f"{schema}.{name}" for schema, name in dict.fromkeys(tables)]
    listed = ", ".join(names[:LISTED_TABLES_MAX])
    if len(names) > LISTED_TABLES_MAX:
        return f"{listed} and {len(names) - LISTED_TABLES_MAX} more tables"
    return listed
