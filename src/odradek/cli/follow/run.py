"""`odradek follow`: runs CREATE SOURCE on the SQL server, and shows the snapshot's progress."""

from __future__ import annotations

import argparse
import getpass
import os
import sys
import time
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from odradek.changes.database_url import DatabaseUrl
from odradek.changes.source_config import SourceScope
from odradek.cli.common.chosen_cluster import add_context_argument
from odradek.cli.common.context_services import ContextServices
from odradek.cli.common.password_input import add_password_arguments, given_password
from odradek.cli.follow.progress import describe_command, is_settled, progress_text, source_report
from odradek.cli.follow.psql_defaults import completed_url
from odradek.cli.output.report import add_output_argument
from odradek.cli.output.status_line import status_line
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.sql.shell import SERVER_DEFAULT, chosen_server, remote_connection

if TYPE_CHECKING:
    from odradek.sql.client.connection import Connection
    from odradek.sql.language.syntax.statements import CreateDatabaseSource

_POLL_S: Final = 0.5


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("url", metavar="URL", help="postgresql://USER@HOST/DATABASE, mysql://USER@HOST/DATABASE, or psql's host=...")
    parser.add_argument("--name", help="its tables are NAME.TABLE in SQL; default: the database's name")
    chosen = parser.add_mutually_exclusive_group()
    chosen.add_argument("--tables", metavar="TABLE,...", help="only these, as TABLE or SCHEMA.TABLE; default: all, also later ones")
    chosen.add_argument("--schemas", metavar="SCHEMA,...", help="only these schemas or MySQL databases")
    parser.add_argument("--publication", metavar="NAME", help="use this publication; a read-only role is enough")
    parser.add_argument("--exclude-columns", metavar="COLUMN,...", action="append", help="never publish these, as COLUMN or TABLE.COLUMN")
    parser.add_argument("--text-columns", metavar="COLUMN,...", action="append", help="read these as text")
    parser.add_argument("--topic-prefix", metavar="PREFIX", help="of its topics and connector; default: NAME")
    add_password_arguments(parser)
    parser.add_argument("--change-password", action="store_true", help="give an existing source this user and password")
    parser.add_argument("--dry-run", action="store_true", help="only check the database and print the effects on it")
    parser.add_argument("--no-wait", action="store_true", help="do not wait for the snapshot")
    add_output_argument(parser)
    parser.add_argument("--server", metavar="URL", help=f"the SQL server; default: the context's, else {SERVER_DEFAULT}")
    parser.add_argument("-u", "--user", metavar="NAME", help="authenticate to the SQL server; prompts for the password")
    parser.add_argument("--tls-ca", metavar="FILE", help="the CAs of the SQL server (PEM)")
    add_context_argument(parser)


def run(options: argparse.Namespace) -> int:
    from odradek.cli.sql.serve import require_libraries
    from odradek.sql.libraries import LIBRARIES

    url, default_password = completed_url(options.url, os.environ, Path.home(), lambda note: print(f"note: {note}", file=sys.stderr))
    require_libraries("this command", LIBRARIES)
    from odradek.sql.errors import SqlError
    from odradek.sql.language.syntax.formatting import format_statement
    from odradek.sql.language.syntax.source_statement import default_name, new_source, with_properties
    from odradek.sql.sqlstates import UNREADABLE_TABLE

    tables, scope = _selection(options, url)
    name = options.name or default_name(url)
    try:
        with _connect(options) as connection:
            url = _with_password(url, default_password, options)
            if options.change_password:
                statement = _password_change(connection, name, url)
            else:
                statement = new_source(name, url, tables, options.topic_prefix, scope)
            shown = _check(connection, format_statement(with_properties(statement, CHECK_ONLY="true")), is_dry_run=options.dry_run)
            if options.dry_run:
                return 0
            source, warnings = _create(connection, format_statement(statement), name, waits=not options.no_wait)
    except SqlError as error:
        alternative = "\nOr follow fewer tables with --tables, --schemas or --publication." if error.sqlstate == UNREADABLE_TABLE else ""
        raise CommandFailed(error.message, help_line=f"{error.hint or ''}{alternative}".strip()) from None
    return source_report(source, [warning for warning in warnings if warning not in shown], options.output).show()


def _selection(options: argparse.Namespace, url: DatabaseUrl) -> tuple[list[str], SourceScope]:
    from odradek.sql.language.syntax.source_statement import column_names, table_names

    tables, schemas = table_names(options.tables or ""), table_names(options.schemas or "")
    excluded, text = (column_names(",".join(lists or ()), url) for lists in (options.exclude_columns, options.text_columns))
    if options.tables is not None and not tables:
        raise CommandFailed("--tables lists no table", help_line="omit it to follow all tables", code=ExitCode.WRONG_USAGE)
    for flag, given, names in (("--schemas", options.schemas, schemas), ("--exclude-columns", options.exclude_columns, excluded)):
        if given is not None and not names:
            raise CommandFailed(f"{flag} lists nothing", help_line="omit it", code=ExitCode.WRONG_USAGE)
    scope = SourceScope(tuple(schemas), excluded, text, options.publication)
    if options.change_password and (tables or any(scope) or options.topic_prefix):
        help_line = "omit the other options, or run CREATE OR REPLACE SOURCE"
        raise CommandFailed("--change-password keeps the rest of the source", help_line=help_line, code=ExitCode.WRONG_USAGE)
    return tables, scope


def _password_change(connection: Connection, name: str, url: DatabaseUrl) -> CreateDatabaseSource:
    """The rest comes from the stored statement, so that the change cannot reveal an excluded column."""
    from odradek.sql.language.syntax.parser import parse_statement
    from odradek.sql.language.syntax.source_statement import with_properties
    from odradek.sql.language.syntax.statements import CreateDatabaseSource

    if url.password is None:
        raise CommandFailed("no password was given", help_line="add --password-file FILE", code=ExitCode.WRONG_USAGE)
    if not (text := _describe(connection, name).get("statement")):
        raise CommandFailed(f"the server does not show the definition of {name}", help_line="run CREATE OR REPLACE SOURCE as its owner")
    stored = parse_statement(text)
    assert isinstance(stored, CreateDatabaseSource), "it defines a source"
    if (url.host, url.port, url.database) != (stored.url.host, stored.url.port, stored.url.database):
        raise CommandFailed(f"the source {name} follows {stored.url}", help_line="use that address, or select the source with --name")
    return with_properties(
        replace(stored, url=stored.url._replace(user=url.user), or_replace=True), PASSWORD=url.password, SSL_PASSWORD=url.key_password
    )


def _check(connection: Connection, statement: str, *, is_dry_run: bool) -> list[str]:
    """Print the warnings before anything changes, and return them."""
    from odradek.sql.language.syntax.source_statement import CHECK_PASSED

    warnings = [warning for warning in connection.execute(statement).warnings if warning != CHECK_PASSED]
    for warning in warnings:
        print(f"warning: {warning}", file=sys.stderr, flush=True)
    if is_dry_run:
        print(CHECK_PASSED, file=sys.stderr)
    return warnings


def _with_password(url: DatabaseUrl, default: str | None, options: argparse.Namespace) -> DatabaseUrl:
    has_option = options.password_file is not None or options.password_stdin
    if has_option and url.password is not None:
        raise CommandFailed("the password is given twice", help_line="remove it from the URL", code=ExitCode.WRONG_USAGE)
    if has_option:
        return url._replace(password=given_password(options, url.user, is_new=False))
    if url.password is None and default is not None:
        return url._replace(password=default)
    if url.password is None and sys.stdin.isatty():
        return url._replace(password=getpass.getpass(f"Password of {url.user} (Enter for none): ") or None)
    return url


def _connect(options: argparse.Namespace) -> Connection:
    """An engine in this process would not do, because only a running server keeps the tables up to date."""
    from odradek.sql.client.remote import ServerUnreachable

    services = ContextServices(options)
    server = chosen_server(options, services)
    if server is None:
        raise CommandFailed("the SQL server of this cluster is not known", help_line="add --server URL", code=ExitCode.WRONG_USAGE)
    try:
        return remote_connection(options, services, server, {})
    except ServerUnreachable as error:
        raise CommandFailed(error.message, help_line="start the platform with `odradek up --all`, or add --server URL") from None


def _create(connection: Connection, statement: str, name: str, *, waits: bool) -> tuple[dict[str, Any], list[str]]:
    """Return the source's description and the warnings."""
    status = status_line()
    try:
        status.show("checking the database and listing its tables")
        warnings = connection.execute(statement).warnings
        source = _describe(connection, name)
        while waits and not is_settled(source):
            status.show(progress_text(source))
            time.sleep(_POLL_S)
            source = _describe(connection, name)
    except KeyboardInterrupt:
        status.clear()
        print(f"note: the server continues; `{describe_command(name)}` shows its progress", file=sys.stderr)
        raise
    finally:
        status.clear()
    return source, warnings


def _describe(connection: Connection, name: str) -> dict[str, Any]:
    from odradek.sql.language.syntax.source_statement import describe_source

    entity = connection.execute(describe_source(name)).entity
    assert entity is not None, "DESCRIBE always returns one"
    source: dict[str, Any] = entity["source"]
    return source
