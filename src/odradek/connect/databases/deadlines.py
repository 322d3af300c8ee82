"""Limits how long a connector waits for its database.

TCP keepalives detect only a lost host. A server that is frozen, or a statement that waits for a lock, would block a task forever.
"""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final, TypeVar, final
from weakref import WeakSet

Result = TypeVar("Result")

# After a deadline, a call can reconnect and block again.
_ABORT_INTERVAL_S: Final = 1.0


@final
class Deadlines:
    """Ends a blocking call that is overdue by shutting down its sockets. The driver then reports a lost connection, which is retried."""

    def __init__(self) -> None:
        self._connections: WeakSet[Any] = WeakSet()

    def on_connected(self, connection: Any) -> None:
        """PyMySQL and SQLite expose no socket, and limit their own waits."""
        if _descriptor(connection) is not None:
            self._connections.add(connection)

    async def run(self, call: Callable[[], Result], timeout_s: float) -> Result:
        """Run a blocking call in a thread. If it fails after its deadline, this raises TimeoutError."""
        running = asyncio.ensure_future(asyncio.to_thread(call))
        wait_s, is_overdue = timeout_s, False
        try:
            while not (await asyncio.wait([running], timeout=wait_s))[0]:
                wait_s, is_overdue = _ABORT_INTERVAL_S, True
                self.abort()
        finally:
            running.cancel()
        if is_overdue and (error := running.exception()) is not None:
            raise TimeoutError(f"it did not finish within {timeout_s:g} seconds; see database.timeout.ms") from error
        return running.result()

    def abort(self) -> None:
        """End the calls that are waiting for the database."""
        # The thread may be adding a connection. The next attempt then covers it.
        with suppress(RuntimeError):
            for connection in list(self._connections):
                if (descriptor := _descriptor(connection)) is not None:
                    with suppress(OSError), socket.socket(fileno=os.dup(descriptor)) as duplicate:
                        duplicate.shutdown(socket.SHUT_RDWR)


def _descriptor(connection: Any) -> int | None:
    """The socket of an open psycopg connection."""
    with suppress(Exception):  # the method is missing, or the connection is closed
        descriptor = int(connection.fileno())
        return descriptor if descriptor >= 0 else None
    return None
