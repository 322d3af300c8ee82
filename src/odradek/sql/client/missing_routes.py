"""Recognizes a request for a route that the server does not have, as ksqlDB lacks those that Odradek adds."""

from __future__ import annotations

from odradek.sql.errors import SqlError


def lacks_route(error: SqlError) -> bool:
    """Only the text shows it, because a headless server has the same status and error code for the routes that it disables."""
    return error.message == "HTTP 404 Not Found"
