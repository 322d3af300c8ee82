"""`odradek sql`: runs statements on a server, or else with an engine in this process."""

from __future__ import annotations

import argparse
import logging
import os
import sys
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

from odradek.base.utf8 import NotUtf8, decoded_text
from odradek.cli.common.chosen_cluster import (
    BOOTSTRAP_DEFAULT,
    BOOTSTRAP_SERVERS,
    CONNECT_URL,
    DEFAULT_ADDRESSES,
    SQL_URL,
    add_bootstrap_arguments,
)
from odradek.cli.common.context_services import ContextServices
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.sql.engine_options import add_engine_arguments, assignment, engine_flags, engine_settings, read_settings

if TYPE_CHECKING:
    from odradek.sql.client.connection import Connection

SERVER_DEFAULT: Final = "http://127.0.0.1:8088"
SERVER_VARIABLE: Final = "ODRADEK_SQL_SERVER"
PASSWORD_VARIABLE: Final = "ODRADEK_SQL_PASSWORD"
TOKEN_VARIABLE: Final = "ODRADEK_SQL_TOKEN"
_LOCAL_REGISTRY: Final = {"ksql.schema.registry.url": "http://127.0.0.1:8081", "ksql.schema.registry.max.retries": "1"}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    script = parser.add_mutually_exclusive_group()
    script.add_argument("-e", "--execute", metavar="SQL", help="run these statements and exit")
    script.add_argument("-f", "--file", type=Path, metavar="FILE", help="run this file and exit")
    parser.add_argument("-o", "--output", choices=("table", "json"), default="table", type=str.lower, help="json prints a line per row")
    parser.add_argument("-d", "--define", type=assignment, action="append", default=[], metavar="NAME=VALUE", help="the value of ${NAME}")
    parser.add_argument("--dialect", choices=("standard", "ksqldb"), help="default: standard, which follows PostgreSQL")
    parser.add_argument("--time-zone", metavar="ZONE", help="of the standard dialect; default: UTC")
    parser.add_argument("--server", metavar="URL", help=f"default: the context's, else {SERVER_DEFAULT}")
    parser.add_argument("-u", "--user", metavar="NAME", help="authenticate to the server; prompts for the password")
    parser.add_argument("--tls-ca", metavar="FILE", help="the CAs of the server (PEM)")
    parser.add_argument("--local", action="store_true", help="run the engine in this process")
    add_bootstrap_arguments(parser)
    parser.add_argument("--config", type=Path, metavar="FILE", help="a properties file with settings")
    add_engine_arguments(parser)


def run(options: argparse.Namespace) -> int:
    from odradek.cli.output.status_line import status_line
    from odradek.cli.sql.serve import require_libraries
    from odradek.sql.libraries import LIBRARIES

    require_libraries("this command", (*LIBRARIES, "prompt_toolkit"))
    from odradek.sql.shell.runner import ScriptFailed, ScriptRunner

    is_interactive = options.execute is None and options.file is None and sys.stdin.isatty()
    # Failures of queries reach the user as errors and warnings of statements. Log lines would only disturb the prompt.
    logging.getLogger("odradek").addHandler(logging.StreamHandler() if options.debug else logging.NullHandler())
    connection, server = _connect(options, is_interactive=is_interactive)
    with connection:
        connection.backend.variables.update(options.define)
        runner = ScriptRunner(connection, options.output, status_line() if sys.stderr.isatty() else None)
        try:
            if is_interactive:
                from odradek.sql.shell.prompt import run_prompt

                where = f"Connected to {server}." if server else "No server: persistent queries run only while this shell is open."
                print(f"{where} Type help for help.")
                run_prompt(runner, _history_file())
            elif options.file is not None:
                runner.run_file(options.file)
            else:
                runner.run(decoded_text(sys.stdin.buffer.read()) if options.execute is None else options.execute)
        except NotUtf8 as error:
            raise CommandFailed(f"standard input cannot be read: {error}") from error
        except ScriptFailed as error:
            raise CommandFailed(str(error)) from error
    if runner.has_started_query and server is None:
        print("note: the persistent queries are saved; `odradek sql serve` runs them continuously", file=sys.stderr)
    return ExitCode.DONE


def _connect(options: argparse.Namespace, *, is_interactive: bool) -> tuple[Connection, str | None]:
    from odradek.sql.client.connection import connect
    from odradek.sql.client.remote import ServerUnreachable

    from_file, services, saved = read_settings(options.config), ContextServices(options), options.context_settings
    chosen = {"ksql.dialect": options.dialect, "ksql.timezone": options.time_zone}
    from_file = {**from_file, **{name: value for name, value in chosen.items() if value}}
    is_other_address = options.is_cluster_given and options.bootstrap != saved.get(BOOTSTRAP_SERVERS)
    wants_engine = options.local or is_other_address or bool(engine_flags(options)) or BOOTSTRAP_SERVERS in from_file
    if options.server is not None and wants_engine:
        raise CommandFailed("--server cannot be combined with options that configure an engine", code=ExitCode.WRONG_USAGE)
    if not wants_engine and (server := chosen_server(options, services)):
        with suppress(*(() if _named_server(options) or options.user else (ServerUnreachable,))):
            return remote_connection(options, services, server, {**from_file, **dict(options.set)}), server
    if options.user or options.tls_ca:
        raise CommandFailed("--user and --tls-ca need --server", code=ExitCode.WRONG_USAGE)
    settings = engine_settings(options, from_file)
    if settings[BOOTSTRAP_SERVERS] == options.bootstrap:
        settings = services.with_sql_services(settings)
    if settings[BOOTSTRAP_SERVERS] == BOOTSTRAP_DEFAULT and "ksql.schema.registry.url" not in settings:
        settings = _LOCAL_REGISTRY | settings
    if is_other_address and options.context is None and options.bootstrap not in DEFAULT_ADDRESSES:
        # The worker at the default address can belong to any cluster.
        settings = {CONNECT_URL: ""} | settings
    return connect(settings=settings, run_all_queries=is_interactive), None


def chosen_server(options: argparse.Namespace, services: ContextServices) -> str | None:
    """The default server is chosen only for the default cluster, because it would not serve any other one."""
    server = _named_server(options) or services.url(SQL_URL)
    if not server and options.bootstrap == BOOTSTRAP_DEFAULT and not options.context:
        return SERVER_DEFAULT
    return server


def _named_server(options: argparse.Namespace) -> str | None:
    from_environment = None if options.context else os.environ.get(SERVER_VARIABLE)
    server: str | None = options.server or from_environment or options.context_settings.get(SQL_URL)
    return server


def remote_connection(options: argparse.Namespace, services: ContextServices, url: str, properties: Mapping[str, str]) -> Connection:
    from odradek.sql.client.connection import Connection
    from odradek.sql.client.remote import Remote

    user, token = _user(options), os.environ.get(TOKEN_VARIABLE) or None
    if user is None and token is None and (login := services.login(SQL_URL, url)):
        user, token = (login, None) if login[0] else (None, login[1])
    remote = Remote(url, properties, user=user, token=token, tls_ca=options.tls_ca or services.tls(SQL_URL, url))
    remote.info()
    return Connection(remote)


def _user(options: argparse.Namespace) -> tuple[str, str] | None:
    from getpass import getpass

    return None if options.user is None else (options.user, os.environ.get(PASSWORD_VARIABLE) or getpass(f"Password of {options.user}: "))


def _history_file() -> Path | None:
    with suppress(RuntimeError):
        return Path(os.environ.get("XDG_STATE_HOME") or Path.home() / ".local" / "state") / "odradek" / "sql_history"
    return None
