"""`odradek console`: the options. `odradek.cli.console.serving` runs the server and is imported only if its libraries are installed."""

from __future__ import annotations

import argparse
from importlib.util import find_spec
from typing import Final

from odradek.base.install_hint import install_command
from odradek.cli.common.chosen_cluster import add_bootstrap_arguments
from odradek.cli.common.service_options import add_audit_arguments, add_host_arguments
from odradek.cli.common.service_url import service_url, service_urls
from odradek.cli.node.properties import port_number
from odradek.cli.node.run import add_log_arguments, start_logging
from odradek.cli.problems import CommandFailed
from odradek.supervisor.client_listener import HOST_DEFAULT
from odradek.supervisor.server_kinds import CONSOLE

LIBRARIES: Final = CONSOLE.libraries
PORT_DEFAULT: Final = CONSOLE.port_default


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_bootstrap_arguments(parser)
    add = parser.add_argument
    add("--set", action="append", default=[], metavar="NAME=VALUE", help="security.protocol, sasl.mechanism, ssl.* or oidc.*")
    add("--host", default=HOST_DEFAULT, help=f"address to listen on; default: {HOST_DEFAULT}")
    add("--port", type=port_number, default=PORT_DEFAULT, help=f"default: {PORT_DEFAULT}; 0 picks a free port")
    add("--registry", type=service_urls, metavar="URL,...", help="the schema registry; default: the context's")
    add("--connect", type=service_urls, metavar="URL,...", help="Kafka Connect workers")
    add("--sql", type=service_urls, metavar="URL,...", help="SQL or ksqlDB servers")
    add("--streams", type=service_url, action="append", default=[], metavar="URL", help="a Streams instance; can be repeated")
    add("--mirror", type=service_url, action="append", default=[], metavar="URL", help="a mirror's metrics port; can be repeated")
    add("--read-only", action="store_true", help="reject every change")
    add("--allow-anonymous", action="store_true", help="serve a cluster without SASL beyond loopback")
    add("--base-path", default="", metavar="PATH", help="serve under this prefix, such as /kafka")
    add("--all-contexts", action="store_true", help="offer the saved contexts also beyond loopback")
    add_host_arguments(parser, ca_of="the services")
    add_audit_arguments(parser)
    add_log_arguments(parser, level_default="WARN")


def require_libraries(what: str) -> None:
    """Raise CommandFailed if a library of the console is missing. `what` names the command or option."""
    if missing := [name for name in LIBRARIES if find_spec(name) is None]:
        raise CommandFailed(f"{what} needs libraries that are not installed: {', '.join(missing)}", help_line=install_command("console"))


def run(options: argparse.Namespace) -> int:
    require_libraries("this command")
    start_logging(options)
    from odradek.cli.console.serving import run_console

    return run_console(options)
