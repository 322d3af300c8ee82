"""Checks at startup that the server's binlog has the captured changes in a form that the connector reads. Every call blocks."""

from __future__ import annotations

import logging
import re
from collections.abc import Collection, Mapping
from contextlib import suppress
from typing import Final

from odradek.connect.cdc.mysql.server import Server, pymysql
from odradek.connect.data.database_table import Table
from odradek.connect.plugin.errors import ConnectError

log = logging.getLogger("odradek.connect")

_REQUIRED: Final = {"log_bin": "ON", "binlog_format": "ROW", "binlog_row_image": "FULL", "binlog_row_metadata": "FULL"}
_JSON_TABLES: Final = "SELECT TABLE_SCHEMA, TABLE_NAME FROM information_schema.COLUMNS WHERE DATA_TYPE = 'json'"
_CASCADING_TABLES: Final = """
    SELECT CONSTRAINT_SCHEMA, TABLE_NAME FROM information_schema.REFERENTIAL_CONSTRAINTS
    WHERE DELETE_RULE IN ('CASCADE', 'SET NULL') OR UPDATE_RULE IN ('CASCADE', 'SET NULL')"""


def check_server(server: Server, captured: Collection[Table]) -> None:
    """Raises ConnectError for a setting that rules out capture, and warns of one that may omit changes."""
    variables = server.variables()
    if wrong := needed_settings(server, variables, captured):
        raise ConnectError(
            f"CDC needs {', '.join(wrong)} in the configuration of the server, which must be MySQL 8.0.14, MariaDB 10.5 or later"
        )
    check_binlog(server, captured)
    if omits_replicated_changes(server, variables):
        log.warning(
            "the server is a replica that does not log replicated changes",
            extra={"help": "set log_replica_updates=ON (MariaDB: log_slave_updates), or capture the primary"},
        )
    if tables := _among(server, _CASCADING_TABLES, captured):
        log.warning(
            "the binlog omits the changes that foreign keys cascade",
            extra={
                "tables": tables,
                "help": "change the rows of these tables with their own statements, or give the target the same foreign keys",
            },
        )


def needed_settings(server: Server, variables: Mapping[str, str], captured: Collection[Table]) -> list[str]:
    """Each variable that must change, as NAME=VALUE."""
    wrong = [f"{name}={value}" for name, value in _REQUIRED.items() if variables.get(name, "").upper() != value]
    if variables.get("log_bin_compress") == "ON":
        wrong.append("log_bin_compress=OFF")
    if variables.get("binlog_row_value_options") and _among(server, _JSON_TABLES, captured):
        wrong.append("binlog_row_value_options=''")
    return wrong


def check_binlog(server: Server, captured: Collection[Table]) -> None:
    """Raises ConnectError if the binlog omits a captured database, or cannot be read."""
    _, _, included, ignored, *gtids = server.binlog_status()
    if gtids and re.search(":[a-z_]", gtids[0]):
        raise ConnectError("the server has executed transactions with tagged GTIDs, which the connector cannot read")
    databases = {one.schema for one in captured}
    if omitted := databases - set(included.split(",")) if included else databases & set(ignored.split(",")):
        raise ConnectError(
            f"binlog-do-db or binlog-ignore-db keeps the changes of {', '.join(sorted(omitted))} out of the binlog: "
            "change the server's configuration, or set database.exclude.list"
        )


def _among(server: Server, sql: str, captured: Collection[Table]) -> str:
    return ", ".join(sorted(map(str, {Table(0, *row) for row in server.query(sql)}.intersection(captured))))


def omits_replicated_changes(server: Server, variables: Mapping[str, str]) -> bool:
    if variables.get("log_replica_updates", variables.get("log_slave_updates")) == "ON":
        return False
    # MariaDB requires another privilege for the statement, and older MySQL servers lack it.
    with suppress(pymysql.MySQLError):
        return bool(server.query("SHOW REPLICA STATUS"))
    return variables["read_only"] == "ON"
