"""`odradek start FILE`: runs the node that a server.properties describes.

Like Kafka, it rejects unformatted directories. Formatting decides which cluster a node belongs to, and a node that formatted automatically
would start empty after a typo in `log.dirs`.
"""

from __future__ import annotations

import argparse
from pathlib import Path

from odradek.cli.common.assignments import parse_assignments
from odradek.cli.node.example_properties import PrintExample
from odradek.cli.node.properties import read_properties_file
from odradek.cli.node.run import add_log_arguments, add_metrics_argument, check_start, run_node, start_logging, take_metrics_setting
from odradek.config.broker.settings_file import load_broker_settings


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--example", action=PrintExample, nargs=0, help="print a working server.properties and exit")
    parser.add_argument("file", type=Path, metavar="FILE", help="a Kafka server.properties")
    parser.add_argument(
        "--set", "--override", action="append", default=[], metavar="NAME=VALUE", help="override a setting of the file; can be repeated"
    )
    parser.add_argument(
        "--check",
        action="store_true",
        help="check the file, ports, directories and credentials without starting; exit code 1 if the node would not start",
    )
    parser.add_argument("-o", "--output", choices=("table", "json"), default="table", help="output of --check")
    add_metrics_argument(parser)
    add_log_arguments(parser, level_default="INFO")


def run(options: argparse.Namespace) -> int:
    start_logging(options)
    file = read_properties_file(options.file)
    properties = {**file.properties, **parse_assignments(options.set, option="--set")}
    metrics = take_metrics_setting(properties)
    if options.check:
        from odradek.cli.node.start_check import check, print_report

        return print_report(check(properties, file), as_json=options.output == "json")
    settings = load_broker_settings(properties, file)
    check_start(settings)
    return run_node(settings, options.metrics_port or metrics)
