"""Gives the catalog clients of the writer process their timeouts.

pyiceberg has no setting for them, and `requests` waits forever by default. pyiceberg also fetches OAuth tokens outside of the catalog's
session, so the default is changed for the whole process, which does nothing but write tables.
"""

from __future__ import annotations

import os
from typing import Any, Final

from requests import PreparedRequest, Response, Session

CONNECT_TIMEOUT_S: Final = 10
# The longest silence in a response. A commit that times out may still succeed, which the next round finds in the table's positions.
READ_TIMEOUT_S: Final = 60


def set_catalog_timeouts() -> None:
    """Call this once, before a catalog is opened."""
    send = Session.send

    def send_with_timeout(self: Session, request: PreparedRequest, **options: Any) -> Response:
        options["timeout"] = options.get("timeout") or (CONNECT_TIMEOUT_S, READ_TIMEOUT_S)
        return send(self, request, **options)

    Session.send = send_with_timeout  # type: ignore[method-assign]
    # For a catalog in PostgreSQL. `connect_timeout` in its URL takes precedence.
    os.environ.setdefault("PGCONNECT_TIMEOUT", str(CONNECT_TIMEOUT_S))
