"""`odradek bench latency`: measures the end-to-end latency of single records (`kafka-e2e-latency`)."""

from __future__ import annotations

import argparse

from odradek.cli.bench.arguments import add_bench_arguments, add_writing_arguments, client_settings
from odradek.config.client.producer_settings import PRODUCER_SETTINGS


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.set_defaults(clients=1)
    add_writing_arguments(parser, size_default=100)
    add_bench_arguments(parser, count_default=1_000, counted="number of records, sent one at a time; default: 1000")


def run(options: argparse.Namespace) -> int:
    from odradek.cli.bench.run import run_bench
    from odradek.cli.bench.work import Plan

    plan = Plan(
        work="latency",
        bootstrap=options.bootstrap,
        topic=options.topic,
        settings=client_settings(options, PRODUCER_SETTINGS),
        count=options.count,
        size=options.size,
        rate=options.rate,
    )
    return run_bench(options, plan)
