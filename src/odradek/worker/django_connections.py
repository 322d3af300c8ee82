"""Closes Django's broken database connections, so that the next query reconnects. Django does that only around an HTTP request."""

from __future__ import annotations

import sys
import threading
from contextlib import suppress
from typing import Final, final

_DATABASES_MODULE: Final = "django.db"


@final
class DjangoConnections:
    """Each thread has its own connections, and a database's restart breaks them all. So every thread checks after any call has failed."""

    def __init__(self) -> None:
        # This stays 0 in a program without Django.
        self.failure_count = 0
        self._thread = threading.local()
        self._checked_for_coroutines = 0

    def on_failure(self) -> None:
        if _DATABASES_MODULE in sys.modules and sys.modules["django.conf"].settings.configured:
            self.failure_count += 1

    def check_in_thread(self) -> None:
        if getattr(self._thread, "checked", 0) != self.failure_count:
            self._thread.checked = self.failure_count
            _close_broken()

    async def check_in_loop(self) -> None:
        """The queries of coroutines run in asgiref's thread."""
        if self._checked_for_coroutines != self.failure_count:
            self._checked_for_coroutines = self.failure_count
            await sys.modules["asgiref.sync"].sync_to_async(_close_broken)()


def _close_broken() -> None:
    """Django's `close_old_connections` would also close the working ones, unless the program sets `CONN_MAX_AGE`."""
    databases = sys.modules[_DATABASES_MODULE]
    for connection in databases.connections.all():
        if connection.connection is not None and not connection.in_atomic_block and not connection.is_usable():
            with suppress(databases.Error):
                connection.close()
