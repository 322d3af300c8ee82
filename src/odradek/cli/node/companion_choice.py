"""The `--registry` and `--connect` options of `odradek up`, which choose the servers that run alongside the nodes and their ports."""

from __future__ import annotations

import argparse
from pathlib import Path

from odradek.cli.connect import PORT_DEFAULT as CONNECT_PORT_DEFAULT
from odradek.cli.connect import run as connect_run
from odradek.cli.node.client_listener import HOST_DEFAULT
from odradek.cli.node.properties import port_number
from odradek.cli.node.run import refuse_ports_in_use
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.registry import run as registry
from odradek.config.broker.listeners import Endpoint


def add_companion_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--registry", action="store_true", help="also run a schema registry, like `odradek registry`")
    parser.add_argument(
        "--registry-port",
        type=port_number,
        metavar="PORT",
        help=f"the same, on this port; default: {registry.PORT_DEFAULT}; 0 picks a free port",
    )
    parser.add_argument("--connect", action="store_true", help="also run a Connect worker, like `odradek connect run`")
    parser.add_argument(
        "--connect-port",
        type=port_number,
        metavar="PORT",
        help=f"the same, on this port; default: {CONNECT_PORT_DEFAULT}; 0 picks a free port",
    )
    parser.add_argument("--users", type=Path, metavar="FILE", help="the users of the registry and Connect; default with --secure: admin")


def wants_registry(options: argparse.Namespace) -> bool:
    return options.registry or options.registry_port is not None


def wants_connect(options: argparse.Namespace) -> bool:
    return options.connect or options.connect_port is not None


def registry_port(options: argparse.Namespace) -> int:
    return registry.PORT_DEFAULT if options.registry_port is None else int(options.registry_port)


def connect_port(options: argparse.Namespace) -> int:
    return CONNECT_PORT_DEFAULT if options.connect_port is None else int(options.connect_port)


def check_companions(options: argparse.Namespace) -> None:
    """Validate the options before anything is written.

    Raises:
        CommandFailed: a library is missing, or a port is in use.
    """
    if options.users is not None and not (wants_registry(options) or wants_connect(options)):
        raise CommandFailed("--users applies only to --registry and --connect", code=ExitCode.WRONG_USAGE)
    if wants_registry(options):
        registry.require_libraries("--registry")
        _refuse_port_in_use(options, "schemas", registry_port(options), "--registry-port")
    if wants_connect(options):
        registry.require_libraries("--connect", connect_run.EXTRA)
        _refuse_port_in_use(options, "connect", connect_port(options), "--connect-port")


def _refuse_port_in_use(options: argparse.Namespace, name: str, port: int, flag: str) -> None:
    try:
        refuse_ports_in_use([Endpoint(name, (options.host or HOST_DEFAULT).strip("[]"), port)])
    except CommandFailed as failure:
        raise CommandFailed(failure.what, help_line=f"stop it, or choose another port with {flag}") from failure
