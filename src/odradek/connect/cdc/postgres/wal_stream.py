"""One connection in PostgreSQL's streaming replication protocol, through psycopg's libpq interface. Every call blocks.

Messages stay in the socket until they are read, so a slow task holds back the server. A thread sends status updates meanwhile.
psycopg2's replication cursor is not used, because it confirms the positions of keepalives automatically.

The server never chooses a client without a flush position as its synchronous standby (`SyncRepGetCandidateStandbys`). So the stream
withdraws that position right after each report, and reports none at all while `synchronous_standby_names` would match it.
"""

from __future__ import annotations

import selectors
import socket
import struct
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from typing import Any, Final, final

import psycopg
from psycopg import pq

from odradek.connect.cdc.postgres.history import ServerHistory, timeline_ends
from odradek.connect.cdc.postgres.offsets import lsn_text
from odradek.connect.cdc.postgres.pgoutput import EPOCH_US, TEXT_SETTINGS
from odradek.connect.cdc.postgres.server_options import server_options
from odradek.connect.cdc.postgres.settings import ChangesSettings
from odradek.connect.cdc.postgres.slot_lock import SlotLock
from odradek.connect.databases.postgres.libpq import connection_options, is_rejection
from odradek.connect.databases.postgres.text_format import SESSION_SETTINGS, quoted
from odradek.connect.plugin.errors import ConnectError

# Connection errors, conflicts, exhausted resources, a shutdown, and a slot that another session still holds.
_TRANSIENT_STATES: Final = ("08", "40", "53", "57", "55006")
_DATA_HEADER_BYTES: Final = 25
# How many interrupts one wait consumes.
_INTERRUPTS_MAX: Final = 1_024
_KIND_AND_LSN: Final = struct.Struct(">cQ")
_STATUS: Final = struct.Struct(">cQQQq?")


@final
class WalStream:
    """Its methods raise ConnectionError if a new connection may succeed, and ConnectError otherwise.

    `sent_lsn` is the position in the last keepalive. Every transaction that committed before it has been read.
    """

    def __init__(self, settings: ChangesSettings, slot_lock: SlotLock) -> None:
        self.sent_lsn = self.confirmed_lsn = 0
        # While this is false, `confirm` does not move the slot.
        self.reports_flush = False
        self._settings = settings
        self._lock, self._closed = threading.Lock(), threading.Event()
        with ExitStack() as stack:
            connection = _connect(settings)
            stack.callback(connection.close)
            self._libpq, self._selector = connection.pgconn, stack.enter_context(selectors.DefaultSelector())
            self._selector.register(self._libpq.socket, selectors.EVENT_READ)
            self._interrupts, self._interrupter = map(stack.enter_context, socket.socketpair())
            self._interrupts.setblocking(False)
            self._interrupter.setblocking(False)
            self._pause_selector = stack.enter_context(selectors.DefaultSelector())
            for selector in (self._selector, self._pause_selector):
                selector.register(self._interrupts, selectors.EVENT_READ)
            stack.enter_context(slot_lock.guarding(self._libpq.socket))
            self._resources = stack.pop_all()

    def history(self) -> ServerHistory:
        """Identify the server. It must be called before `start`."""
        system = self._execute("IDENTIFY_SYSTEM")
        system_id, timeline = (int(system.get_value(0, column) or 0) for column in (0, 1))
        content = None
        if timeline > 1:
            # A backup need not include the history file. Without it, only offsets of the current timeline are valid.
            with suppress(ConnectError):
                content = self._execute(f"TIMELINE_HISTORY {timeline}").get_value(0, 1)
        return ServerHistory(str(system_id), timeline, timeline_ends((content or b"").decode(errors="replace")))

    def enable_failover(self, slot: str) -> None:
        """Let standbys synchronize the slot. It must be called before `start`."""
        self._execute(f"ALTER_REPLICATION_SLOT {quoted(slot)} (FAILOVER true)")

    def start(self, slot: str, start_lsn: int, publications: Sequence[str]) -> None:
        """Stream the transactions that commit from `start_lsn`, or from the slot's position if that is later."""
        settings = self._settings
        self._execute("; ".join((*SESSION_SETTINGS, *TEXT_SETTINGS)))
        timeout_ms = int(self._execute("SELECT setting FROM pg_settings WHERE name = 'wal_sender_timeout'").get_value(0, 0) or 0)
        publication = ",".join(map(quoted, publications)).replace("'", "''")
        self._execute(
            f"START_REPLICATION SLOT {quoted(slot)} LOGICAL {lsn_text(start_lsn)} (proto_version '1', publication_names '{publication}')"
        )
        interval_ms = min(filter(None, (settings.status_update_interval_ms, timeout_ms / 4)), default=10_000)
        threading.Thread(target=self._keep_alive, args=(interval_ms / 1_000,), name=f"keepalive-{slot}", daemon=True).start()

    def _execute(self, text: str) -> pq.abc.PGresult:
        try:
            result = self._libpq.exec_(text.encode())
        except psycopg.OperationalError as error:
            raise _lost(error) from error
        if result.status == pq.ExecStatus.FATAL_ERROR:
            raise _failure(result)
        return result

    def interrupt(self) -> None:
        """Make the current or the next wait check its `is_over`. Any thread may call this, and it does not block."""
        with self._lock, suppress(OSError):
            self._interrupter.send(b"\0")

    def pause(self, wait_s: float, is_over: Callable[[], bool]) -> None:
        """Wait without reading."""
        end_s = time.monotonic() + wait_s
        while not is_over() and self._wait(self._pause_selector, end_s):
            pass

    def _wait(self, selector: selectors.BaseSelector, end_s: float) -> bool:
        """Return False if nothing happens before `end_s`."""
        left_s = end_s - time.monotonic()
        ready = selector.select(left_s) if left_s > 0 else []
        if any(key.fileobj is self._interrupts for key, _ in ready):
            with suppress(BlockingIOError):
                self._interrupts.recv(_INTERRUPTS_MAX)
        return bool(ready)

    def read(self, wait_s: float, is_over: Callable[[], bool] = lambda: False) -> tuple[int, bytes] | None:
        """The next pgoutput message with its position; None if none arrives in time, or before `is_over` returns True."""
        end_s = None
        try:
            while True:
                with self._lock:
                    size, data = self._libpq.get_copy_data(1)
                    if not size:
                        self._libpq.consume_input()
                        size, data = self._libpq.get_copy_data(1)
                    if size < 0:
                        raise _failure(self._libpq.get_result())
                if size:
                    kind, lsn = _KIND_AND_LSN.unpack_from(data)
                    if kind == b"w":
                        return lsn, bytes(data[_DATA_HEADER_BYTES:])
                    self.sent_lsn = lsn
                    if data[-1]:
                        # A server that shuts down waits until the flushed position has caught up, unless the reply has none.
                        self._send_status(0)
                    continue
                end_s = end_s or time.monotonic() + wait_s
                if is_over() or not self._wait(self._selector, end_s):
                    return None
        except psycopg.OperationalError as error:
            raise _lost(error) from error

    def confirm(self, lsn: int) -> None:
        """Let the server discard the transactions that committed before this position."""
        if lsn > self.confirmed_lsn:
            self.confirmed_lsn = lsn
            self._send_status(lsn)

    def _send_status(self, flushed_lsn: int) -> None:
        written_lsn, now_us = max(self.sent_lsn, self.confirmed_lsn), time.time_ns() // 1_000 - EPOCH_US
        positions = (flushed_lsn, 0) if flushed_lsn and self.reports_flush else (0,)
        # The next read reports a lost connection.
        with self._lock, suppress(psycopg.OperationalError):
            for position in positions:
                self._libpq.put_copy_data(_STATUS.pack(b"r", written_lsn, position, self.confirmed_lsn, now_us, False))
            self._libpq.flush()

    def _keep_alive(self, interval_s: float) -> None:
        while not self._closed.wait(interval_s):
            self._send_status(self.confirmed_lsn)

    def close(self) -> None:
        self._closed.set()
        with self._lock:
            self._resources.close()


def _connect(settings: ChangesSettings) -> psycopg.Connection[Any]:
    with connection_options(settings.tls) as options:
        options |= {
            "host": settings.database_hostname.strip("[]"), "port": settings.database_port, "dbname": settings.database_dbname,
            "user": settings.database_user, "password": str.__str__(settings.database_password or ""),
            "replication": "database", **server_options(settings),
        }  # fmt: skip
        try:
            return psycopg.connect(autocommit=True, **options)
        except psycopg.OperationalError as error:
            if is_rejection(str(error)):
                raise ConnectError(str(_lost(error))) from error
            raise _lost(error) from error


def _lost(reason: object) -> ConnectionError:
    return ConnectionError(f"no replication connection: {' '.join(str(reason).split())}")


def _failure(result: pq.abc.PGresult | None) -> Exception:
    if result is None or result.status != pq.ExecStatus.FATAL_ERROR:
        return _lost("the server has ended the stream")
    state, reason = (result.error_field(pq.DiagnosticField.SQLSTATE) or b"08").decode(), result.get_error_message()
    return _lost(reason) if state.startswith(_TRANSIENT_STATES) else ConnectError(f"PostgreSQL cannot stream the changes: {reason}")
