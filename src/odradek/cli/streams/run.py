"""`odradek streams run`: runs an application until SIGINT or SIGTERM."""

from __future__ import annotations

import argparse

from odradek.cli.common.chosen_cluster import add_bootstrap_arguments
from odradek.cli.problems import ExitCode
from odradek.cli.streams.program import add_program_arguments, load_application


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_program_arguments(parser)
    parser.add_argument("--listen", metavar="[HOST:]PORT", help="serve queries and metrics; the default host is 127.0.0.1")
    add_bootstrap_arguments(parser)


def run(options: argparse.Namespace) -> int:
    app = load_application(options)
    if options.listen is not None:
        app.settings["query.listener"] = options.listen
    app.run()
    return ExitCode.DONE
