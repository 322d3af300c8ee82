"""Generates the persons, auctions and bids of Nexmark, and appends them in rounds.

Of 50 events, 1 is a person, 3 are auctions, and 46 are bids.
Half of the bids go to a hot auction, and the others to the last 100 auctions. A hot person makes three quarters of the bids and auctions,
and the last 1,000 persons make the others. The hot auction and the hot person change after every 100 new ones.

A tenth of the records is delayed by up to three seconds, which is within the watermark. A round ends with the same time in all partitions,
just after a whole second. So both engines reach the same watermark, and no other time of the data is close to it.
"""

from __future__ import annotations

import itertools
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from datetime import datetime, timedelta
from typing import Final, NamedTuple

import duckdb
import numpy as np
import pyarrow as pa

from benchmarks.brokers.candidates import Broker
from benchmarks.streams import PARTITION_COUNT
from benchmarks.topics import create_topic
from benchmarks.view_jobs.job import Input, Job
from benchmarks.view_jobs.output import Output, Row, cpu_s, cpu_s_when_idle, output
from benchmarks.view_jobs.workload import input_producer
from odradek.client.blocking import Producer

ROUND_MS: Final = 20_000
LATENESS_MS: Final = 4_000
_START: Final = datetime(2026, 1, 1)
_DELAYED_SHARE: Final = 0.1
_DELAY_MS_MAX: Final = 3_000
# All times are multiples of this, except for the last one of each round.
_TICK_MS: Final = 10
_EVENTS_PER_BLOCK: Final = 50
_OPEN_AUCTIONS: Final = 100
_ACTIVE_PERSONS: Final = 1_000

_TIME: Final = f"ts TIMESTAMP(3), WATERMARK FOR ts AS ts - INTERVAL '{LATENESS_MS // 1_000}' SECOND"
PERSON: Final = Input("person", f"id BIGINT, name STRING, email STRING, city STRING, state STRING, extra STRING, {_TIME}", is_table=False)
AUCTION: Final = Input(
    "auction",
    f"id BIGINT, item STRING, reserve BIGINT, expires TIMESTAMP(3), seller BIGINT, category BIGINT, extra STRING, {_TIME}",
    is_table=False,
)
BID: Final = Input("bid", f"id BIGINT, auction BIGINT, bidder BIGINT, price BIGINT, channel STRING, extra STRING, {_TIME}", is_table=False)


class _Kind(NamedTuple):
    """`first` and `count` are the kind's positions in a block of events. `columns` selects from the drawn numbers."""

    first: int
    count: int
    columns: str


_KINDS: Final = {
    PERSON: _Kind(
        0,
        1,
        """id, 'Person ' || bits % 10000 AS name, 'p' || id || '@example.com' AS email, 'City ' || bits // 10000 % 10 AS city,
        ['AZ', 'CA', 'ID', 'OR', 'WA', 'WY'][1 + bits // 100000 % 6] AS state, repeat(md5(bits::text), 4) AS extra""",
    ),
    AUCTION: _Kind(
        1,
        3,
        """id, 'Item ' || bits % 10000 AS item, price AS reserve, ts + to_milliseconds(length_ms) AS expires, person AS seller,
        10 + bits // 10000 % 5 AS category, repeat(md5(bits::text), 12) AS extra""",
    ),
    BID: _Kind(4, 46, "id, auction, person AS bidder, price, 'channel-' || bits % 100 AS channel, md5(bits::text) AS extra"),
}


class Round(NamedTuple):
    """The JSON values of each stream, and the whole result after them."""

    values: dict[Input, list[bytes]]
    expected: Counter[Row]


def rounds(inputs: Sequence[Input], oracle_query: str, record_count: int) -> Iterator[Round]:
    """Each round has about `record_count` records of the inputs. DuckDB runs the query, in which `watermark()` is the current one."""
    block_count = record_count // sum(_KINDS[stream].count for stream in inputs)
    rng = np.random.default_rng(1)
    with duckdb.connect(config={"threads": 1}) as oracle:
        for number in itertools.count():
            values = {}
            for stream in inputs:
                oracle.register("drawn", _drawn(rng, _KINDS[stream], number, block_count))
                oracle.execute(f"CREATE OR REPLACE TABLE added AS SELECT {_KINDS[stream].columns}, ts FROM drawn")
                oracle.execute(f"INSERT INTO {stream.name} FROM added" if number else f"CREATE TABLE {stream.name} AS FROM added")
                values[stream] = [value for (value,) in oracle.execute("SELECT encode(to_json(added)) FROM added").fetchall()]
            watermark = _START + timedelta(milliseconds=_last_time_ms(number) - LATENESS_MS)
            oracle.execute(f"CREATE OR REPLACE MACRO watermark() AS TIMESTAMP '{watermark}'")
            yield Round(values, Counter(oracle.execute(oracle_query).fetchall()))


def _last_time_ms(round_number: int) -> int:
    return (round_number + 1) * ROUND_MS + _TICK_MS // 2


def _drawn(rng: np.random.Generator, kind: _Kind, round_number: int, block_count: int) -> pa.Table:
    """Return the random numbers of one stream's records, in the order of their arrival."""
    count = block_count * kind.count
    ids = round_number * count + np.arange(count)
    blocks = ids // kind.count
    ms_per_block = ROUND_MS / block_count

    def in_ticks(times_ms: np.ndarray) -> np.ndarray:
        return times_ms.astype(np.int64) // _TICK_MS * _TICK_MS

    def recent(newest: np.ndarray, hot_share: float, active_count: int) -> np.ndarray:
        # A negative id precedes the first round, so that all rounds have the same number of active ids.
        others = newest - rng.integers(active_count, size=count)
        return np.where(rng.random(count) < hot_share, newest // 100 * 100, others)

    times_ms = in_ticks((blocks + (kind.first + ids % kind.count) / _EVENTS_PER_BLOCK) * ms_per_block)
    delays_ms = np.where(rng.random(count) < _DELAYED_SHARE, rng.integers(_DELAY_MS_MAX, size=count), 0)
    arrivals_ms = times_ms + delays_ms
    times_ms[-PARTITION_COUNT:], arrivals_ms[-PARTITION_COUNT:] = _last_time_ms(round_number), arrivals_ms.max() + 1
    auctions_per_block = _KINDS[AUCTION].count
    columns = {
        "id": ids,
        "ts": np.datetime64(_START, "ms") + times_ms.astype("timedelta64[ms]"),
        "auction": recent((blocks + 1) * auctions_per_block - 1, 0.5, _OPEN_AUCTIONS),
        "person": recent(blocks, 0.75, _ACTIVE_PERSONS),
        "price": (100 * 10 ** (6 * rng.random(count))).astype(np.int64),
        "length_ms": _TICK_MS + in_ticks(rng.random(count) * 2 * _OPEN_AUCTIONS / auctions_per_block * ms_per_block),
        "bits": rng.integers(1 << 62, size=count),
    }
    return pa.table(columns).take(np.argsort(arrivals_ms, kind="stable"))


class Auctions:
    def __init__(self, prefix: str, producer: Producer, result: Output) -> None:
        self._prefix, self._producer, self._result = prefix, producer, result

    def append(self, added: Round, process_ids: Sequence[int]) -> float:
        """Commit a round in one transaction, and wait for its result. Returns the CPU seconds per record."""
        self._producer.begin_transaction()
        for stream, values in added.values.items():
            partitions = itertools.islice(itertools.cycle(range(PARTITION_COUNT)), len(values))
            self._producer.send_many(self._prefix + stream.name, values, partitions=partitions)
        start_s = cpu_s(process_ids)
        self._producer.commit_transaction()
        self._result.await_rows(added.expected)
        return (cpu_s_when_idle(process_ids) - start_s) / sum(map(len, added.values.values()))


@contextmanager
def auctions(broker: Broker, job: Job, prefix: str) -> Iterator[Auctions]:
    """Create the input topics. The engine creates the topic `result`. All their names start with `prefix`."""
    for stream in job.inputs:
        create_topic(broker, prefix + stream.name, PARTITION_COUNT)
    time_columns = [index for index, column in enumerate(job.result_columns.split(",")) if "TIMESTAMP" in column]
    with input_producer(broker, prefix) as producer, output(broker, f"{prefix}result", job.result_partition_count, time_columns) as result:
        yield Auctions(prefix, producer, result)
