"""`odradek worker run`: runs a worker until SIGINT or SIGTERM."""

from __future__ import annotations

import argparse

from odradek.cli.common.program import add_run_arguments, load_program, prepare_run
from odradek.cli.problems import ExitCode


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_run_arguments(parser, served="probes and metrics", metavar="PROGRAM")
    parser.add_argument("--until-caught-up", action="store_true", help="stop when the records that exist now have finished")


def run(options: argparse.Namespace) -> int:
    if options.reload:
        from odradek.cli.common.reloading import run_reloading

        return run_reloading(options, "worker")
    from odradek.config.client.admin_settings import ADMIN_SETTINGS
    from odradek.config.client.consumer_settings import CONSUMER_SETTINGS
    from odradek.worker.settings import HTTP_LISTENER
    from odradek.worker.worker import Worker

    # A context's group.id or auto.offset.reset is meant for `odradek consume`.
    worker = load_program(options, Worker, ADMIN_SETTINGS.keys() & CONSUMER_SETTINGS.keys())
    prepare_run(options, worker, listener_setting=HTTP_LISTENER.name, logger_name="odradek.worker")
    try:
        worker.run(until_caught_up=options.until_caught_up)
    except SystemExit as stop:
        # A handler may have called `sys.exit` with a message.
        if not isinstance(stop.code, int):
            raise
        return stop.code
    return ExitCode.DONE
