"""`kafka-producer-perf-test`: measures producer throughput and latency (`ProducerPerformance`)."""

from __future__ import annotations

import asyncio
import random
import re
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext
from functools import partial
from itertools import count, repeat
from pathlib import Path
from typing import TYPE_CHECKING, Final, final

from odradek.base.utf8 import NotUtf8, read_utf8
from odradek.cli.bench.latencies import Latencies
from odradek.cli.kafka_scripts.common.client_counters import print_counters
from odradek.cli.kafka_scripts.common.client_properties import pairs, renamed
from odradek.cli.kafka_scripts.common.cluster_access import BOOTSTRAP, known_settings, properties_in
from odradek.cli.kafka_scripts.common.script_options import OptionMistake, Options, OptionTable
from odradek.cli.kafka_scripts.script import FAILED, Script

if TYPE_CHECKING:
    from odradek.client.producer.delivery import Delivery
    from odradek.client.producer.producer import Producer

OPTIONS: Final = OptionTable("""
--bootstrap-server HOST:PORT,...  the brokers to connect to
--topic TOPIC  the topic
--num-records N  the number of records
--throughput N  maximum records per second; -1 for no limit
--record-size N  record size in bytes, with random content
--payload-file FILE  or pick payloads from this file at random
--payload-delimiter PATTERN  the payload delimiter; a newline by default
--payload-monotonic  or 0, 1, 2, ...
--key-distribution KIND  none, or integer keys in turn (range) or at random (random)
--record-key-range N  the number of distinct keys
--random-seed N  the seed of random keys and payloads; 0 by default
--warmup-records N  exclude N records from a second summary
--reporting-interval N  milliseconds between two lines; 5000 by default

--command-config FILE  producer settings
--command-property NAME=VALUE ...  individual producer settings
--transactional-id ID  write in transactions
--transaction-duration-ms N  transaction length in milliseconds; 3000 by default
--print-metrics  print the producer's metrics at the end

Deprecated, but supported:
--producer-props NAME=VALUE ...  --command-property
--producer.config FILE  --command-config
""")
_PAYLOADS: Final = ("record-size", "payload-file", "payload-monotonic")
_FILES: Final = ("command-config", "producer.config")
_PROPERTIES: Final = ("command-property", "producer-props")
TRANSACTIONAL_ID: Final = "transactional.id"
MEBIBYTE: Final = 1 << 20
# Records sent between yields to the event loop.
STRIDE: Final = 64


def run(options: Options) -> int:
    count_wanted = _checked_count(options)
    rate = _rate(options.value("throughput") or "")
    settings = _settings(options)
    rng = random.Random(options.number("random-seed") or 0)
    keys = _keys(options, rng)
    return asyncio.run(_Test(options, count_wanted, rate, zip(keys, _payloads(options, rng), strict=True), settings).run())


def _checked_count(options: Options) -> int:
    """Validate the options and return the number of records. Raises OptionMistake if an option is missing or invalid."""
    for name in ("topic", "num-records", "throughput"):
        if not options.has(name):
            raise OptionMistake(f"argument --{name} is required")
    given = options.given(_PAYLOADS)
    if not given:
        raise OptionMistake(f"one of the arguments {' '.join(f'--{name}' for name in _PAYLOADS)} is required")
    if len(given) > 1:
        raise OptionMistake(f"argument --{given[1]}: not allowed with argument --{given[0]}")
    for name in ("num-records", "record-size", "transaction-duration-ms", "reporting-interval"):
        if (options.number(name) or 0) <= 0 and options.has(name):
            raise OptionMistake(f"--{name} should be greater than zero.")
    count_wanted = options.number("num-records") or 0
    if (options.number("warmup-records") or 0) >= count_wanted:
        raise OptionMistake("The value for --warmup-records must be strictly fewer than the number of records in the test, --num-records.")
    return count_wanted


def _settings(options: Options) -> dict[str, str]:
    """Return the producer settings. Raises OptionMistake."""
    if not options.given((BOOTSTRAP, *_FILES, *_PROPERTIES)):
        raise OptionMistake(
            "At least one of --bootstrap-server, --command-property, --producer-props, --producer.config or --command-config "
            "must be specified."
        )
    # One option can take several values: `--command-property acks=all linger.ms=10`.
    singles = [*options.values(renamed(options, _PROPERTIES)), *options.others]
    for single in singles:
        if single.count("=") != 1:
            raise OptionMistake(f"Invalid property: {single}")
    file = properties_in(options.value(renamed(options, _FILES)))
    settings = {"client.id": "perf-producer-client", **file, **pairs(singles)}
    if options.has(BOOTSTRAP):
        settings["bootstrap.servers"] = options.value(BOOTSTRAP) or ""
    if options.has("transactional-id"):
        settings[TRANSACTIONAL_ID] = options.value("transactional-id") or ""
    elif options.has("transaction-duration-ms"):
        settings.setdefault(TRANSACTIONAL_ID, f"performance-producer-{random.getrandbits(64):x}")
    return settings


def _keys(options: Options, rng: random.Random) -> Iterator[bytes | None]:
    """Return an endless iterator of keys. Raises OptionMistake."""
    distribution = options.value("key-distribution") or "none"
    keys_count = options.number("record-key-range")
    if distribution not in ("none", "range", "random"):
        raise OptionMistake(f"argument --key-distribution: invalid choice: '{distribution}' (choose from {{none,range,random}})")
    if keys_count is None:
        if distribution != "none":
            raise OptionMistake("--record-key-range is required when --key-distribution is 'range' or 'random'.")
        return repeat(None)
    if keys_count <= 0:
        raise OptionMistake("--record-key-range should be greater than zero.")
    if distribution == "none":
        raise OptionMistake("--key-distribution must be 'range' or 'random' when --record-key-range is specified.")
    if distribution == "range":
        return (b"%d" % (number % keys_count) for number in count())
    return (b"%d" % rng.randrange(keys_count) for _ in count())


def _payloads(options: Options, rng: random.Random) -> Iterator[bytes]:
    """Return an endless iterator of payloads. Raises OptionMistake if the payload file is missing or empty."""
    if options.has("payload-monotonic"):
        return (b"%d" % number for number in count())
    name = options.value("payload-file")
    if name is None:
        from odradek.cli.bench.work import random_letters

        return random_letters(options.number("record-size") or 0, rng)
    print(f"Reading payloads from: {Path(name).absolute()}")
    try:
        text = read_utf8(Path(name))
    except NotUtf8 as error:
        raise OptionMistake(f"Unable to read file {name}", str(error)) from error
    except OSError as error:
        raise OptionMistake("File does not exist or empty file provided.", str(error)) from error
    texts = re.split(options.value("payload-delimiter") or "\n", text)
    # A trailing delimiter does not add an empty payload.
    found = [one.encode() for one in (texts if texts[-1] else texts[:-1])]
    if not found:
        raise OptionMistake("File does not exist or empty file provided.")
    print(f"Number of records read: {len(found)}")
    return iter(lambda: rng.choice(found), None)


def _rate(text: str) -> float | None:
    """Parse `--throughput` to records per second, or None for no limit. Raises OptionMistake."""
    try:
        rate = float(text)
    except ValueError as error:
        raise OptionMistake(f"argument --throughput: could not convert '{text}' to Double") from error
    return rate if rate > 0 else None


@final
class _Figures:
    """Prints statistics for each reporting interval, and a final summary."""

    def __init__(self, interval_s: float, name: str = "") -> None:
        self._interval_s = interval_s
        self._name = name
        self._latencies = Latencies()
        self._count = self._bytes = 0
        self._began_s = time.perf_counter()
        self.is_silent = False
        self._begin_window(self._began_s)

    def add(self, size: int, sent_s: float, now_s: float) -> None:
        """Count an acknowledged record."""
        latency_s = now_s - sent_s
        self._latencies.add(latency_s)
        self._count += 1
        self._bytes += size
        self._window_bytes += size
        self._window_latencies.append(latency_s)
        if now_s - self._window_began_s >= self._interval_s:
            if not self.is_silent:
                self._print_window(now_s)
            self._begin_window(now_s)

    def _begin_window(self, now_s: float) -> None:
        self._window_began_s = now_s
        self._window_bytes = 0
        self._window_latencies: list[float] = []

    def _print_window(self, now_s: float) -> None:
        number, seconds = len(self._window_latencies), now_s - self._window_began_s
        print(
            f"{number} records sent, {number / seconds:.1f} records/sec ({self._window_bytes / MEBIBYTE / seconds:.2f} MB/sec), "
            f"{sum(self._window_latencies) / number * 1e3:.1f} ms avg latency, {max(self._window_latencies) * 1e3:.1f} ms max latency.",
            flush=True,
        )

    def print_total(self) -> None:
        seconds = time.perf_counter() - self._began_s
        summary = self._latencies.summary() or dict.fromkeys(("average_ms", "max_ms", "p50_ms", "p95_ms", "p99_ms", "p99_9_ms"), 0.0)
        print(
            f"{self._count}{self._name} records sent, {self._count / seconds:f} records/sec "
            f"({self._bytes / MEBIBYTE / seconds:.2f} MB/sec), "
            f"{summary['average_ms']:.2f} ms avg latency, {summary['max_ms']:.2f} ms max latency, "
            f"{summary['p50_ms']:.0f} ms 50th, {summary['p95_ms']:.0f} ms 95th, {summary['p99_ms']:.0f} ms 99th, "
            f"{summary['p99_9_ms']:.0f} ms 99.9th."
        )


@final
class _Test:
    """One test run."""

    def __init__(
        self,
        options: Options,
        count_wanted: int,
        rate: float | None,
        records: Iterator[tuple[bytes | None, bytes]],
        settings: dict[str, str],
    ) -> None:
        self._topic = options.value("topic") or ""
        self._count = count_wanted
        self._records = records
        self._settings = settings
        self._rate = rate
        self._warmup_count = options.number("warmup-records") or 0
        self._interval_s = (options.number("reporting-interval") or 5_000) / 1_000
        self._transaction_s = (options.number("transaction-duration-ms") or 3_000) / 1_000
        self._has_metrics = options.has("print-metrics")
        self._errors: list[Exception] = []

    async def run(self) -> int:
        from odradek.client.producer.failures import log_failure
        from odradek.client.producer.producer import Producer
        from odradek.config.client.producer_settings import PRODUCER_SETTINGS

        if self._warmup_count:
            print(
                f"Warmup first {self._warmup_count} records. Steady state results will print after the complete test summary.", flush=True
            )
        async with Producer(None, known_settings(self._settings, PRODUCER_SETTINGS), on_failure=log_failure) as producer:
            figures = await self._send_all(producer)
            statistics = producer.statistics()
        for one in figures:
            one.print_total()
        if self._has_metrics:
            print_counters(statistics)
        for error in self._errors[:1]:
            print(f"error: {error}", file=sys.stderr)
        return FAILED if self._errors else 0

    async def _send_all(self, producer: Producer) -> Sequence[_Figures]:
        from odradek.cli.common.rate_limiter import Pace

        figures: tuple[_Figures, ...] = (_Figures(self._interval_s),)
        is_transactional = TRANSACTIONAL_ID in self._settings
        pace = Pace(self._rate, time.perf_counter())
        left = self._count
        while left and not self._errors:
            transaction: AbstractAsyncContextManager[None] = producer.transaction() if is_transactional else nullcontext()
            async with transaction:
                ends_s = time.perf_counter() + self._transaction_s
                while left and not self._errors and not (is_transactional and time.perf_counter() >= ends_s):
                    if self._warmup_count and left == self._count - self._warmup_count:
                        figures[0].is_silent = True
                        figures = (*figures, _Figures(self._interval_s, " steady state"))
                    while pause_s := pace.pause_s(time.perf_counter()):
                        await asyncio.sleep(pause_s)
                    await self._send(producer, figures)
                    pace.count()
                    left -= 1
                    if left % STRIDE == 0:
                        await asyncio.sleep(0)
                await producer.flush()
        return figures

    async def _send(self, producer: Producer, figures: Sequence[_Figures]) -> None:
        from odradek.client.producer.producer import BufferFull

        key, value = next(self._records)
        sent_s = time.perf_counter()
        while True:
            try:
                delivery = producer.send(self._topic, value, key=key)
                break
            except BufferFull:
                await producer.wait_for_buffer_space()
        delivery.tell_when_done(partial(self._done, delivery, len(value), sent_s, figures))

    def _done(self, delivery: Delivery, size: int, sent_s: float, figures: Sequence[_Figures]) -> None:
        if delivery.error is not None:
            self._errors.append(delivery.error)
            return
        now_s = time.perf_counter()
        for one in figures:
            one.add(size, sent_s, now_s)


SCRIPT: Final = Script(
    name="kafka-producer-perf-test",
    summary="Measures producer throughput and latency.",
    options=OPTIONS,
    examples=(
        "kafka-producer-perf-test --bootstrap-server 127.0.0.1:9092 --topic orders --num-records 100000 --record-size 100 --throughput -1",
        "kafka-producer-perf-test --topic orders --num-records 5000 --payload-monotonic --throughput 1000 "
        "--command-property bootstrap.servers=127.0.0.1:9092 acks=all",
    ),
    run=run,
)
