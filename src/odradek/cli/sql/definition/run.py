"""`odradek sql definition`: gets a relation's record layout from the SQL server, and prints it for an engine."""

from __future__ import annotations

import argparse
import sys
from typing import TYPE_CHECKING, Final

from odradek.cli.common.chosen_cluster import add_bootstrap_arguments
from odradek.cli.common.context_services import ContextServices
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.sql.shell import SERVER_DEFAULT, chosen_server, remote_connection

if TYPE_CHECKING:
    from odradek.changes.record_layout import RecordLayout

# The definition has this in its comments, but it usually goes to a file.
FLINK_MIGRATIONS: Final = (
    "a Flink job reads a renamed column as NULL, and misreads a decimal or a timestamp with another scale, without an error; "
    "after such a migration, print the definition again and restart the job without its state"
)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("relation", metavar="RELATION", help="a followed table or a materialized view, written as in psql")
    parser.add_argument("--for", dest="engine", choices=("flink", "spark"), type=str.lower, required=True, help="Flink SQL, or PySpark")
    parser.add_argument("--omit", metavar="COLUMN", action="append", default=[], help="do not read this column; can be repeated")
    parser.add_argument("--name", help="its name in Flink; default: the relation's, without the schema")
    parser.add_argument("--registry", metavar="URL", help="the schema registry; default: the context's")
    parser.add_argument("--server", metavar="URL", help=f"the SQL server; default: the context's, else {SERVER_DEFAULT}")
    parser.add_argument("-u", "--user", metavar="NAME", help="authenticate to the SQL server; prompts for the password")
    parser.add_argument("--tls-ca", metavar="FILE", help="the CAs of the SQL server (PEM)")
    add_bootstrap_arguments(parser)


def run(options: argparse.Namespace) -> int:
    from odradek.cli.sql.serve import require_libraries
    from odradek.sql.libraries import LIBRARIES

    require_libraries("this command", LIBRARIES)
    from odradek.cli.sql.definition.access import cluster_access
    from odradek.cli.sql.definition.columns import without_columns
    from odradek.cli.sql.definition.flink import flink_definition
    from odradek.cli.sql.definition.spark import spark_definition

    if options.name is not None and options.engine != "flink":
        raise CommandFailed(
            "--name applies only to Flink", help_line="in Spark, the file's name is the module's", code=ExitCode.WRONG_USAGE
        )
    services = ContextServices(options)
    layout, warnings = _describe(options, services)
    layout = without_columns(layout, options.omit)
    registry_url = _registry_url(options, services) if layout.avro_schema else ""
    access = cluster_access(options.bootstrap, registry_url, options.context_settings, services.registry_client_settings(registry_url, {}))
    text = flink_definition(layout, access, options.name or layout.name) if options.engine == "flink" else spark_definition(layout, access)
    for warning in warnings:
        print(f"warning: {warning}", file=sys.stderr)
    if options.engine == "flink":
        print(f"note: {FLINK_MIGRATIONS}", file=sys.stderr)
    print(text, end="")
    return ExitCode.DONE


def _describe(options: argparse.Namespace, services: ContextServices) -> tuple[RecordLayout, list[str]]:
    import msgspec

    from odradek.changes.record_layout import RecordLayout
    from odradek.sql.client.remote import ServerUnreachable
    from odradek.sql.errors import SqlError

    statement = _statement(options.relation)
    server = chosen_server(options, services)
    if server is None:
        raise CommandFailed("the SQL server of this cluster is not known", help_line="add --server URL", code=ExitCode.WRONG_USAGE)
    try:
        with remote_connection(options, services, server, {}) as connection:
            result = connection.execute(statement)
    except ServerUnreachable as error:
        raise CommandFailed(error.message, help_line="start the platform with `odradek up --all`, or add --server URL") from None
    except SqlError as error:
        raise CommandFailed(error.message, help_line=error.hint) from None
    assert result.entity is not None, "DESCRIBE always returns one"
    return msgspec.convert(result.entity["layout"], RecordLayout), list(result.warnings)


def _statement(relation: str) -> str:
    from odradek.sql.errors import SqlError
    from odradek.sql.language.dialect import Dialect
    from odradek.sql.language.syntax.parser import parse_statement
    from odradek.sql.language.syntax.statements import Describe
    from odradek.sql.language.types.sql_types import backquoted

    try:
        parsed = parse_statement(f"DESCRIBE RECORDS OF {relation}", dialect=Dialect(is_standard=True))
    except SqlError:
        parsed = None
    if not isinstance(parsed, Describe) or parsed.what != "RECORDS" or parsed.name is None:
        help_line = "write it as in SQL, such as shop.orders or 'shop.\"Order Lines\"'"
        raise CommandFailed(f"{relation!r} is not the name of a relation", help_line=help_line, code=ExitCode.WRONG_USAGE)
    return f"DESCRIBE RECORDS OF {backquoted(parsed.name)};"


def _registry_url(options: argparse.Namespace, services: ContextServices) -> str:
    from odradek.cli.common.chosen_cluster import BOOTSTRAP_DEFAULT
    from odradek.config.client.context_settings import REGISTRY_URL
    from odradek.web.clients.context import DEFAULT_PORTS

    url: str | None = options.registry or services.url(REGISTRY_URL)
    if url is None and options.bootstrap == BOOTSTRAP_DEFAULT:
        return f"http://127.0.0.1:{DEFAULT_PORTS[REGISTRY_URL]}"
    if url is None:
        raise CommandFailed("the schema registry of this cluster is not known", help_line="add --registry URL", code=ExitCode.WRONG_USAGE)
    return url
