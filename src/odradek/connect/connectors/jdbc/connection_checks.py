"""Validates the settings that the JDBC sink and source share."""

from __future__ import annotations

from odradek.base.errors import Misuse, SettingError
from odradek.connect.connectors.jdbc.settings import DatabaseSettings
from odradek.connect.connectors.jdbc.values import zone_named
from odradek.connect.databases.address import parse_address
from odradek.connect.databases.connecting import tls_attempts


def connection_problems(settings: DatabaseSettings) -> dict[str, str]:
    """Errors in the URL, the TLS files and the time zone, by setting name. It does not connect."""
    problems = {}
    try:
        address = parse_address(settings.connection_url)
        tls_attempts(address.driver, settings.tls_over(address.tls))
    except (Misuse, SettingError) as error:
        problems["connection.url"] = str(error)
    try:
        zone_named(settings.db_timezone)
    except SettingError as error:
        problems["db.timezone"] = str(error)
    return problems
