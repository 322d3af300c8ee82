"""Checks with queries whether a source can capture a database. Every call blocks."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from odradek.changes.source_config import pattern_name
from odradek.connect.cdc.common.column_rules import TableColumns, column_rule_problems, column_rule_warnings, generated_column_warnings
from odradek.connect.cdc.common.creation_check import CreationCheck
from odradek.connect.cdc.common.selection import Selection
from odradek.connect.cdc.mysql.server import Server, pymysql
from odradek.connect.cdc.mysql.server_checks import check_binlog, needed_settings, omits_replicated_changes
from odradek.connect.cdc.mysql.settings import MySqlSettings
from odradek.connect.cdc.mysql.table_traits import TableTraits
from odradek.connect.data.database_table import Table
from odradek.connect.databases.mysql_errors import DENIED, UNKNOWN
from odradek.connect.plugin.errors import ConnectError
from odradek.connect.plugin.prerequisites import CONNECTION_REMEDY, Obstacle, Prerequisites, grouped, missing_tables, unmatched

_ACCESS_DENIED: Final = 1227
_MISSING_COLUMN_REMEDY: Final = "Correct its name, or omit it. If the user may not select it, grant that user REFERENCES on its table"
RETENTION_HOURS_MIN: Final = 24
# Only Azure Database for MySQL has this variable.
_AZURE_VARIABLE: Final = "aad_auth_only"
# The result also has the privileges of active roles. In MariaDB it has the password's hash, so it is never shown.
_GRANT: Final = re.compile(r"GRANT (.+?) ON (\S+) TO ")


def check_creation(settings: MySqlSettings) -> CreationCheck:
    """The privileges for the binlog, which every connector that streams needs."""
    server, selection = Server(settings), Selection(settings)
    try:
        tables = [table for table in server.tables() if selection.target([table]) is not None]
        variables, account = server.variables(), _account(server)
        denials = list(_position_problems(server, variables, account))
        if settings.snapshot_mode.lower() != "initial_only":
            denials += _grant_problems(server, variables, account, has_keyless_tables=False)
    except pymysql.MySQLError, OSError, ConnectError:
        return CreationCheck()
    return CreationCheck(tables, denials)


def _account(server: Server) -> str:
    user, _, host = server.query("SELECT CURRENT_USER()")[0][0].rpartition("@")
    return "@".join("'" + part.replace("'", "''") + "'" for part in (user, host))


def check_prerequisites(settings: MySqlSettings) -> Prerequisites:
    """Everything that a source with `table.catalog=true` needs."""
    server = Server(settings)
    try:
        return _check(server, settings)
    except (pymysql.MySQLError, OSError) as error:
        return Prerequisites([Obstacle(f"MySQL cannot be queried: {server.as_connect_error(error)}", CONNECTION_REMEDY)])


def _check(server: Server, settings: MySqlSettings) -> Prerequisites:
    variables, selection = server.variables(), Selection(settings)
    tables = [table for table in server.tables() if selection.target([table]) is not None]
    traits = TableTraits(server, selection, tables)
    account = _account(server)
    problems = list(_server_problems(server, variables, tables, account))
    problems += _grant_problems(server, variables, account, has_keyless_tables=not all(map(traits.has_key, tables)))
    databases = [name for (name,) in server.query("SHOW DATABASES")]
    for name in map(pattern_name, unmatched(settings.database_include_list, databases)):
        remedy = f"Correct its name, or run GRANT SELECT ON `{name}`.* TO {account};"
        problems.append(Obstacle(f"the database {name} does not exist, or the user cannot see it", remedy))
    problems += missing_tables(settings.table_include_list, tables)
    warnings = []
    denials = []
    for table in tables:
        if not traits.is_readable(table):
            remedy = f"Run GRANT {traits.needed_grant(table)} ON `{table.schema}`.`{table.name}` TO {account};"
            denials.append((table, Obstacle("the connector's user may not select from it", remedy)))
        elif obstacle := traits.obstacle(table):
            warnings.append(obstacle.of_table(table))
    problems += grouped(denials)
    for child, parent in sorted({(key.child, key.parent) for key in traits.foreign_keys if key.on_delete}):
        problem = f"the binlog omits what a foreign key cascades to {child}, so that table is read again after each delete in {parent}"
        warnings.append(Obstacle(problem, "If it is large, delete its rows in the application, and drop ON DELETE from the foreign key"))
    if settings.column_exclude_list or settings.column_text_list:
        columns = [TableColumns(table, *server.definition(table)[:2]) for table in tables]
        problems += column_rule_problems(settings, selection, columns, _MISSING_COLUMN_REMEDY)
        warnings += column_rule_warnings(selection, columns)
        warnings += generated_column_warnings(traits.versions().values())
    warnings += _retention_warnings(server, variables)
    return Prerequisites(problems, warnings, tables)


def _retention_warnings(server: Server, variables: Mapping[str, str]) -> Iterator[Obstacle]:
    """By default, Amazon RDS and Azure delete a binlog file as soon as they can. RDS has its own setting, and Azure redefines zero."""
    consequence = "A longer snapshot or outage makes the source read all tables again"
    rds_remedy = f"Run CALL mysql.rds_set_configuration('binlog retention hours', {RETENTION_HOURS_MIN});"
    remedy = f"Set binlog_expire_logs_seconds to at least {RETENTION_HOURS_MIN * 3_600}"
    seconds = int(variables.get("binlog_expire_logs_seconds", 0))
    try:
        rows = server.query("SELECT value FROM mysql.rds_configuration WHERE name = 'binlog retention hours'")
    except pymysql.MySQLError as error:
        if error.args[0] not in DENIED | UNKNOWN:
            raise
        rows = []
    if rows:
        if (hours := int(rows[0][0] or 0)) < RETENTION_HOURS_MIN:
            yield Obstacle(f"Amazon RDS retains the binlog for {hours} hours. {consequence}", rds_remedy)
    elif "rdsdbbin" in variables.get("basedir", ""):
        yield Obstacle("the user may not read how long Amazon RDS retains the binlog, and the default is not at all", rds_remedy)
    elif seconds == 0 and _AZURE_VARIABLE in variables:
        yield Obstacle(f"Azure deletes a binlog file as soon as it is unused while binlog_expire_logs_seconds is 0. {consequence}", remedy)
    elif 0 < seconds < RETENTION_HOURS_MIN * 3_600:
        yield Obstacle(f"the server retains the binlog for {seconds} seconds. {consequence}", remedy)


def _server_problems(server: Server, variables: Mapping[str, str], tables: Sequence[Table], account: str) -> Iterator[Obstacle]:
    for needed in needed_settings(server, variables, tables):
        name = needed.partition("=")[0]
        if name == "log_bin":
            yield Obstacle("the binlog is off", "Add log_bin to the section [mysqld] of the server's configuration, and restart it")
        elif name not in variables:
            yield Obstacle(f"the server has no {name}", "Upgrade it to MySQL 8.0.14, MariaDB 10.5 or later")
        else:
            remedy = f"Run SET GLOBAL {needed}; add it to the server's configuration too, and reconnect the application"
            yield Obstacle(f"{name} is {variables[name]}", remedy)
    if variables.get("log_bin") != "ON":
        return
    try:
        denials = list(_position_problems(server, variables, account))
        yield from denials
        if not denials:
            check_binlog(server, tables)
    except ConnectError as error:
        yield Obstacle(str(error), "Capture another server if this one cannot be changed")
    if omits_replicated_changes(server, variables):
        remedy = "Connect to the primary, or add log_slave_updates to the server's configuration and restart it"
        yield Obstacle("the server is a replica that does not log replicated changes", remedy)


def _position_problems(server: Server, variables: Mapping[str, str], account: str) -> Iterator[Obstacle]:
    try:
        if variables.get("log_bin") == "ON":
            server.binlog_status()
    except pymysql.OperationalError as error:
        if error.args[0] != _ACCESS_DENIED:
            raise
        yield _position_denied(account)


def _position_denied(account: str) -> Obstacle:
    return Obstacle("the user may not read the position of the binlog", f"Run GRANT REPLICATION CLIENT ON *.* TO {account};")


def _grant_problems(server: Server, variables: Mapping[str, str], account: str, *, has_keyless_tables: bool) -> Iterator[Obstacle]:
    grants = [found.groups() for (text,) in server.query("SHOW GRANTS") if (found := _GRANT.match(text))]
    on_server = {name for names, scope in grants if scope == "*.*" for name in names.split(", ")}
    anywhere = {name for names, _ in grants for name in names.split(", ")}
    if on_server.isdisjoint({"ALL PRIVILEGES", "REPLICATION SLAVE", "REPLICATION REPLICA"}):
        yield Obstacle("the user may not read the binlog", f"Run GRANT REPLICATION SLAVE ON *.* TO {account};")
    # With a binlog, the server itself has answered this. Without one, the user would learn of it only after the restart.
    if variables.get("log_bin") != "ON" and on_server.isdisjoint({"ALL PRIVILEGES", "SUPER", "REPLICATION CLIENT", "BINLOG MONITOR"}):
        yield _position_denied(account)
    if server.is_mariadb or not anywhere.isdisjoint({"ALL PRIVILEGES", "LOCK TABLES"}):
        return
    remedy = f"Run GRANT LOCK TABLES ON *.* TO {account};"
    if has_keyless_tables:
        yield Obstacle("a consistent snapshot of a table without a primary key needs a brief lock", remedy)
