"""Checks in a read-only transaction whether a source with `table.catalog=true` can capture a database. Every call blocks."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from typing import TYPE_CHECKING, Any, Final

from odradek.changes.source_config import pattern_name
from odradek.connect.cdc.common.column_rules import TableColumns, column_rule_problems, column_rule_warnings, generated_column_warnings
from odradek.connect.cdc.postgres.column_identities import current_versions
from odradek.connect.cdc.postgres.poolers import POOLER_PROBLEM, POOLER_REMEDY, SharedSessions
from odradek.connect.cdc.postgres.replica_identity import GENERATED_COLUMNS_VERSION
from odradek.connect.cdc.postgres.replication import database_of
from odradek.connect.cdc.postgres.settings import ChangesSettings
from odradek.connect.cdc.postgres.slot_lock import own_session
from odradek.connect.cdc.postgres.table_traits import TableTraits
from odradek.connect.cdc.postgres.tables import Tables
from odradek.connect.databases.database import reason_of
from odradek.connect.databases.library import sqlalchemy
from odradek.connect.databases.postgres.column_types import table_columns
from odradek.connect.databases.postgres.text_format import quoted
from odradek.connect.plugin.errors import ConnectError
from odradek.connect.plugin.prerequisites import CONNECTION_REMEDY, Obstacle, Prerequisites, grouped, missing_tables, unmatched

if TYPE_CHECKING:
    from sqlalchemy import Connection

STATEMENT_TIMEOUT_MS: Final = 20_000
# The first version that publishes a partitioned table.
_VERSION_MIN: Final = 13
# Amazon RDS grants replication through a role.
_SERVER: Final = """
    SELECT current_user AS user_name, current_database() AS database, r.rolsuper AS is_superuser,
        r.rolsuper OR r.rolreplication OR EXISTS (
            SELECT FROM pg_roles WHERE CASE WHEN rolname = 'rds_replication' THEN pg_has_role(oid, 'MEMBER') END) AS may_replicate,
        has_database_privilege(current_database(), 'CREATE') AS may_create, pg_is_in_recovery() AS is_standby,
        current_setting('server_version_num')::int / 10000 AS version, current_setting('wal_level') AS wal_level,
        current_setting('max_replication_slots')::int AS slots_max, current_setting('max_wal_senders')::int AS senders_max,
        (SELECT count(*) FROM pg_replication_slots WHERE slot_name <> %(slot)s) AS slots,
        (SELECT count(*) FROM pg_stat_replication WHERE pid NOT IN (
            SELECT active_pid FROM pg_replication_slots WHERE slot_name = %(slot)s AND active)) AS senders,
        EXISTS (SELECT FROM pg_publication WHERE pubname = %(publication)s) AS has_publication,
        EXISTS (SELECT FROM pg_publication p WHERE pubname = %(publication)s AND to_jsonb(p) ->> 'pubviaroot' = 'true') AS is_via_root,
        EXISTS (SELECT FROM pg_publication p WHERE pubname = %(publication)s AND to_jsonb(p) ->> 'pubgencols' = 's') AS sends_generated,
        EXISTS (SELECT FROM pg_publication WHERE pubname = %(publication)s AND pubinsert AND pubupdate AND pubdelete) AS has_all_operations
    FROM pg_roles r WHERE rolname = current_user"""
_RESTART: Final = "and restart the server"
_STANDBY_VERSION_MIN: Final = 16
_WITHOUT_TRIGGER: Final = Obstacle(
    "only a superuser can create the event trigger that maintains the publication. If a migration drops a primary key, PostgreSQL "
    "rejects that table's updates and deletes in the same transaction, and afterwards until the running source has noticed it",
    "Set REPLICA IDENTITY FULL before such a migration, or connect as a superuser",
)


def check_prerequisites(settings: ChangesSettings) -> Prerequisites:
    try:
        with closing(database_of(settings)) as database, own_session(database.engine) as connection:
            connection.exec_driver_sql("SET TRANSACTION READ ONLY")
            connection.exec_driver_sql(f"SET statement_timeout = {STATEMENT_TIMEOUT_MS}")
            return _check(connection, settings)
    except SharedSessions:
        return Prerequisites([Obstacle(POOLER_PROBLEM, POOLER_REMEDY)])
    except (sqlalchemy.exc.SQLAlchemyError, OSError, ConnectError) as error:
        server = f"{settings.database_hostname}:{settings.database_port}"
        return Prerequisites([Obstacle(f"PostgreSQL at {server} cannot be queried: {reason_of(error)}", CONNECTION_REMEDY)])


def server_facts(connection: Connection, settings: ChangesSettings) -> Any:
    return connection.exec_driver_sql(_SERVER, {"slot": settings.slot_name, "publication": settings.publication_name}).one()


def _check(connection: Connection, settings: ChangesSettings) -> Prerequisites:
    server = server_facts(connection, settings)
    if server.version < _VERSION_MIN:
        return Prerequisites([Obstacle(f"the server is PostgreSQL {server.version}", f"Upgrade it to PostgreSQL {_VERSION_MIN} or later")])
    connection.exec_driver_sql("SET jit = off")
    tables = Tables(settings)
    captured = tables.captured(connection)
    traits = TableTraits(connection, tables, captured)
    names = [table.table for table in captured]
    if settings.uses_existing_publication and not server.has_publication:
        remedy = f"Correct its name, or have the tables' owner run CREATE PUBLICATION {quoted(settings.publication_name)} FOR TABLE ..."
        return Prerequisites([Obstacle(f"the publication {settings.publication_name} does not exist", remedy)])
    problems = list(_server_problems(server))
    if server.has_publication and not server.has_all_operations:
        remedy = f"Run ALTER PUBLICATION {quoted(settings.publication_name)} SET (publish = 'insert, update, delete, truncate');"
        problems.append(Obstacle(f"the publication {settings.publication_name} omits some kinds of changes", remedy))
    schemas = list(connection.exec_driver_sql("SELECT nspname FROM pg_namespace").scalars())
    for name in map(pattern_name, unmatched(settings.schema_include_list, schemas)):
        problem = f"the schema {name} does not exist"
        problems.append(Obstacle(problem, "Correct its name and case, or omit it"))
    problems += missing_tables(settings.table_include_list, [member for table in captured for member in table.lineage])
    warnings = []
    denials = []
    for table in captured:
        denials += [(table.table, denial) for denial in (traits.access_obstacle(table.table), traits.ownership_obstacle(table)) if denial]
        if obstacle := traits.definition_obstacle(table):
            warnings.append(obstacle.of_table(table.table))
    problems += grouped(denials)
    if settings.column_exclude_list or settings.column_text_list:
        columns = []
        for relation in names:
            definitions = table_columns(connection, relation.id)
            column_names = [column.name for column in definitions]
            columns.append(TableColumns(relation, column_names, traits.key(relation)))
        warnings += generated_column_warnings(current_versions(connection, tables.selection, [table.own_lineage for table in captured]))
        problems += column_rule_problems(settings, tables.selection, columns)
        warnings += column_rule_warnings(tables.selection, columns)
    if not (server.is_superuser or server.has_publication):
        warnings.append(_WITHOUT_TRIGGER)
    return Prerequisites(problems, warnings, names, [] if server.has_publication else list(_effects(server, settings)))


def _effects(server: Any, settings: ChangesSettings) -> Iterator[Obstacle]:
    if server.is_superuser:
        yield Obstacle(
            "as a superuser, the source adds event triggers to the database, which only a superuser can restore from a dump",
            "To avoid them, connect with a role that is not a superuser",
        )
    if not server.is_superuser or settings.publication_autocreate_mode.lower() == "filtered":
        yield Obstacle("PostgreSQL will reject SET UNLOGGED for the followed tables", "Omit a table that the application uses that way")
    if server.version >= GENERATED_COLUMNS_VERSION:
        yield Obstacle(
            "PostgreSQL will reject ALTER COLUMN ... SET EXPRESSION for a virtual generated column of a followed table",
            "Drop the column and add it again instead",
        )
    if not server.is_superuser and server.version >= GENERATED_COLUMNS_VERSION:
        yield Obstacle(
            "PostgreSQL will reject the updates and deletes of a followed table that gets both a virtual generated column and "
            "REPLICA IDENTITY FULL, until the running source has noticed it",
            "Declare such a column as STORED",
        )


def _server_problems(server: Any) -> Iterator[Obstacle]:
    if server.wal_level != "logical":
        remedy = f"Run ALTER SYSTEM SET wal_level = logical; {_RESTART}. On Amazon RDS, set rds.logical_replication to 1"
        yield Obstacle(f"wal_level is {server.wal_level}, but must be logical", remedy)
    if server.slots >= server.slots_max:
        remedy = f"Drop an unused slot, or run ALTER SYSTEM SET max_replication_slots = {server.slots + 5}; {_RESTART}"
        yield Obstacle(f"all {server.slots_max} replication slots are taken", remedy)
    if server.senders >= server.senders_max:
        remedy = f"Run ALTER SYSTEM SET max_wal_senders = {server.senders + 5}; {_RESTART}"
        yield Obstacle(f"all {server.senders_max} WAL senders are in use", remedy)
    if server.is_standby and server.version < _STANDBY_VERSION_MIN:
        yield Obstacle(f"the server is a standby, which needs PostgreSQL {_STANDBY_VERSION_MIN} for a source", "Connect to the primary")
    elif server.is_standby and not server.has_publication:
        yield Obstacle(
            "the server is a standby, which cannot create a publication", "Connect to the primary, or use an existing publication"
        )
    yield from privilege_problems(server, creates_publication=not server.has_publication)


def privilege_problems(server: Any, *, creates_publication: bool) -> Iterator[Obstacle]:
    user = quoted(server.user_name)
    if not server.may_replicate:
        remedy = f"Run ALTER ROLE {user} REPLICATION; or on Amazon RDS, GRANT rds_replication TO {user};"
        yield Obstacle(f"the user {server.user_name} lacks the REPLICATION attribute", remedy)
    if creates_publication and not server.may_create:
        remedy = f"Run GRANT CREATE ON DATABASE {quoted(server.database)} TO {user};"
        yield Obstacle(f"the user {server.user_name} may not create a publication", remedy)
