"""Identifies PostgreSQL's columns for the `ExclusionGuard`. Every call blocks, and none locks a table.

The catalog has the numbers of the columns, but only their current names. The WAL has their names at the time of a change, in the order
of their numbers. A change is withheld, and left to a repair, unless that order shows that no published column is a secret.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

from msgspec.structs import replace

from odradek.connect.cdc.common.exclusion_guard import ExclusionGuard, Exposure, KnownTable, Secret, TableVersion
from odradek.connect.cdc.common.selection import Selection
from odradek.connect.cdc.postgres.generated import generated_columns
from odradek.connect.cdc.postgres.replica_identity import GENERATED_COLUMNS_VERSION
from odradek.connect.data.database_table import Table
from odradek.connect.databases.postgres.text_format import oid_array

if TYPE_CHECKING:
    from sqlalchemy import Connection

_COLUMNS: Final = """
    SELECT attrelid::bigint, attnum, attname FROM pg_attribute
    WHERE attrelid = ANY (CAST(%s AS oid[])) AND attnum > 0 AND NOT attisdropped ORDER BY attnum"""
_HISTORY: Final = f"""
    SELECT attnum, attname, attisdropped OR attgenerated <> '' AS is_optional, age(a.xmin) BETWEEN 0 AND change_age AS is_altered,
        attisdropped, change_age, n.nspname, c.relname
    FROM pg_attribute a JOIN pg_class c ON c.oid = attrelid JOIN pg_namespace n ON n.oid = c.relnamespace,
        age(CAST(CAST(%s AS text) AS xid)) AS change_age
    WHERE attrelid = %s AND attnum > 0
        AND (attgenerated = '' OR current_setting('server_version_num')::int / 10000 >= {GENERATED_COLUMNS_VERSION})
    ORDER BY attnum"""


class Attribute(NamedTuple):
    """A change may lack a column that `is_optional`. One that `is_altered` may have had another name at the time of the change."""

    number: int
    name: str
    is_optional: bool
    is_altered: bool


class LoggedExposure(NamedTuple):
    """The result can differ for the transactions from `recheck_id` on, which are newer than the catalog that was read."""

    exposure: Exposure = Exposure()
    recheck_id: int | None = None


def current_versions(connection: Connection, selection: Selection, lineages: Collection[Sequence[Table]]) -> list[TableVersion]:
    """The version of each lineage's first table. A table that was dropped has none."""
    ids = [lineage[0].id for lineage in lineages]
    columns: dict[int, dict[int, str]] = defaultdict(dict)
    for table_id, number, name in connection.exec_driver_sql(_COLUMNS, (oid_array(ids),)):
        columns[table_id][number] = name
    inputs: dict[int, dict[str, Collection[str]]] = defaultdict(dict)
    for generated in generated_columns(connection, ids, with_expressions=False):
        inputs[generated.table_id][generated.name] = generated.inputs
    return [
        selection.version(lineage, own.values(), inputs[lineage[0].id])._replace(numbers=list(own))
        for lineage in lineages
        if (own := columns[lineage[0].id])
    ]


def logged_exposure(
    connection: Connection, selection: Selection, lineage: Sequence[Table], names: Sequence[str], unlisted: Collection[str], change_id: int
) -> LoggedExposure:
    """Check the columns that a table had in the transaction `change_id`. The publication omits the `unlisted` ones."""
    guard, logged = selection.guard, selection.version(lineage, names)
    rows = connection.exec_driver_sql(_HISTORY, (str(change_id), lineage[0].id)).all()
    renamed = [[Table(lineage[0].id, row.nspname, row.relname), *lineage[1:]] for row in rows[:1]]
    versions = current_versions(connection, selection, renamed)
    recognized = guard.copied_in_log(logged) | guard.recognized(logged)
    if not versions:
        return LoggedExposure(_exposure_of_dropped(guard, logged, recognized))
    (current,) = versions
    attributes = [Attribute(row.attnum, row.attname.lower(), row.is_optional or row.attname in unlisted, row.is_altered) for row in rows]
    candidates = former_names(attributes, logged.names)
    # Transaction IDs are not in commit order, so only a lasting block relies on a column having been dropped earlier.
    existing = [attribute for attribute, row in zip(attributes, rows, strict=True) if row.is_altered or not row.attisdropped]
    initial = guard.initial.get(current.identity, KnownTable(current.name))
    table = _with_logged_secrets(guard.followed(current), recognized, former_names(existing, logged.names), initial.numbers)
    if table.numbered_secrets:
        guard.update({current.identity: table})
    suspects = {name: secret for number, secret in table.numbered_secrets.items() for name in candidates.get(number, ())}
    guard.note_original(logged, suspects)
    # The connector computes the generated columns of the current version from the logged names.
    computed = selection.version(lineage, [name for name in current.inputs if name not in logged.names])
    derived = {name: suspects[used].derived() for name, inputs in current.inputs.items() for used in inputs if used in suspects}
    exposure = logged.exposure(recognized | suspects)
    if not exposure.problem:
        exposure = computed.exposure(derived | table.secrets)
    is_provisional = exposure.problem and any(attribute.is_altered for attribute in attributes)
    return LoggedExposure(exposure, change_id + rows[0].change_age if is_provisional else None)


def _with_logged_secrets(
    table: KnownTable, recognized: Mapping[str, Secret], candidates: Mapping[int, Collection[str]], old_numbers: Collection[int]
) -> KnownTable:
    """A column can have had an excluded name only between two surveys."""
    names = dict(zip(table.numbers, table.names, strict=True))
    secrets, dropped = table.secrets, table.dropped_secrets
    for name, secret in recognized.items():
        numbers = {number for number, possible in candidates.items() if name in possible}
        if not numbers.isdisjoint(table.numbered_secrets):
            numbers.difference_update(old_numbers)
        secrets = {names[number]: secret for number in numbers & names.keys()} | secrets
        dropped = dict.fromkeys(numbers - names.keys(), secret) | dropped
    return replace(table, secrets=secrets, dropped_secrets=dropped)


def _exposure_of_dropped(guard: ExclusionGuard, logged: TableVersion, recognized: dict[str, Secret]) -> Exposure:
    """Without the catalog, any column of a table with a secret may be that secret."""
    table = guard.known.get(logged.identity, KnownTable(logged.name, is_gone=True))
    if not table.secrets and recognized:
        table = replace(table, secrets=recognized)
        guard.update({logged.identity: table})
    secrets = [*table.secrets.values(), *table.dropped_secrets.values()]
    if not secrets:
        return Exposure()
    suspects = dict.fromkeys(logged.names, secrets[0])
    guard.note_original(logged, table.secrets if logged.names == table.names else suspects)
    return logged.exposure(suspects)


def former_names(attributes: Sequence[Attribute], logged: Sequence[str]) -> dict[int, list[str]]:
    """By number, the names that a column may have among those of a change."""
    by_position, certain = {}, {}
    first = 0
    for last, attribute in enumerate(attributes):
        by_position[attribute.number] = possible = logged[first : last + 1]
        if not attribute.is_altered and attribute.name in possible:
            certain[attribute.number] = attribute.name
        first += not attribute.is_optional
    taken = set(certain.values())
    return {
        number: [certain[number]] if number in certain else [name for name in possible if name not in taken]
        for number, possible in by_position.items()
    }
