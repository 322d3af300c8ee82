"""The schema registry that belongs to the cluster a command asks: by `--registry`, or by `schema.registry.url` of the context."""

from __future__ import annotations

import argparse
from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from odradek.base.errors import Misuse, SettingError
from odradek.cli.problems import CommandFailed, ExitCode

if TYPE_CHECKING:
    from odradek.serde.registry_client import RegistryClient

URL: Final = "schema.registry.url"
PREFIX: Final = "schema.registry."
# Confluent's clients have these without the prefix too.
_OTHERS: Final = ("basic.auth.", "bearer.auth.")


def is_of_registry(name: str) -> bool:
    """Whether a setting of a context is for the client of a registry."""
    return name.startswith((PREFIX, *_OTHERS))


def add_registry_argument(parser: argparse._ActionsContainer, what: str) -> None:
    parser.add_argument("--registry", metavar="URL,...", help=f"{what}; default: the context's")


def registry_client(settings: Mapping[str, str], url: str | None = None) -> RegistryClient:
    """A client that has asked nothing yet; `url` is for one without an address among its settings.

    Raises:
        CommandFailed: the settings are wrong.
    """
    from odradek.serde.registry_client import RegistryClient

    # Who has mistyped an address does not want to wait for long.
    patience = {"max.retries": "2", "retries.wait.ms": "200"}
    own = {
        name.removeprefix(PREFIX) if name.startswith(tuple(PREFIX + one for one in _OTHERS)) else name: one
        for name, one in settings.items()
    }
    try:
        return RegistryClient(url, {**patience, **own})
    except (Misuse, SettingError) as error:
        raise CommandFailed(
            f"--registry: {error}" if url else f"the registry of the context: {error}", code=ExitCode.WRONG_USAGE
        ) from error


def registry_of(options: argparse.Namespace) -> RegistryClient | None:
    """The registry that is given, or that of the context; None where there is none.

    A password is for the address that it was saved with.
    """
    saved = {name: value for name, value in getattr(options, "client_settings", {}).items() if is_of_registry(name)}
    if options.registry is not None and options.registry != saved.get(URL):
        return registry_client({}, options.registry)
    return registry_client(saved) if saved.get(URL) else None
