"""Checks the privileges of a new connector's user, and finds the columns that its records would lack. Every call blocks.

It reports only what the task will need. Unlike `prerequisites`, it ignores the server's settings and tables that do not exist yet.
"""

from __future__ import annotations

import secrets
from collections.abc import Iterator, Sequence
from contextlib import closing
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from odradek.connect.cdc.common.creation_check import CreationCheck
from odradek.connect.cdc.postgres.prerequisites import STATEMENT_TIMEOUT_MS, privilege_problems, server_facts
from odradek.connect.cdc.postgres.publication_members import INSUFFICIENT_PRIVILEGE, requests_generated_columns
from odradek.connect.cdc.postgres.publication_pair import PublicationPair
from odradek.connect.cdc.postgres.replication import database_of
from odradek.connect.cdc.postgres.settings import ChangesSettings
from odradek.connect.cdc.postgres.slot_lock import own_session
from odradek.connect.cdc.postgres.table_traits import TableTraits
from odradek.connect.cdc.postgres.tables import CapturedTable, Tables
from odradek.connect.data.database_table import Table
from odradek.connect.databases.library import sqlalchemy
from odradek.connect.databases.postgres.text_format import quoted
from odradek.connect.plugin.errors import ConnectError
from odradek.connect.plugin.prerequisites import Obstacle, grouped

if TYPE_CHECKING:
    from sqlalchemy import Connection

_FOREIGN_PUBLICATIONS: Final = "SELECT pubname FROM pg_publication WHERE pubname IN (%s, %s) AND NOT pg_has_role(pubowner, 'USAGE')"
_HAS_SLOT: Final = "SELECT 1 FROM pg_replication_slots WHERE slot_name = %s"


def check_creation(settings: ChangesSettings) -> CreationCheck:
    try:
        with closing(database_of(settings)) as database, own_session(database.engine) as connection:
            connection.exec_driver_sql(f"SET statement_timeout = {STATEMENT_TIMEOUT_MS}")
            connection.exec_driver_sql("SET jit = off")
            return _check(connection, settings)
    except sqlalchemy.exc.SQLAlchemyError, OSError, ConnectError:
        return CreationCheck()


def _check(connection: Connection, settings: ChangesSettings) -> CreationCheck:
    server, tables = server_facts(connection, settings), Tables(settings)
    tables.selection.prefers_root |= server.is_via_root
    captured = tables.captured(connection)
    names = [table.table for table in captured]
    creates_publication = not (server.has_publication or settings.uses_existing_publication or server.is_standby)
    denials = list(privilege_problems(server, creates_publication=creates_publication))
    if settings.table_catalog:
        # The catalog reports the problems of each table, and the others continue.
        return CreationCheck(names, denials)
    traits = TableTraits(connection, tables, captured)
    is_filtered = settings.publication_autocreate_mode.lower() == "filtered"
    if creates_publication and not is_filtered and not server.is_superuser and not _may_publish_all_tables(connection):
        remedy = f"Set publication.autocreate.mode=filtered, or run ALTER ROLE {quoted(server.user_name)} SUPERUSER;"
        denials.append(Obstacle(f"the user {server.user_name} may not create a publication for all tables", remedy))
    table_denials = list(_read_denials(connection, settings, tables, traits, captured))
    if creates_publication or (is_filtered and not server.is_standby):
        added = [table for table in captured if traits.can_join_publication(table)]
        table_denials += [(table.table, denial) for table in added if (denial := traits.ownership_obstacle(table))]
        if added and not creates_publication:
            denials += _publication_denials(connection, settings, server)
    sends_stored = server.sends_generated
    if creates_publication:
        sends_stored = requests_generated_columns(settings, tables.selection, server.version)
    omissions = tables.omitted_columns(connection, captured, sends_stored=sends_stored)
    return CreationCheck(names, [*denials, *grouped(table_denials)], omissions, settings.has_generated_columns)


def _may_publish_all_tables(connection: Connection) -> bool:
    """Hosted services allow it to roles that are not superusers, and the catalog does not show that. The attempt is rolled back."""
    attempt = connection.begin_nested()
    try:
        connection.exec_driver_sql(f"CREATE PUBLICATION odradek_check_{secrets.token_hex(8)} FOR ALL TABLES WITH (publish = '')")
    except sqlalchemy.exc.DBAPIError as error:
        return getattr(error.orig, "sqlstate", None) != INSUFFICIENT_PRIVILEGE
    finally:
        attempt.rollback()
    return True


def _publication_denials(connection: Connection, settings: ChangesSettings, server: Any) -> Iterator[Obstacle]:
    pair = PublicationPair(settings.publication_name)
    if foreign := list(connection.exec_driver_sql(_FOREIGN_PUBLICATIONS, (pair.main, pair.companion)).scalars()):
        statements = " ".join(f"ALTER PUBLICATION {quoted(name)} OWNER TO {quoted(server.user_name)};" for name in sorted(foreign))
        problem = f"the user {server.user_name} may not add tables to the publication {pair.main}"
        yield Obstacle(problem, f"Choose another publication.name, or run {statements}")


def _read_denials(
    connection: Connection, settings: ChangesSettings, tables: Tables, traits: TableTraits, captured: Sequence[CapturedTable]
) -> Iterator[tuple[Table, Obstacle]]:
    """A connector that finds its slot may have offsets too, and then takes no snapshot."""
    selection = tables.selection
    takes_snapshot = settings.snapshot_mode.lower() not in ("never", "no_data")
    if not settings.topic_repair and (not takes_snapshot or connection.exec_driver_sql(_HAS_SLOT, (settings.slot_name,)).all()):
        return

    def is_read(table: CapturedTable, column: str) -> bool:
        is_published = selection.has_column(table.lineage, column) and table.lists(column)
        return is_published or column in (*traits.key(table.table), "tableoid")

    for table in captured:
        is_in_snapshot = any(map(selection.is_in_snapshot, table.lineages))
        if is_in_snapshot and (denial := traits.access_obstacle(table.table, partial(is_read, table))):
            yield table.table, denial
