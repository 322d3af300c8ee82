"""Manages the connections and the replication slot of a connector with plain SQL. Every call blocks. Needs PostgreSQL 12 or newer.

A slot retains the WAL until `wal_stream` confirms it.

A slot that replaces a lost one is created under a pending name. It gets its real name only after an offset of the new snapshot is stored.
Otherwise a crash in between would leave the old offset with a slot that looks intact, and the gap would go unnoticed.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from hashlib import sha256
from typing import TYPE_CHECKING, Any, Final, final
from urllib.parse import quote

from odradek.connect.cdc.postgres.offsets import lsn_text
from odradek.connect.cdc.postgres.pgoutput import TEXT_SETTINGS
from odradek.connect.cdc.postgres.poolers import PoolerCheck
from odradek.connect.cdc.postgres.server_options import server_options
from odradek.connect.cdc.postgres.settings import ChangesSettings
from odradek.connect.cdc.postgres.slot_lock import SLOT_RETRY_S, SLOT_WAIT_S, SlotInUse, SlotLock, descriptor_of, own_session
from odradek.connect.databases.database import Database
from odradek.connect.databases.library import sqlalchemy
from odradek.connect.plugin.errors import ConnectError

if TYPE_CHECKING:
    from sqlalchemy import Connection

log = logging.getLogger("odradek.connect")

# The condition for a slot that this connector can have created.
_OWN: Final = "(database = current_database() AND plugin = 'pgoutput')"
_FAILOVER_VERSION: Final = 17
# If the database's default is SERIALIZABLE, a snapshot's predicate locks could make the application's transactions fail.
_READ_COMMITTED: Final = ("SET default_transaction_isolation = 'read committed'", "SET transaction_isolation = 'read committed'")


def database_of(settings: ChangesSettings) -> Database:
    """It connects on first use."""
    host = settings.database_hostname
    host = f"[{host}]" if ":" in host and not host.startswith("[") else host
    url = f"postgresql://{host}:{settings.database_port}/{quote(settings.database_dbname, safe='')}"
    password = None if settings.database_password is None else str.__str__(settings.database_password)
    database = Database(url, settings.database_user, password, lambda _: settings.tls)
    database.connections.check_session = PoolerCheck()
    database.connections.driver_options = server_options(settings)
    return database


def pending_slot_name(slot: str) -> str:
    return f"odradek_pending_{sha256(slot.encode()).hexdigest()[:32]}"


@final
class Replication:
    """Holds the slot's lock and one connection, and reconnects after they were lost."""

    def __init__(self, settings: ChangesSettings) -> None:
        self._settings = settings
        self._database = database_of(settings)
        self._connection: Connection | None = None
        self._lock: SlotLock | None = None
        self._was_locked = False
        self._resources = ExitStack()
        self.slot = settings.slot_name
        self._pending_slot = pending_slot_name(settings.slot_name)

    @property
    def connection(self) -> Connection:
        """The shared connection, in autocommit mode."""
        if self._connection is None:
            connection = self._resources.enter_context(self.snapshot_connection())
            # The planner overestimates catalog queries, and would take seconds to compile them.
            connection.exec_driver_sql("SET jit = off")
            connection.commit()
            self._connection = connection.execution_options(isolation_level="AUTOCOMMIT")
        return self._connection

    @property
    def lock(self) -> SlotLock:
        """The slot's lock, which is acquired if necessary."""
        if self._lock is None:
            try:
                self._lock = SlotLock(self._database.engine, self._settings.slot_name)
            except SlotInUse as error:
                if self._was_locked:
                    raise ConnectionError(str(error)) from error  # probably by this task's lost session
                raise
            self._was_locked = True
            self._resources.callback(self._lock.close)
        return self._lock

    @property
    def version(self) -> int:
        """The server's major version."""
        return int((self.connection.dialect.server_version_info or (0,))[0])

    @contextmanager
    def snapshot_connection(self) -> Iterator[Connection]:
        """A separate connection that is closed with the block."""
        lock = self.lock
        with own_session(self._database.engine) as connection, lock.guarding(descriptor_of(connection)):
            connection.exec_driver_sql("; ".join((*TEXT_SETTINGS, *_READ_COMMITTED)))
            yield connection

    @contextmanager
    def unlocked_connection(self) -> Iterator[Connection]:
        """Like `snapshot_connection`, for queries that concern neither the slot nor a table. Any thread may call it."""
        with own_session(self._database.engine) as connection:
            connection.exec_driver_sql("; ".join((*TEXT_SETTINGS, *_READ_COMMITTED)))
            yield connection

    def close(self) -> None:
        """Close the connection."""
        self.disconnect()
        if self._settings.slot_drop_on_stop:
            self._drop_slot(self.slot)
            self.disconnect()
        self._database.close()

    def disconnect(self) -> None:
        """End the session; the next call opens a new one."""
        self._connection = self._lock = None
        self._resources.close()

    def as_connect_error(self, error: Exception) -> Exception:
        """See `Database.as_connect_error`."""
        return self._database.as_connect_error(error)

    def check_server(self) -> None:
        """Raises ConnectError if the server's settings rule out logical replication."""
        if (level := self.run("SHOW wal_level")[0][0]) != "logical":
            raise ConnectError(f"wal_level is {level}, but CDC needs logical: set it in postgresql.conf and restart the server")
        for name in ("max_wal_senders", "max_replication_slots"):
            if self.run(f"SHOW {name}")[0][0] == "0":
                raise ConnectError(f"{name} is 0, but CDC needs at least 1: set it in postgresql.conf and restart the server")

    def is_standby(self) -> bool:
        return bool(self.run("SELECT pg_is_in_recovery()")[0][0])

    def accepts_any_standby(self) -> bool:
        """Whether the server would choose the connector as a synchronous standby, if it reported a flush position."""
        return "*" in self.run("SHOW synchronous_standby_names")[0][0]

    def advance_slot(self, lsn: int) -> None:
        """Confirm a position without a stream. It does nothing while the slot is active."""
        self.run(
            "SELECT pg_replication_slot_advance(slot_name, target) FROM pg_replication_slots, CAST(%s AS pg_lsn) target "
            "WHERE slot_name = %s AND NOT active AND restart_lsn IS NOT NULL AND confirmed_flush_lsn < target",
            lsn_text(lsn),
            self.slot,
        )

    def is_slot_active(self) -> bool:
        return bool(self.run("SELECT 1 FROM pg_replication_slots WHERE slot_name = %s AND active", self.slot))

    def check_slot(self) -> None:
        """Raises ConnectError if the slot belongs to another database or plugin. Slot names are shared by all databases of a server."""
        name = self._settings.slot_name
        for database, plugin in self.run(
            f"SELECT database, plugin FROM pg_replication_slots WHERE slot_name = %s AND {_OWN} IS NOT TRUE", name
        ):
            kind = f"uses the plugin {plugin} in the database {database}" if plugin else "is a physical slot"
            raise ConnectError(
                f"the replication slot {name} {kind}, but the connector needs pgoutput in {self._settings.database_dbname}: "
                "choose another slot.name"
            )

    def has_slot(self) -> bool:
        """Whether the slot exists and still has its WAL. The server invalidates a slot that exceeds `max_slot_wal_keep_size`."""
        return bool(
            self.run(
                "SELECT 1 FROM pg_replication_slots s WHERE slot_name = %s AND to_jsonb(s) ->> 'wal_status' IS DISTINCT FROM 'lost'",
                self.slot,
            )
        )

    def drop_pending_slot(self) -> None:
        """Drop the slot of a new snapshot that ended before it stored an offset."""
        self._drop_slot(self._pending_slot)

    def drop_slots(self) -> None:
        """Drop the slot, and a pending one."""
        self.await_release()
        self.drop_pending_slot()
        self._drop_slot(self._settings.slot_name)

    def check_failover(self) -> None:
        """Raises ConnectError if `slot.failover` is set and cannot take effect."""
        name = self._settings.slot_name
        if not self._settings.slot_failover:
            return
        if self.version < _FAILOVER_VERSION:
            raise ConnectError("slot.failover=true needs PostgreSQL 17 or later")
        if self.run("SELECT 1 FROM pg_replication_slots WHERE slot_name = %s AND NOT failover", name):
            raise ConnectError(f"the slot {name} is not a failover slot: enable that with ALTER_REPLICATION_SLOT, or unset slot.failover")

    def should_enable_failover(self) -> bool:
        """Whether the slot can become a failover slot, and the settings leave that open. A pending slot's copy would not be one."""
        is_automatic = self._settings.table_catalog and self._settings.slot_failover is None
        if not is_automatic or self.version < _FAILOVER_VERSION or self.is_pending or self.is_standby():
            return False
        return bool(self.run("SELECT 1 FROM pg_replication_slots WHERE slot_name = %s AND NOT (failover OR active)", self.slot))

    def wal_end(self) -> int:
        """The end of the WAL on this server."""
        text = "SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_insert_lsn() END - '0/0'::pg_lsn"
        return int(self.run(text)[0][0])

    def create_slot(self, *, is_pending: bool) -> None:
        """Create the slot, replacing an invalidated one. A pending slot needs `confirm_slot`."""
        self.drop_slots()
        self.slot = self._pending_slot if is_pending else self._settings.slot_name
        options = ", failover => true" if self._settings.slot_failover else ""
        self.run(f"SELECT pg_create_logical_replication_slot(%s, 'pgoutput'{options})", self.slot)

    @property
    def is_pending(self) -> bool:
        """Whether the slot still has its pending name."""
        return self.slot == self._pending_slot

    def confirm_slot(self) -> None:
        """Give a pending slot its real name."""
        if self.is_pending:
            self.run("SELECT pg_copy_logical_replication_slot(%s, %s, false)", self._pending_slot, self._settings.slot_name)
            self.slot = self._settings.slot_name
            self._drop_slot(self._pending_slot)

    def confirmed_lsn(self) -> int:
        """The slot's position; 0 if it is missing."""
        found = self.run("SELECT confirmed_flush_lsn - '0/0'::pg_lsn FROM pg_replication_slots WHERE slot_name = %s", self.slot)
        return int(found[0][0] or 0) if found else 0

    def next_transaction_id(self) -> int:
        """The 32-bit ID after that of the newest completed transaction."""
        return int(self.run("SELECT txid_snapshot_xmax(txid_current_snapshot())")[0][0]) & 0xFFFFFFFF

    def await_confirmation(self, lsn: int) -> None:
        """Wait briefly until the server has applied a status update, which closing the stream could discard."""
        self._wait_while(f"active AND confirmed_flush_lsn - '0/0'::pg_lsn < {lsn}")

    def await_release(self) -> None:
        """Wait briefly until the server has noticed that the stream was closed."""
        self._wait_while("active")

    def _wait_while(self, condition: str) -> None:
        end_s = time.monotonic() + SLOT_WAIT_S
        while self.run(f"SELECT 1 FROM pg_replication_slots WHERE slot_name = %s AND {condition}", self.slot) and time.monotonic() < end_s:
            time.sleep(SLOT_RETRY_S)

    def _drop_slot(self, name: str) -> None:
        self.run(f"SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = %s AND {_OWN}", name)

    def run(self, text: str, *values: object) -> list[Any]:
        result = self.connection.exec_driver_sql(text, values)
        return list(result) if result.returns_rows else []

    def frequent_row(self, text: str) -> Sequence[Any]:
        """Like `run`, for a query with one row. It bypasses SQLAlchemy, whose result objects take most of a small query's CPU time."""
        driver: Any = self.connection.connection.driver_connection
        try:
            row: Sequence[Any] = driver.execute(text).fetchone()
        except driver.Error as error:
            raise sqlalchemy.exc.DBAPIError.instance(text, None, error, driver.Error, connection_invalidated=driver.closed) from error
        return row
