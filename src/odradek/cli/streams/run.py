"""`odradek streams run`: runs an application until SIGINT or SIGTERM."""

from __future__ import annotations

import argparse

from odradek.cli.common.program import add_run_arguments, prepare_run
from odradek.cli.problems import ExitCode
from odradek.cli.streams.program import load_application


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_run_arguments(parser, served="queries and metrics", metavar="APPLICATION")


def run(options: argparse.Namespace) -> int:
    if options.reload:
        from odradek.cli.common.reloading import run_reloading

        return run_reloading(options, "streams")
    app = load_application(options)
    prepare_run(options, app, listener_setting="query.listener", logger_name="odradek.streams")
    app.run()
    return ExitCode.DONE
