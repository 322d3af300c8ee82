"""Reports what a connector costs its database: the WAL that its slot holds, and the statements that its publication rejects.

It needs no task, because a slot grows fastest while its connector is stopped or has failed. Every call blocks.
"""

from __future__ import annotations

from contextlib import closing
from typing import Any, Final

from odradek.base.json_value import JsonObject
from odradek.connect.cdc.postgres.publication_pair import PublicationPair
from odradek.connect.cdc.postgres.replica_identity import Query, harm_warnings
from odradek.connect.cdc.postgres.replication import database_of
from odradek.connect.cdc.postgres.settings import ChangesSettings
from odradek.connect.cdc.postgres.slot_lock import own_session
from odradek.connect.databases.database import reason_of
from odradek.connect.databases.library import sqlalchemy
from odradek.connect.databases.postgres.text_format import without_placeholders
from odradek.connect.plugin.errors import ConnectError

STATEMENT_TIMEOUT_MS: Final = 4_000
# An invalidated slot has no restart_lsn, and holds nothing.
_SLOT: Final = """
    SELECT active, to_jsonb(s) ->> 'wal_status' = 'lost',
        CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END - restart_lsn,
        (SELECT nullif(setting::bigint, -1) * 1024 * 1024 FROM pg_settings WHERE name = 'max_slot_wal_keep_size')
    FROM pg_replication_slots s WHERE slot_name = %s AND database = current_database()"""
_HAS_TRIGGER: Final = "SELECT 1 FROM pg_event_trigger WHERE evtname = %s AND evtenabled <> 'D'"


def slot_status(settings: ChangesSettings) -> JsonObject:
    """The body of `GET /connectors/NAME/slot`. Raises ConnectError."""
    try:
        with closing(database_of(settings)) as database, own_session(database.engine) as connection:

            def run(text: str, *values: object) -> list[Any]:
                return list(connection.exec_driver_sql(text, values))

            connection.exec_driver_sql(f"SET statement_timeout = {STATEMENT_TIMEOUT_MS}")
            connection.exec_driver_sql("SET jit = off")
            version = int((connection.dialect.server_version_info or (0,))[0])
            warnings = [*harm_warnings(run, version, settings.publication_name), *_trigger_warnings(run, settings.publication_name)]
            return {**_retention(run, settings.slot_name), "warnings": list(warnings)}
    except (sqlalchemy.exc.SQLAlchemyError, OSError) as error:
        raise ConnectError(reason_of(error)) from error


def _retention(run: Query, slot: str) -> JsonObject:
    for is_active, is_lost, wal_bytes, wal_bytes_max in run(_SLOT, slot):
        state = "active" if is_active else "inactive"
        return {"slot": slot, "state": "lost" if is_lost else state, "wal_bytes": int(wal_bytes or 0), "wal_bytes_max": wal_bytes_max}
    return {"slot": slot, "state": "missing", "wal_bytes": 0, "wal_bytes_max": None}


def _trigger_warnings(run: Query, publication: str) -> list[str]:
    pair = PublicationPair(publication)
    if not run(without_placeholders(f"SELECT 1 WHERE {pair.is_managed}")) or run(_HAS_TRIGGER, pair.trigger):
        return []
    return [
        f"the publication {publication} has no event trigger, which only a superuser can create. If a migration drops the key of a "
        "captured table, PostgreSQL rejects its updates and deletes until the running task's next check: set REPLICA IDENTITY FULL first"
    ]
