"""Removes what a connector has created in its database. A publication that a user has created stays. Every call blocks."""

from __future__ import annotations

import time
from contextlib import closing, suppress
from typing import Final

from odradek.connect.cdc.postgres.publication_pair import SCHEMA, PublicationPair, literal
from odradek.connect.cdc.postgres.replication import Replication, pending_slot_name
from odradek.connect.cdc.postgres.settings import ChangesSettings
from odradek.connect.cdc.postgres.slot_lock import SLOT_RETRY_S, SlotInUse
from odradek.connect.databases.database import reason_of
from odradek.connect.databases.library import sqlalchemy
from odradek.connect.databases.postgres.text_format import quoted, without_placeholders
from odradek.connect.plugin.errors import ConnectError

# The task that was stopped may need this long to release the slot.
TASK_WAIT_S: Final = 35.0
LOCK_WAIT_MS: Final = 10_000
_OBJECT_IN_USE: Final = "55006"
_HAS_FUNCTION: Final = "SELECT 1 FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace WHERE nspname = %s AND proname = %s"


def remove_objects(settings: ChangesSettings) -> None:
    """It can be repeated after any interruption. Raises ConnectError."""
    pair = PublicationPair(settings.publication_name)
    try:
        with closing(Replication(settings)) as replication:
            end_s = time.monotonic() + TASK_WAIT_S
            _await_lock(replication, end_s)
            _drop_slots(replication, end_s)
            replication.run(f"SET lock_timeout = {LOCK_WAIT_MS}")
            if settings.uses_existing_publication or not replication.run(without_placeholders(f"SELECT {pair.is_managed}"))[0][0]:
                return
            if replication.run(_HAS_FUNCTION, SCHEMA, pair.main):
                replication.run(without_placeholders(f"DROP FUNCTION {pair.function} CASCADE"))
                # The schema stays while it has another connector's function.
                with suppress(sqlalchemy.exc.DBAPIError):
                    replication.run(f"DROP SCHEMA {SCHEMA} RESTRICT")
            for statement in pair.drop():
                replication.run(without_placeholders(statement))
    except (sqlalchemy.exc.SQLAlchemyError, OSError) as error:
        raise ConnectError(reason_of(error)) from error


def _await_lock(replication: Replication, end_s: float) -> None:
    """While this session holds the slot's lock, no task can create the objects again. Raises SlotInUse."""
    while True:
        try:
            replication.run("SELECT")
            return
        except SlotInUse:
            if time.monotonic() >= end_s:
                raise


def _drop_slots(replication: Replication, end_s: float) -> None:
    """The WAL sender of the stopped task can be slow to exit. Each attempt waits briefly for that."""
    while True:
        try:
            replication.drop_slots()
            return
        except sqlalchemy.exc.DBAPIError as error:
            if getattr(error.orig, "sqlstate", None) != _OBJECT_IN_USE or time.monotonic() >= end_s:
                raise
            time.sleep(SLOT_RETRY_S)


def removal_statements(slot: str, publication: str | None) -> list[str]:
    """`publication` is None if it belongs to the user."""
    slots = ", ".join(literal(name) for name in (slot, pending_slot_name(slot)))
    drop_slots = f"SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name IN ({slots});"
    if publication is None:
        return [drop_slots]
    pair = PublicationPair(publication)
    return [
        drop_slots,
        f"DROP FUNCTION IF EXISTS {pair.function} CASCADE;",
        f"DROP PUBLICATION IF EXISTS {quoted(pair.main)}, {quoted(pair.companion)};",
    ]
