"""`odradek context list`: lists the saved contexts."""

from __future__ import annotations

import argparse
from typing import Final

from odradek.cli.common.chosen_cluster import BOOTSTRAP_SERVERS
from odradek.cli.context.arguments import permission_notes, saved_contexts
from odradek.cli.output.report import add_output_argument, listing

_COLUMNS: Final = ("context", "current", "bootstrap", "security", "user")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_output_argument(parser)


def run(options: argparse.Namespace) -> int:
    path, contexts = saved_contexts()
    rows: list[dict[str, object]] = []
    names: set[str] = set()
    for context in contexts.body_by_name:
        settings = contexts.settings(context)
        names |= set(settings)
        rows.append(
            {
                "context": context,
                "current": context == contexts.current,
                "bootstrap": settings.get(BOOTSTRAP_SERVERS),
                "security": settings.get("security.protocol", "PLAINTEXT").upper(),
                "user": settings.get("sasl.username"),
            }
        )
    report = listing(options.output, _COLUMNS, rows, none="`odradek context add NAME -b HOST:PORT` saves one")
    report.notes += permission_notes(path, names)
    return report.show()
