"""Has the server sort samples in a collation, so that a reader can check its own order. No table is read. Every call blocks."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from typing import Any, Final

from msgspec.structs import replace

from odradek.changes.catalog import CatalogCollation
from odradek.changes.collations.packing import packed
from odradek.changes.collations.sample_order import PREDECESSOR_SUFFIX, VARIANT_SUFFIX, sample_order
from odradek.changes.collations.samples import CHARACTER_RANGES, GLIBC_RANGES, sample_texts
from odradek.changes.source_types import ICU_SUFFIX
from odradek.connect.cdc.postgres.replication import Replication
from odradek.connect.databases.library import sqlalchemy
from odradek.connect.databases.postgres.column_types import COLLATION_NAME, DATABASE_COLLATION_TABLE

# The memory keeps the sort of all characters out of a temporary file.
_SESSION: Final = "SET jit = off; SET statement_timeout = '30s'; SET work_mem = '32MB'"
# A server loads its libraries when it starts.
_SERVER: Final = "SELECT current_setting('server_version_num') || ' ' || extract(epoch FROM pg_postmaster_start_time())"
# The collations with a name, among the default one and those of any column.
_COLLATIONS: Final = f"""
    SELECT CASE WHEN collprovider = 'd' THEN '"default"' ELSE format('%%s.%%I', collnamespace::regnamespace, collname) END,
        current_setting('server_encoding')
    FROM pg_collation c, {DATABASE_COLLATION_TABLE}
    WHERE (collprovider = 'd' OR c.oid IN (SELECT attcollation FROM pg_attribute)) AND split_part({COLLATION_NAME}, '/', 1) = %s
        AND (collprovider = 'd' OR has_schema_privilege(collnamespace, 'USAGE'))"""
# The second sort keys order what a nondeterministic collation equates.
_SORTED_CHARACTERS: Final = f"""
    SELECT string_agg(signed_code::text, ',' ORDER BY number) FROM (
        SELECT row_number() OVER sorted AS number,
            CASE WHEN chr(code) || '{VARIANT_SUFFIX}' < chr(lag(code) OVER sorted) || '{PREDECESSOR_SUFFIX}' {{collate}}
                THEN -code ELSE code END AS signed_code
        FROM ({{codes}}) AS codes (code) WINDOW sorted AS (ORDER BY chr(code) {{collate}}, code)
    ) AS characters"""
# PostgreSQL 18 would ignore the second key if it were `sample COLLATE "C"`.
_SORTED_TEXTS: Final = """
    SELECT array_agg(sample ORDER BY sample {collate}, convert_to(sample, 'UTF8')) FROM unnest(CAST(%s AS text[])) AS sample"""


def examine_collations(replication: Replication, names: Collection[str], known: Mapping[str, CatalogCollation]) -> list[CatalogCollation]:
    """Implements `Capture.examine_collations`."""
    try:
        with replication.unlocked_connection() as connection:

            def run(statement: str, *values: object) -> list[Any]:
                return list(connection.exec_driver_sql(statement, values))

            connection.exec_driver_sql(_SESSION)
            ((server,),) = run(_SERVER)
            outdated = [name for name in names if name not in known or known[name].server != server]
            return [replace(examine_collation(name, run), server=server) for name in outdated]
    except (sqlalchemy.exc.SQLAlchemyError, OSError) as error:
        raise replication.as_connect_error(error) from error


def examine_collation(name: str, run: Callable[..., list[Any]]) -> CatalogCollation:
    """Raises the errors of `run`."""
    collations = run(_COLLATIONS, name)
    if not collations:
        return CatalogCollation(name, problem="the source's role lacks USAGE on the schema of the collation")
    if any(encoding != "UTF8" for _, encoding in collations):
        return CatalogCollation(name, problem="the database's encoding is not UTF8")
    ranges = CHARACTER_RANGES if name.endswith(ICU_SUFFIX) else GLIBC_RANGES
    orders = {_sample_order(identifier, ranges, run) for identifier, _ in collations}
    if len(orders) > 1:
        return CatalogCollation(name, problem="the database has several collations with this locale, but with different rules")
    return CatalogCollation(name, order=orders.pop())


def _sample_order(identifier: str, ranges: tuple[range, ...], run: Callable[..., list[Any]]) -> str:
    collate = f"COLLATE {identifier.replace('%', '%%')}"
    series = " UNION ".join(f"SELECT generate_series({codes.start}, {codes.stop - 1}, {codes.step})" for codes in ranges)
    ((codes,),) = run(_SORTED_CHARACTERS.format(collate=collate, codes=series))
    ((texts,),) = run(_SORTED_TEXTS.format(collate=collate), list(sample_texts()))
    return packed(sample_order(list(map(int, codes.split(","))), texts))
