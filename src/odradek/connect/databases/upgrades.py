"""The options of the pg8000 driver, which the PostgreSQL URL of a stored connector configuration can have."""

from __future__ import annotations

from collections.abc import Mapping


def without_pg8000_options(query: Mapping[str, str]) -> dict[str, str]:
    """Translate `unix_sock` to libpq's `host` and `port`. Drop `tcp_keepalive`, because every connection has keepalives."""
    options = dict(query)
    options.pop("tcp_keepalive", None)
    if socket_path := options.pop("unix_sock", None):
        options["host"], _, options["port"] = socket_path.rpartition("/.s.PGSQL.")
    return options
