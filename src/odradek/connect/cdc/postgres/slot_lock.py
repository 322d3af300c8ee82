"""The advisory lock that reserves a replication slot for one task, also during a snapshot, when the slot is not active.

The lock is a lease on a dedicated connection. A thread renews it, and the server ends a session that stops doing so. If a renewal gets no
response, the thread shuts down the task's other connections, so that none of them hangs or continues without the lock.

The same thread ends a snapshot's session if the application's DDL waits for it, because all other statements would queue behind that DDL.
"""

from __future__ import annotations

import os
import socket
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from hashlib import sha256
from typing import TYPE_CHECKING, Any, Final, final

from odradek.connect.databases.library import sqlalchemy
from odradek.connect.plugin.errors import ConnectError, PreviousTaskActive

if TYPE_CHECKING:
    from sqlalchemy import Connection, Engine

# The session of a previous task may need this long to end.
SLOT_WAIT_S: Final = 3.0
SLOT_RETRY_S: Final = 0.02
LEASE_S_MIN: Final = 2
LEASE_S_MAX: Final = 30
_RENEWALS_PER_LEASE: Final = 4
BLOCKING_CHECK_S: Final = 0.25
# Only ACCESS EXCLUSIVE requests wait for a reader's locks on tables. CREATE INDEX CONCURRENTLY waits for its virtual transaction ID.
_END_IF_BLOCKING: Final = """
    SELECT pg_terminate_backend(%(pid)s) WHERE EXISTS (
        SELECT FROM pg_locks
        WHERE CASE WHEN NOT granted AND locktype IN ('relation', 'virtualxid') THEN %(pid)s = ANY (pg_blocking_pids(pid)) END)"""
# All tasks of a connector have the same application_name. pg_locks shows the key in two halves.
_IS_HELD_BY_OTHER_CONNECTOR: Final = """
    SELECT EXISTS (
        SELECT FROM pg_locks l JOIN pg_stat_activity a ON a.pid = l.pid AND a.datid = l.database
        WHERE locktype = 'advisory' AND granted AND objsubid = 1 AND (classid::bigint << 32 | objid::bigint) = %s
            AND datname = current_database() AND application_name <> current_setting('application_name'))"""


class SlotInUse(ConnectError):
    """Another session holds the lock."""


class SlotNotReleased(SlotInUse, PreviousTaskActive):
    """That session is a task of the same connector."""


@contextmanager
def own_session(engine: Engine) -> Iterator[Connection]:
    """A connection that ends with the block, so that its locks and settings do not return to the pool."""
    with engine.connect() as connection:
        try:
            yield connection
        finally:
            connection.invalidate()


def descriptor_of(connection: Connection) -> int:
    driver: Any = connection.connection.driver_connection
    return int(driver.fileno())


@final
class SlotLock:
    """Holds the lock until `close`."""

    def __init__(self, engine: Engine, slot: str) -> None:
        """Raises SlotInUse, or the database's error."""
        self._ended, self._sockets_lock = threading.Event(), threading.Lock()
        self._sockets: set[socket.socket] = set()
        self._yielding_pids: set[int] = set()
        with ExitStack() as stack:
            self._connection = stack.enter_context(own_session(engine)).execution_options(isolation_level="AUTOCOMMIT")
            stack.enter_context(self.guarding(descriptor_of(self._connection)))
            self._lease_s = self._limit_session()
            self._acquire(slot)
            self._resources = stack.pop_all()
        self._thread = threading.Thread(target=self._renew, name=f"slot-lock-{slot}", daemon=True)
        self._thread.start()

    def _limit_session(self) -> int:
        """The lease is half of the replication timeout, so that a successor with doubling restart delays is still in time."""
        run = self._connection.exec_driver_sql
        timeout_ms = int(run("SELECT setting FROM pg_settings WHERE name = 'wal_sender_timeout'").scalar_one())
        lease_s = min(max(timeout_ms // 2_000, LEASE_S_MIN), LEASE_S_MAX) if timeout_ms else LEASE_S_MAX
        # Servers before version 14 have only TCP's timeouts.
        probe_s = max(lease_s // 4, 1)
        limits = {
            "idle_session_timeout": lease_s * 1_000, "tcp_user_timeout": lease_s * 1_000,
            "tcp_keepalives_idle": probe_s, "tcp_keepalives_interval": probe_s, "tcp_keepalives_count": 3,
        }  # fmt: skip
        for name, value in limits.items():
            run("SELECT set_config(%s, %s, false) WHERE current_setting(%s, true) IS NOT NULL", (name, str(value), name))
        return lease_s

    def _acquire(self, slot: str) -> None:
        key = int.from_bytes(sha256(f"odradek slot {slot}".encode()).digest()[:8], signed=True)
        end_s = time.monotonic() + SLOT_WAIT_S
        while not self._connection.exec_driver_sql("SELECT pg_try_advisory_lock(CAST(%s AS bigint))", (key,)).scalar():
            if time.monotonic() >= end_s:
                is_foreign = self._connection.exec_driver_sql(_IS_HELD_BY_OTHER_CONNECTOR, (key,)).scalar()
                error_class = SlotInUse if is_foreign else SlotNotReleased
                raise error_class(
                    f"the replication slot {slot} is in use by another task: give each connector its own slot.name. "
                    f"A task that has lost its connection releases the slot within {self._lease_s} seconds."
                )
            time.sleep(SLOT_RETRY_S)

    @contextmanager
    def guarding(self, descriptor: int) -> Iterator[None]:
        """Shut this socket down if the lock is lost during the block. Raises ConnectionError if it is lost already."""
        # The driver can close its descriptor at any time, and the number would then be reused.
        with socket.socket(fileno=os.dup(descriptor)) as copy:
            with self._sockets_lock:
                if self._ended.is_set():
                    raise ConnectionError("the connection that locks the replication slot was lost")
                self._sockets.add(copy)
            try:
                yield
            finally:
                with self._sockets_lock:
                    self._sockets.discard(copy)

    @contextmanager
    def yielding(self, connection: Connection) -> Iterator[None]:
        """End this session during the block if another one waits for it."""
        pid = connection.exec_driver_sql("SELECT pg_backend_pid()").scalar_one()
        self._yielding_pids.add(pid)
        try:
            yield
        finally:
            self._yielding_pids.discard(pid)

    def _renew(self) -> None:
        due_s = time.monotonic() + self._lease_s / _RENEWALS_PER_LEASE
        while not self._ended.wait(BLOCKING_CHECK_S):
            pids = self._yielding_pids.copy()
            if not pids and time.monotonic() < due_s:
                continue
            due_s = time.monotonic() + self._lease_s / _RENEWALS_PER_LEASE
            deadline = threading.Timer(self._lease_s, self._end)
            deadline.start()
            try:
                if not pids:
                    self._connection.exec_driver_sql("SELECT")
                for pid in pids:
                    self._connection.exec_driver_sql(_END_IF_BLOCKING, {"pid": pid})
            except sqlalchemy.exc.SQLAlchemyError:
                self._end()
            finally:
                deadline.cancel()

    def _end(self) -> None:
        with self._sockets_lock:
            self._ended.set()
            for one in self._sockets:
                with suppress(OSError):
                    one.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        self._end()
        self._thread.join()
        self._resources.close()
