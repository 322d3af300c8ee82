"""Loads the Streams application that a command names."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING

from odradek.base.install_hint import install_command
from odradek.cli.common.program import load_program
from odradek.cli.problems import CommandFailed

if TYPE_CHECKING:
    from odradek.streams import Streams


def load_application(options: argparse.Namespace) -> Streams:
    from odradek.config.client.admin_settings import ADMIN_SETTINGS

    try:
        from odradek.streams.application import Streams
    except ModuleNotFoundError as error:
        raise CommandFailed(f"streams need the package {error.name}", help_line=install_command("streams")) from error
    return load_program(options, Streams, ADMIN_SETTINGS)
