"""`odradek generate KIND`: prints sample data as JSON lines, or produces it to a topic, keyed by person or sensor."""

from __future__ import annotations

import argparse
import json
import random
import sys
import time
from collections.abc import Iterator
from itertools import islice
from typing import Final

from odradek.cli.common.chosen_cluster import add_bootstrap_arguments
from odradek.cli.common.durations import timestamp_ms
from odradek.cli.common.rate_limiter import Pace
from odradek.cli.output.binary_stdout import write_stdout
from odradek.cli.problems import ExitCode
from odradek.values.sample_data import KINDS, Sample, samples

COUNT_DEFAULT: Final = 100
KEYS_DEFAULT: Final = 100
KEYS_MAX: Final = 10_000_000
# A seeded run also has reproducible timestamps.
SEEDED_START: Final = "2026-01-01T00:00:00Z"
STEP_MS_DEFAULT: Final = 1_000.0


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.usage = "%(prog)s people|orders|clicks|sensors [options]"
    parser.add_argument("kind", choices=KINDS, metavar="KIND", help="people, their orders and clicks, or sensors")
    parser.add_argument("--to", metavar="TOPIC", help="produce to this topic; default: print JSON lines")
    parser.add_argument("-n", "--count", type=_whole, metavar="N", help=f"default: {COUNT_DEFAULT}; with --rate, until Ctrl-C")
    parser.add_argument("--rate", type=_positive, metavar="N", help="records per second; default: no limit")
    parser.add_argument(
        "--keys", type=_whole, default=KEYS_DEFAULT, metavar="N", help=f"how many people or sensors; default: {KEYS_DEFAULT}"
    )
    parser.add_argument("--skew", type=_skew, default=0.0, metavar="S", help="0: uniform keys; 1: a few hot keys")
    parser.add_argument("--seed", metavar="TEXT", help="the same seed generates the same records")
    parser.add_argument(
        "--start", type=timestamp_ms, metavar="TIME", help=f"time of the first event; default: about now, with --seed {SEEDED_START}"
    )
    add_bootstrap_arguments(parser)


def _whole(text: str) -> int:
    if not text.isascii() or not text.isdecimal() or not 1 <= int(text) <= KEYS_MAX:
        raise argparse.ArgumentTypeError(f"{text!r} is not a number from 1 to {KEYS_MAX}")
    return int(text)


def _positive(text: str) -> float:
    try:
        number = float(text)
    except ValueError:
        number = 0.0
    if not 0 < number < float("inf"):
        raise argparse.ArgumentTypeError(f"{text!r} is not a positive number")
    return number


def _skew(text: str) -> float:
    return 0.0 if text.strip() in ("0", "0.0") else min(_positive(text), 10.0)


def run(options: argparse.Namespace) -> int:
    count = options.count if options.count is not None or options.rate is not None else COUNT_DEFAULT
    made = islice(_samples(options, count), count)
    if options.to is None:
        return _print(made, options.rate)
    from odradek.cli.records.steady_producer import Message, produce_steadily

    messages = (Message(_line(sample), sample.key.encode()) for sample in made)
    return produce_steadily(options, options.to, messages, rate=options.rate, count=count)


def _samples(options: argparse.Namespace, count: int | None) -> Iterator[Sample]:
    start_ms = options.start
    if start_ms is None and options.seed is not None:
        start_ms = timestamp_ms(SEEDED_START)
    elif start_ms is None:
        # Without a rate, the events end at the current time. With a rate, they happen in real time.
        past_ms = int(count * STEP_MS_DEFAULT) if options.rate is None and count is not None else 0
        start_ms = time.time_ns() // 1_000_000 - past_ms
    return samples(
        options.kind,
        random.Random(options.seed),
        keys=options.keys,
        skew=options.skew,
        start_ms=start_ms,
        step_ms=STEP_MS_DEFAULT if options.rate is None else 1_000 / options.rate,
    )


def _line(sample: Sample) -> bytes:
    return json.dumps(sample.value, ensure_ascii=False, separators=(",", ":")).encode()


def _print(made: Iterator[Sample], rate: float | None) -> int:
    pace = Pace(rate, time.monotonic())
    for sample in made:
        if rate is not None:
            while pause_s := pace.pause_s(time.monotonic()):
                # Flush so that a reader sees each record on time.
                sys.stdout.buffer.flush()
                time.sleep(pause_s)
        write_stdout(_line(sample) + b"\n")
        pace.count()
    sys.stdout.buffer.flush()
    return ExitCode.DONE
