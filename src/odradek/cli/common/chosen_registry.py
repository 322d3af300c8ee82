"""Selects a command's schema registry and credentials."""

from __future__ import annotations

import argparse
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from odradek.cli.common.chosen_cluster import DEFAULT_ADDRESSES, add_context_argument
from odradek.cli.common.cluster_registry import URL, registry_client, registry_settings
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.config.properties import parse_entries
from odradek.serde.errors import RegistryRefused, RegistryUnreachable, SubjectError
from odradek.serde.registry_client import RegistryClient
from odradek.serde.subjects.schema_file import read_schema_text
from odradek.web.clients.context import LOGIN_HINT

REGISTRY_DEFAULT: Final = "http://127.0.0.1:8081"


def add_registry_arguments(
    parser: argparse._ActionsContainer, help_text: str = f"default: the context's, else {REGISTRY_DEFAULT}", *, adds_context: bool = True
) -> None:
    if adds_context:
        add_context_argument(parser)
    parser.add_argument("--registry", metavar="URL,...", help=help_text)
    parser.add_argument("--registry-config", type=Path, metavar="FILE", help="properties such as basic.auth.user.info=USER:PASSWORD")


@contextmanager
def chosen_registry(options: argparse.Namespace) -> Iterator[RegistryClient]:
    """Yield a client for the registry that the options name. Creating the client sends no request.

    Raises:
        CommandFailed: the registry is unreachable, or the options are invalid.
    """
    # Retry, because a registry that just started may have no leader yet, but briefly, so that a mistyped address fails fast.
    settings = {"max.retries": "4", "retries.wait.ms": "200"}
    if options.registry_config is not None:
        try:
            settings |= {entry.key: entry.value for entry in parse_entries(read_schema_text(options.registry_config))}
        except ValueError as error:
            raise CommandFailed(f"{options.registry_config} cannot be read: {error}", code=ExitCode.WRONG_USAGE) from error
    settings = registry_settings(options, options.registry or settings.get(URL), settings)
    is_address_given = getattr(options, "is_cluster_given", False) and options.context is None
    if URL not in settings and is_address_given and options.bootstrap not in DEFAULT_ADDRESSES:
        what = f"the schema registry of {options.bootstrap} is not known"
        raise CommandFailed(what, help_line="add --registry URL", code=ExitCode.WRONG_USAGE)
    with registry_client(settings, settings.get(URL) or REGISTRY_DEFAULT) as client:
        try:
            yield client
        except SubjectError as error:
            raise CommandFailed(str(error), help_line=error.remedy) from error
        except RegistryRefused as error:
            if error.refusal.status != 401:
                raise
            raise CommandFailed(str(error), help_line=LOGIN_HINT) from error
        except RegistryUnreachable as error:
            help_line = "use --registry URL for another address, or `odradek registry` to start one"
            raise CommandFailed(str(error), help_line=help_line) from error
