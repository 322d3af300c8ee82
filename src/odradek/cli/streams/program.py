"""Loads the Streams application that a command names."""

from __future__ import annotations

import argparse
import uuid
from typing import TYPE_CHECKING

from odradek.base.install_hint import install_command
from odradek.cli.common.chosen_cluster import BOOTSTRAP_SERVERS
from odradek.cli.common.program import load_program
from odradek.cli.problems import CommandFailed

if TYPE_CHECKING:
    from odradek.streams import Streams
    from odradek.streams.runtime.clients import Clients


def load_application(options: argparse.Namespace) -> Streams:
    from odradek.config.client.admin_settings import ADMIN_SETTINGS

    try:
        from odradek.streams.application import Streams
    except ModuleNotFoundError as error:
        raise CommandFailed(f"streams need the package {error.name}", help_line=install_command("streams")) from error
    return load_program(options, Streams, ADMIN_SETTINGS)


def application_clients(app: Streams, options: argparse.Namespace) -> Clients:
    """This also points `options` at the program's cluster."""
    from odradek.config.value_text import given_text
    from odradek.streams.runtime.clients import Clients, Environment
    from odradek.streams.settings import StreamsSettings

    settings = StreamsSettings(app.application_id, app.settings)
    options.client_settings = {name: given_text(name, value) for name, value in settings.admin("").items()}
    options.bootstrap = options.client_settings.pop(BOOTSTRAP_SERVERS)
    return Clients(settings, Environment(), uuid.uuid4(), 0)
