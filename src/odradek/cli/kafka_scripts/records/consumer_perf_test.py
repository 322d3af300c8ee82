"""`kafka-consumer-perf-test`: measures the throughput of a consumer in a group (`ConsumerPerformance`)."""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Collection
from dataclasses import dataclass
from datetime import datetime
from typing import TYPE_CHECKING, Final, final

from odradek.base.errors import SettingError
from odradek.base.java.simple_date_format import SimpleDateFormat
from odradek.cli.kafka_scripts.common.client_counters import print_counters
from odradek.cli.kafka_scripts.common.client_properties import pairs, renamed
from odradek.cli.kafka_scripts.common.cluster_access import BOOTSTRAP, known_settings, properties_in
from odradek.cli.kafka_scripts.common.script_options import OptionMistake, Options, OptionTable
from odradek.cli.kafka_scripts.script import Script

if TYPE_CHECKING:
    from odradek.base.identifiers import TopicPartition
    from odradek.client.consumer.consumer import Consumer

OPTIONS: Final = OptionTable("""
--bootstrap-server HOST:PORT,...  the brokers to connect to
--topic TOPIC  the topic
--include PATTERN  or every topic that this regular expression matches
--num-records N  how many records to read
--group ID  the consumer group; a generated one by default
--from-latest  start at the end if the group has no committed offset
--timeout N  exit after N ms without a record; 10000 by default
--fetch-size N  bytes per partition per fetch; 1048576 by default
--socket-buffer-size N  receive.buffer.bytes
--command-config FILE  consumer settings
--command-property NAME=VALUE  a consumer setting; can be repeated

--show-detailed-stats  print a line per interval instead of a summary
--reporting-interval N  milliseconds between two lines; 5000 by default
--date-format PATTERN  the date format; "yyyy-MM-dd HH:mm:ss:SSS" by default
--hide-header  omit the header line
--print-metrics  print the consumer's metrics at the end

Deprecated, but supported:
--messages N  --num-records
--consumer.config FILE  --command-config
""")
DATE_FORMAT: Final = "yyyy-MM-dd HH:mm:ss:SSS"
_RATES: Final = "data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec"
_MORE: Final = "rebalance.time.ms, fetch.time.ms, fetch.MB.sec, fetch.nMsg.sec"
GROUPS_MAX: Final = 100_000
TAKEN_MAX: Final = 10_000
POLL_S: Final = 0.1
MEBIBYTE: Final = 1 << 20


def run(options: Options) -> int:
    options.require(BOOTSTRAP)
    if len(options.given(("topic", "include"))) != 1:
        raise OptionMistake("Exactly one of the following arguments is required: [topic], [include]")
    count = options.number(renamed(options, ("num-records", "messages")))
    if count is None:
        raise OptionMistake("Exactly one of the following arguments is required: [num-records], [messages]")
    return asyncio.run(_Test(options, count).run())


def _settings(options: Options) -> dict[str, str]:
    """Return the consumer settings. Raises OptionMistake."""
    given = {
        "client.id": "perf-consumer-client",
        **properties_in(options.value(renamed(options, ("command-config", "consumer.config")))),
        **pairs(options.values("command-property")),
    }
    return {
        **given,
        "group.id": options.value("group") or f"perf-consumer-{random.randrange(GROUPS_MAX)}",
        "auto.offset.reset": "latest" if options.has("from-latest") else "earliest",
        "max.partition.fetch.bytes": str(options.number("fetch-size") or MEBIBYTE),
        "receive.buffer.bytes": str(options.number("socket-buffer-size") or 2 * MEBIBYTE),
        "check.crcs": "false",
    }


@dataclass(slots=True)
class _Span:
    """The records and bytes consumed since `began_s`, and the time spent rebalancing."""

    began_s: float
    records: int = 0
    bytes: int = 0
    rebalance_s: float = 0.0

    def figures(self, now_s: float, whole: _Span) -> str:
        """Format the columns after the timestamps. Totals come from `whole`, and rates from this interval."""
        seconds, fetch_s = now_s - self.began_s, now_s - self.began_s - self.rebalance_s
        mebibytes = self.bytes / MEBIBYTE
        return (
            f"{whole.bytes / MEBIBYTE:.4f}, {_rate(mebibytes, seconds)}, {whole.records}, {_rate(self.records, seconds)}, "
            f"{self.rebalance_s * 1e3:.0f}, {fetch_s * 1e3:.0f}, {_rate(mebibytes, fetch_s)}, {_rate(self.records, fetch_s)}"
        )


def _rate(amount: float, seconds: float) -> str:
    return f"{amount / seconds if seconds > 0 else 0.0:.4f}"


@final
class _Test:
    """One test run."""

    def __init__(self, options: Options, count: int) -> None:
        """Raises OptionMistake."""
        self._options = options
        self._count = count
        self._settings = _settings(options)
        self._timeout_ms = options.number("timeout") or 10_000
        self._interval_s = (options.number("reporting-interval") or 5_000) / 1_000
        self._is_detailed = options.has("show-detailed-stats")
        try:
            self._date_format = SimpleDateFormat(options.value("date-format") or DATE_FORMAT)
        except SettingError as error:
            raise OptionMistake(str(error)) from None
        now_s = time.time()
        self._whole, self._span = _Span(now_s), _Span(now_s)
        # The start of the current rebalance, or None while the member has an assignment.
        self._waiting_since_s: float | None = now_s

    async def run(self) -> int:
        from odradek.client.consumer.consumer import Consumer
        from odradek.config.client.consumer_settings import CONSUMER_SETTINGS

        if not self._options.has("hide-header"):
            print(f"{'time, threadId' if self._is_detailed else 'start.time, end.time'}, {_RATES}, {_MORE}", flush=True)
        async with Consumer(self._options.value(BOOTSTRAP), known_settings(self._settings, CONSUMER_SETTINGS)) as consumer:
            await self._read(consumer)
            now_s = time.time()
            statistics = consumer.statistics()
        if not self._is_detailed:
            print(f"{self._date(self._whole.began_s)}, {self._date(now_s)}, {self._whole.figures(now_s, self._whole)}")
        if self._options.has("print-metrics"):
            print_counters(statistics)
        return 0

    async def _read(self, consumer: Consumer) -> None:
        from odradek.cli.kafka_scripts.common.topic_filter import topic_expression

        topics = self._options.value("topic") or topic_expression(self._options.value("include") or "")
        await consumer.subscribe(topics, on_assigned=self._on_assigned, on_revoked=self._on_revoked, on_lost=self._on_revoked)
        heard_s = time.time()
        while self._whole.records < self._count:
            records = await consumer.get_many(min(TAKEN_MAX, self._count - self._whole.records), timeout_s=POLL_S)
            now_s = time.time()
            if records:
                heard_s = now_s
            elif now_s - heard_s > self._timeout_ms / 1_000:
                print(
                    "WARNING: Exiting before consuming the expected number of records: "
                    f"timeout ({self._timeout_ms} ms) exceeded. You can use the --timeout option to increase the timeout."
                )
                return
            size = sum(len(record.key or b"") + len(record.value or b"") for record in records)
            for span in (self._whole, self._span):
                span.records += len(records)
                span.bytes += size
            if records and now_s - self._span.began_s >= self._interval_s:
                if self._is_detailed:
                    print(f"{self._date(now_s)}, 0, {self._span.figures(now_s, self._whole)}", flush=True)
                self._span = _Span(now_s)

    def _on_assigned(self, partitions: Collection[TopicPartition]) -> None:
        if self._waiting_since_s is not None:
            waited_s, self._waiting_since_s = time.time() - self._waiting_since_s, None
            self._whole.rebalance_s += waited_s
            self._span.rebalance_s += waited_s

    def _on_revoked(self, partitions: Collection[TopicPartition]) -> None:
        self._waiting_since_s = time.time()

    def _date(self, moment_s: float) -> str:
        return self._date_format.format(datetime.fromtimestamp(moment_s).astimezone(), in_own_zone=True)


SCRIPT: Final = Script(
    name="kafka-consumer-perf-test",
    summary="Measures consumer throughput.",
    options=OPTIONS,
    examples=(
        "kafka-consumer-perf-test --bootstrap-server 127.0.0.1:9092 --topic orders --num-records 100000",
        "kafka-consumer-perf-test --bootstrap-server 127.0.0.1:9092 --topic orders --num-records 100000 --show-detailed-stats",
    ),
    run=run,
)
