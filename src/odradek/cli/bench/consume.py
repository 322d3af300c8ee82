"""`odradek bench consume`: measures consumer throughput from the start of a topic (`kafka-consumer-perf-test`)."""

from __future__ import annotations

import argparse

from odradek.cli.bench.arguments import add_bench_arguments, add_clients_argument, client_settings
from odradek.config.client.consumer_settings import CONSUMER_SETTINGS


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_clients_argument(parser)
    add_bench_arguments(parser, count_default=None, counted="number of records; default: all")


def run(options: argparse.Namespace) -> int:
    from odradek.cli.bench.run import run_bench
    from odradek.cli.bench.work import Plan

    plan = Plan(
        work="consume",
        bootstrap=options.bootstrap,
        topic=options.topic,
        settings=client_settings(options, CONSUMER_SETTINGS),
        count=options.count,
    )
    return run_bench(options, plan)
