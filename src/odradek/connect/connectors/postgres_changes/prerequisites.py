"""Checks in a read-only transaction whether a source with `table.catalog=true` can capture a database. Every call blocks."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from typing import TYPE_CHECKING, Any, Final

from odradek.connect.connectors.cdc.prerequisites import CONNECTION_REMEDY, Obstacle, Prerequisites, grouped, missing_tables
from odradek.connect.connectors.jdbc.database import reason_of
from odradek.connect.connectors.jdbc.library import sqlalchemy
from odradek.connect.connectors.postgres.text_format import quoted
from odradek.connect.connectors.postgres_changes.poolers import POOLER_PROBLEM, POOLER_REMEDY, SharedSessions
from odradek.connect.connectors.postgres_changes.replication import database_of
from odradek.connect.connectors.postgres_changes.settings import ChangesSettings
from odradek.connect.connectors.postgres_changes.slot_lock import own_session
from odradek.connect.connectors.postgres_changes.table_traits import TableTraits
from odradek.connect.connectors.postgres_changes.tables import Tables
from odradek.connect.plugin.errors import ConnectError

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
        EXISTS (SELECT FROM pg_publication WHERE pubname = %(publication)s) AS has_publication
    FROM pg_roles r WHERE rolname = current_user"""
_RESTART: Final = "and restart the server"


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


def _check(connection: Connection, settings: ChangesSettings) -> Prerequisites:
    server = connection.exec_driver_sql(_SERVER, {"slot": settings.slot_name, "publication": settings.publication_name}).one()
    if server.version < _VERSION_MIN:
        return Prerequisites([Obstacle(f"the server is PostgreSQL {server.version}", f"Upgrade it to PostgreSQL {_VERSION_MIN} or later")])
    connection.exec_driver_sql("SET jit = off")
    tables = Tables(settings)
    captured = tables.captured(connection)
    traits = TableTraits(connection, tables, captured)
    names = [table.table for table in captured]
    problems = list(_server_problems(server))
    problems += missing_tables(settings.table_include_list, [member for table in captured for member in table.lineage])
    warnings = []
    denials = []
    for table in captured:
        denials += [(table.table, denial) for denial in (traits.access_obstacle(table.table), traits.ownership_obstacle(table)) if denial]
        if obstacle := traits.definition_obstacle(table):
            warnings.append(obstacle.of_table(table.table))
    problems += grouped(denials)
    if not (server.is_superuser or server.has_publication):
        warnings.append(
            Obstacle(
                "only a superuser can create the event trigger that maintains the publication. If a migration drops a primary key, "
                "PostgreSQL rejects that table's updates and deletes until the running source has noticed it",
                "Set REPLICA IDENTITY FULL before such a migration, or connect as a superuser",
            )
        )
    return Prerequisites(problems, warnings, names)


def _server_problems(server: Any) -> Iterator[Obstacle]:
    user = quoted(server.user_name)
    if server.wal_level != "logical":
        remedy = f"Run ALTER SYSTEM SET wal_level = logical; {_RESTART}. On Amazon RDS, set rds.logical_replication to 1"
        yield Obstacle(f"wal_level is {server.wal_level}, but must be logical", remedy)
    if server.slots >= server.slots_max:
        remedy = f"Drop an unused slot, or run ALTER SYSTEM SET max_replication_slots = {server.slots + 5}; {_RESTART}"
        yield Obstacle(f"all {server.slots_max} replication slots are taken", remedy)
    if server.senders >= server.senders_max:
        remedy = f"Run ALTER SYSTEM SET max_wal_senders = {server.senders + 5}; {_RESTART}"
        yield Obstacle(f"all {server.senders_max} WAL senders are in use", remedy)
    if not server.may_replicate:
        remedy = f"Run ALTER ROLE {user} REPLICATION; or on Amazon RDS, GRANT rds_replication TO {user};"
        yield Obstacle(f"the user {server.user_name} lacks the REPLICATION attribute", remedy)
    if server.is_standby and not server.has_publication:
        yield Obstacle("the server is a standby, which cannot create a publication", "Connect to the primary")
    if not (server.may_create or server.has_publication):
        remedy = f"Run GRANT CREATE ON DATABASE {quoted(server.database)} TO {user};"
        yield Obstacle(f"the user {server.user_name} may not create a publication", remedy)
