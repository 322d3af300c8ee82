"""`odradek start FILE`: runs the node that a server.properties describes.

Like Kafka, it rejects unformatted directories. Formatting decides which cluster a node belongs to, and a node that formatted automatically
would start empty after a typo in `log.dirs`. The exception is `--from-env`, which follows the Kafka container images.
"""

from __future__ import annotations

import argparse
from pathlib import Path

from odradek.cli.common.assignments import parse_assignments
from odradek.cli.node.example_properties import PrintExample
from odradek.cli.node.exposure import make_new_files_private
from odradek.cli.node.location import add_moved_argument, check_location
from odradek.cli.node.properties import read_properties_file
from odradek.cli.node.run import (
    METRICS_HOST_DEFAULT,
    add_log_arguments,
    add_metrics_argument,
    check_start,
    metrics_address,
    run_node,
    start_logging,
    take_metrics_setting,
)
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.config.broker.settings_file import load_broker_settings


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--example", action=PrintExample, nargs=0, help="print a working server.properties and exit")
    parser.add_argument("file", type=Path, nargs="?", metavar="FILE", help="a Kafka server.properties")
    parser.add_argument(
        "--from-env",
        action="store_true",
        help="read KAFKA_* variables as Kafka's container images do, and format storage on the first start",
    )
    parser.add_argument(
        "--set", "--override", action="append", default=[], metavar="NAME=VALUE", help="override a setting of the file; can be repeated"
    )
    parser.add_argument(
        "--check",
        action="store_true",
        help="check the file, ports, credentials and stored data; exit code 1 if the node could not start or serve",
    )
    parser.add_argument("--check-all-batches", action="store_true", help="like --check, and check the format of every batch (slow)")
    parser.add_argument("-o", "--output", choices=("table", "json"), default="table", help="output of --check")
    add_moved_argument(parser)
    add_metrics_argument(parser)
    parser.add_argument(
        "--health-port",
        type=metrics_address,
        metavar="[HOST:]PORT",
        help=f"serve the probes /livez and /readyz; default: off; default host: {METRICS_HOST_DEFAULT}",
    )
    add_log_arguments(parser, level_default="INFO")


def run(options: argparse.Namespace) -> int:
    if options.from_env:
        from odradek.cli.node.container.start import start_from_environment

        return start_from_environment(options)
    if options.file is None:
        raise CommandFailed(
            "the following arguments are required: FILE (or --from-env)", help_line="odradek start --help", code=ExitCode.WRONG_USAGE
        )
    start_logging(options)
    file = read_properties_file(options.file)
    properties = {**file.properties, **parse_assignments(options.set, option="--set")}
    metrics = take_metrics_setting(properties)
    if options.check or options.check_all_batches:
        from odradek.cli.node.start_check import check, print_report

        report = check(properties, file, reads_all_batches=options.check_all_batches)
        return print_report(report, as_json=options.output == "json")
    settings = load_broker_settings(properties, file)
    check_start(settings)
    make_new_files_private(settings)
    check_location([settings], is_moved=options.moved)
    return run_node(settings, options.metrics_port or metrics, health=options.health_port)
