"""`odradek demo`: the options, and the check for the libraries that the demo needs."""

from __future__ import annotations

import argparse
from importlib.util import find_spec
from typing import Final

from odradek.base.install_hint import install_command
from odradek.cli.node.properties import port_number
from odradek.cli.problems import CommandFailed
from odradek.supervisor.client_listener import PORT_DEFAULT
from odradek.supervisor.server_kinds import KINDS, POSTGRES_PORT_DEFAULT

RATE_DEFAULT: Final = 20
RATE_MAX: Final = 1_000
# One library or more of each extra that the demo uses.
LIBRARIES: Final = ("fastavro", "httpx", "hypercorn", "jinja2", "msgspec", "sqlalchemy", "starlette", "uvicorn")
_PORTS: Final = {
    "port": ("the broker", PORT_DEFAULT),
    **{f"{kind.name}-port": (f"the {kind.title}", kind.port_default) for kind in KINDS},
    "postgres-port": ("the PostgreSQL listener", POSTGRES_PORT_DEFAULT),
}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--rate", type=_rate, default=RATE_DEFAULT, metavar="N", help=f"orders per second; default: {RATE_DEFAULT}")
    parser.add_argument("--free-ports", action="store_true", help="use arbitrary ports even if the default ones are free")
    for option, (what, default) in _PORTS.items():
        parser.add_argument(f"--{option}", type=port_number, metavar="PORT", help=f"of {what}; default: {default} if it is free")


def run(options: argparse.Namespace) -> int:
    if missing := [name for name in LIBRARIES if find_spec(name) is None]:
        hint = install_command("connect", "console", "sql")
        raise CommandFailed(f"the demo needs libraries that are not installed: {', '.join(missing)}", help_line=hint)
    from odradek.cli.demo.servers import choose_addresses
    from odradek.cli.demo.session import run_demo

    named = {option: port for option in _PORTS if (port := getattr(options, option.replace("-", "_"))) is not None}
    return run_demo(choose_addresses(named, free_ports=options.free_ports), rate=options.rate)


def _rate(text: str) -> int:
    if not text.isascii() or not text.isdecimal() or not 1 <= int(text) <= RATE_MAX:
        raise argparse.ArgumentTypeError(f"{text!r} is not a number from 1 to {RATE_MAX}")
    return int(text)
