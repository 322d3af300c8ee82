"""Prompts for confirmation before an irreversible change."""

from __future__ import annotations

import argparse
import sys

from odradek.cli.common.cluster_command import is_wanted
from odradek.cli.problems import CommandFailed, ExitCode


def confirm(options: argparse.Namespace, question: str) -> None:
    """Raise CommandFailed unless the user confirms, with `--yes` or at a prompt."""
    if not options.yes and not sys.stdin.isatty():
        raise CommandFailed(
            "this cannot be undone and needs confirmation, but there is no terminal",
            help_line="add --yes to do it, or --dry-run to see what would be done",
            code=ExitCode.WRONG_USAGE,
        )
    if not is_wanted(options, question):
        raise CommandFailed("nothing was changed")
