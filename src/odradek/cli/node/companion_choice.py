"""The options of `odradek up` that choose the servers that run alongside the nodes, and their ports."""

from __future__ import annotations

import argparse
import logging
from collections.abc import Container
from pathlib import Path
from typing import Final

from odradek.base.install_hint import install_command
from odradek.cli.common.service_url import service_url
from odradek.cli.node.properties import port_number
from odradek.cli.node.run import is_port_in_use, refuse_ports_in_use
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.config.broker.listeners import Endpoint
from odradek.supervisor.client_listener import HOST_DEFAULT
from odradek.supervisor.server_kinds import CONSOLE, KINDS, POSTGRES_PORT_DEFAULT, REST, SQL, ServerKind

log = logging.getLogger("odradek.cli")

# A server whose default port is busy tries that port plus each of these. The results differ for all servers, and repeat on the next start.
FALLBACK_PORT_STEPS: Final = range(100, 1_000, 100)


def add_companion_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--all", action="store_true", help=f"also run the five servers below, and psql port {POSTGRES_PORT_DEFAULT}")
    for kind in KINDS:
        parser.add_argument(f"--{kind.name}", action="store_true", help=f"also run `odradek {kind.command}`")
        parser.add_argument(
            f"--{kind.name}-port", type=port_number, metavar="PORT", help=f"the same, on this port; default: {kind.port_default}"
        )
    parser.set_defaults(is_rest_port_named=False)
    parser.add_argument("--postgres-port", type=port_number, metavar="PORT", help="also run SQL, with this port for psql")
    parser.add_argument(
        "--streams", type=service_url, action="append", default=[], metavar="URL", help="a Streams instance for the console; repeatable"
    )
    access = parser.add_mutually_exclusive_group()
    access.add_argument("--kafka-acls", action="store_true", help="Kafka's ACLs govern the servers, as with --secure")
    access.add_argument("--users", type=Path, metavar="FILE", help="a users file governs the registry, Connect and SQL")
    parser.add_argument("--allowed-host", action="append", default=[], metavar="NAME", help="a DNS name of the servers; repeatable")
    parser.add_argument(
        "--allow-origin", action="append", default=[], metavar="URL", help="a web page that may call SQL and REST; repeatable"
    )


def chosen_ports(options: argparse.Namespace) -> dict[ServerKind, int]:
    """The port of each server that the options request, in the order of `KINDS`. Port 0 selects a free one."""
    ports = {kind: getattr(options, f"{kind.name}_port") for kind in KINDS}
    return {
        kind: kind.port_default if port is None else port
        for kind, port in ports.items()
        if options.all or getattr(options, kind.name) or port is not None or (kind is SQL and options.postgres_port is not None)
    }


def check_companions(options: argparse.Namespace) -> None:
    """Validate the options before anything is written, and replace default ports that are busy.

    Raises:
        CommandFailed: a library is missing, or a port that the options name is in use on a machine without `--join`.
    """
    ports = chosen_ports(options)
    options.is_rest_port_named = getattr(options, "rest_port", None) is not None
    if options.allowed_host and not ports:
        raise CommandFailed("--allowed-host applies only to the HTTP servers", help_line="add --all", code=ExitCode.WRONG_USAGE)
    if options.allow_origin and ports.keys().isdisjoint((SQL, REST)):
        raise CommandFailed("--allow-origin applies only to --sql and --rest", help_line="add --all", code=ExitCode.WRONG_USAGE)
    if (options.users is not None or options.kafka_acls) and not ports.keys() - {CONSOLE, REST}:
        option = "--kafka-acls" if options.kafka_acls else "--users"
        raise CommandFailed(f"{option} applies only to --registry, --connect and --sql", code=ExitCode.WRONG_USAGE)
    if options.streams and CONSOLE not in ports:
        raise CommandFailed("--streams applies only to the console", help_line="add --console or --all", code=ExitCode.WRONG_USAGE)
    host = (options.host or HOST_DEFAULT).strip("[]")
    # The other machines rely on a member's broker, so it starts, and the supervisor retries the server until its port is free.
    is_member = getattr(options, "join", None) is not None
    if options.postgres_port:
        _check_postgres_port(
            host, options.postgres_port, [options.port, *(port for kind, port in ports.items() if kind is not REST)], is_member=is_member
        )
    taken = (options.port, options.postgres_port, *ports.values())
    for kind, port in ports.items():
        if missing := kind.missing_libraries():
            verb = "is" if len(missing) == 1 else "are"
            what = f"--{kind.name} needs {' and '.join(missing)}, which {verb} not installed"
            raise CommandFailed(what, help_line=install_command(kind.name))
        try:
            refuse_ports_in_use([Endpoint(kind.listener, HOST_DEFAULT if kind is REST else host, port)])
            if kind is REST and port and taken.count(port) > 1:
                raise CommandFailed(f"port {port} is also the port of another server")
        except CommandFailed as failure:
            if getattr(options, f"{kind.name}_port") is not None:
                if is_member and taken.count(port) == 1:
                    continue
                raise CommandFailed(failure.what, help_line=f"stop it, or choose another port with --{kind.name}-port") from failure
            candidates = (port + step for step in FALLBACK_PORT_STEPS if port + step not in taken)
            fallback = next((one for one in candidates if not is_port_in_use(host, one)), 0)
            setattr(options, f"{kind.name}_port", fallback)
            log.warning(f"the {kind.title} uses another port; give its clients the address printed below", extra={"reason": failure.what})


def default_postgres_port(host: str, taken: Container[int | None]) -> int:
    """The PostgreSQL port of `--all`: the default or a fallback that is free, or else 0. `taken` has the other servers' ports."""
    candidates = (POSTGRES_PORT_DEFAULT + step for step in (0, *FALLBACK_PORT_STEPS))
    port = next((candidate for candidate in candidates if candidate not in taken and not is_port_in_use(host, candidate)), 0)
    if port != POSTGRES_PORT_DEFAULT:
        reason = f"port {POSTGRES_PORT_DEFAULT} is in use"
        log.warning("the PostgreSQL listener uses another port; give its clients the address printed below", extra={"reason": reason})
    return port


def _check_postgres_port(host: str, port: int, taken: list[int], *, is_member: bool) -> None:
    if port in taken:
        raise CommandFailed(f"--postgres-port {port} is also the port of another server", code=ExitCode.WRONG_USAGE)
    if is_member:
        return
    try:
        refuse_ports_in_use([Endpoint("postgres", host, port)])
    except CommandFailed as failure:
        raise CommandFailed(failure.what, help_line="stop it, or choose another port with --postgres-port") from failure
