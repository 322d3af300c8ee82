"""What the commands of `odradek user` have in common: the mechanisms of SCRAM by their names, and rows with what somebody has."""

from __future__ import annotations

import argparse
from collections.abc import Collection, Mapping
from typing import Final

from odradek.client.admin.core.credential_calls import Credentials, ScramMechanism

MECHANISM_BY_NAME: Final[Mapping[str, ScramMechanism]] = {
    "SCRAM-SHA-256": ScramMechanism.SHA_256,
    "SCRAM-SHA-512": ScramMechanism.SHA_512,
}
_NAME_OF: Final = {mechanism: name for name, mechanism in MECHANISM_BY_NAME.items()}
COLUMNS: Final = ("user", "mechanism", "iterations")


def user_name(text: str) -> str:
    """The type of the name of a user, for argparse."""
    name = text.removeprefix("User:")
    if not name:
        raise argparse.ArgumentTypeError("a user has a name")
    return name


def add_mechanism_argument(parser: argparse.ArgumentParser) -> None:
    """For which logins a password is."""
    parser.add_argument("--mechanism", choices=MECHANISM_BY_NAME, help="for this login alone; default: for both")


def chosen_mechanisms(options: argparse.Namespace) -> Collection[ScramMechanism]:
    return list(MECHANISM_BY_NAME.values()) if options.mechanism is None else [MECHANISM_BY_NAME[options.mechanism]]


def credential_rows(user: str, credentials: Credentials, result: str | None = None) -> list[dict[str, object]]:
    """A row for each mechanism."""
    return [
        {"user": user, "mechanism": _NAME_OF[mechanism], "iterations": iterations} | ({} if result is None else {"result": result})
        for mechanism, iterations in sorted(credentials.items())
    ]
