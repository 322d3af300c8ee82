"""`odradek bench produce`: measures producer throughput and latency (`kafka-producer-perf-test`)."""

from __future__ import annotations

import argparse

from odradek.cli.bench.arguments import add_bench_arguments, add_clients_argument, add_writing_arguments, client_settings
from odradek.config.client.producer_settings import PRODUCER_SETTINGS


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_writing_arguments(parser, size_default=1_000)
    add_clients_argument(parser)
    add_bench_arguments(parser, count_default=100_000, counted="number of records; default: 100000")


def run(options: argparse.Namespace) -> int:
    from odradek.cli.bench.run import run_bench
    from odradek.cli.bench.work import Plan

    plan = Plan(
        work="produce",
        bootstrap=options.bootstrap,
        topic=options.topic,
        settings=client_settings(options, PRODUCER_SETTINGS),
        count=options.count,
        size=options.size,
        rate=options.rate,
    )
    return run_bench(options, plan)
