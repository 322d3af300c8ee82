"""`odradek context show`: prints a context's settings with secrets redacted."""

from __future__ import annotations

import argparse
import os

from odradek.cli.common.chosen_cluster import ENVIRONMENT
from odradek.cli.context.arguments import found_context, permission_notes, saved_contexts, shown_settings
from odradek.cli.output.report import Report, add_output_argument
from odradek.cli.output.table import TABLE, json_lines
from odradek.cli.problems import CommandFailed


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="CONTEXT", nargs="?", help="default: the current context")
    add_output_argument(parser)


def run(options: argparse.Namespace) -> int:
    path, contexts = saved_contexts()
    wanted = options.name or os.environ.get(ENVIRONMENT) or contexts.current
    if wanted is None:
        raise CommandFailed("there is no current context", help_line="odradek context list shows the saved contexts")
    name = found_context(contexts, wanted)
    settings = shown_settings(contexts.settings(name))
    if options.output == TABLE:
        lines = [f"context {name}   file {path}", *(f"{setting}={value}" for setting, value in settings.items())]
    else:
        lines = json_lines([{"context": name, "current": name == contexts.current, "settings": settings}])
    return Report(lines, notes=permission_notes(path, settings)).show()
