"""Finds the loops that no SQL server sees, because a user has configured a connector by hand. This module is pure."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from typing import Any, Final

from odradek.base.errors import OdradekError
from odradek.connect.cdc.common.selection import Selection
from odradek.connect.data.database_table import Table
from odradek.connect.databases.address import parse_address
from odradek.connect.plugin.prerequisites import Obstacle

_REMEDY: Final = "If its topics lead to this sink, the rows circulate forever. Add the table to its table.exclude.list"
_LOOPBACK: Final = ("localhost", "127.0.0.1", "::1")
_DEFAULT_PORTS: Final = {"postgresql": 5432, "mysql": 3306}


def capture_warnings(target_url: str, locations: Collection[str], sources: Mapping[str, Any]) -> Iterator[Obstacle]:
    """`sources` has the settings of CDC connectors without a catalog, by name. Those report no identity, so addresses are compared.

    Only the user knows where the topics of such a source lead, so this is a warning.
    """
    target = parse_address(target_url)
    is_mysql = target.driver.startswith("mysql")
    address = _host(target.host or ""), target.port or _DEFAULT_PORTS["mysql" if is_mysql else "postgresql"]
    tables = [Table(0, schema, name) for schema, _, name in (location.partition(".") for location in locations)]
    for name, settings in sources.items():
        # A MySQL source can capture all databases of its server.
        database = getattr(settings, "database_dbname", target.database)
        if (_host(settings.database_hostname), settings.database_port) != address or database != target.database:
            continue
        # A connector with invalid patterns captures nothing.
        with suppress(OdradekError):
            selection = Selection(settings)
            if captured := next((table for table in tables if selection.target([table]) is not None), None):
                problem = f"the connector {name} captures {captured}, so the sink's writes return to Kafka"
                yield Obstacle(problem, _REMEDY)


def _host(name: str) -> str:
    return _LOOPBACK[0] if name.lower() in _LOOPBACK else name.lower()
