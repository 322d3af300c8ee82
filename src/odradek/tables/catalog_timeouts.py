"""Gives Iceberg's catalog clients their timeouts.

pyiceberg has no setting for them, and `requests` waits forever by default. pyiceberg also fetches OAuth tokens outside of the catalog's
session, so the default is changed for all of `requests`: in a whole process, or in the threads that do nothing but write tables.
"""

from __future__ import annotations

import os
import threading
from typing import Any, Final

from requests import PreparedRequest, Response, Session

CONNECT_TIMEOUT_S: Final = 10
# The longest silence in a response. A commit that times out may still succeed, which the next round finds in the table's positions.
READ_TIMEOUT_S: Final = 60


def set_catalog_timeouts(*, thread_prefix: str = "") -> None:
    """Call this once, before a catalog is opened. It affects the threads whose names have the prefix."""
    send = Session.send

    def send_with_timeout(self: Session, request: PreparedRequest, **options: Any) -> Response:
        if threading.current_thread().name.startswith(thread_prefix):
            options["timeout"] = options.get("timeout") or (CONNECT_TIMEOUT_S, READ_TIMEOUT_S)
        return send(self, request, **options)

    Session.send = send_with_timeout  # type: ignore[method-assign]
    if not thread_prefix:
        # For a catalog in PostgreSQL. `connect_timeout` in its URL takes precedence.
        os.environ.setdefault("PGCONNECT_TIMEOUT", str(CONNECT_TIMEOUT_S))
