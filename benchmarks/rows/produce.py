"""Produce: throughput of batches, single records, latency at a pace, and topics whose records are compressed anew.

Every row counts afterwards: the ends of the partitions must have grown by exactly what was acknowledged. All requests ask for acks=all.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import Final

from benchmarks import topics
from benchmarks.brokers.candidates import Broker
from benchmarks.brokers.memory import memory_at_hand
from benchmarks.brokers.session import Session
from benchmarks.load.generator import LoadOutcome, LoadPlan
from benchmarks.load.request_frames import batch_of_size, compressed_batch, produce_error_positions, produce_frames, single_record_batch
from benchmarks.report.comparison import less, more
from benchmarks.rows.paced import PACED_CONNECTIONS, PACED_IN_FLIGHT, PART_S, PART_WARM_S, paced_figures, paced_parts
from benchmarks.rows.row import GIGABYTE, MEGABYTE, OWN_LOAD, Row
from odradek.records.compression import Codec

PARTITIONS: Final = 4
MEASURED_S: Final = 5.0
# What one measurement may write, beside its warming: more would be decided by the disk, because the kernel begins to write behind when a
# tenth of the free memory is dirty. The faster broker would be there first.
WRITTEN_BYTES_MAX: Final = GIGABYTE
# The broker is warm; its connections are new.
WARM_S: Final = 0.25
# For each replica. The same bytes pass through buffers, and the warming writes too.
MEMORY_BYTES: Final = 2 * WRITTEN_BYTES_MAX
SMALL_VALUE_BYTES: Final = 100
BATCH_BYTES: Final = 16 * 1024
LARGE_BATCH_BYTES: Final = 1_000_000
PACED_VALUE_BYTES: Final = 1024
PACED_RATE: Final = 1000.0
COMPRESSED_RECORDS: Final = 150


def produced(
    session: Session,
    broker: Broker,
    batch: bytes,
    record_count: int,
    *,
    connections: int,
    in_flight: int,
    configs: Mapping[str, str] | None = None,
    partitions: int = PARTITIONS,
) -> LoadOutcome:
    """Produce one batch over and over, as fast as it goes, to a topic made for it.

    Raises:
        NotMeasurable: a request was refused, or the log does not hold what was acknowledged.
    """
    with counted_topic(session, broker, record_count, configs, partitions) as (topic, run):
        plan = LoadPlan(
            frames=produce_frames(topic, partitions, batch),
            connections=connections,
            in_flight=in_flight,
            measured_s=session.effort.seconds(MEASURED_S),
            warm_s=WARM_S,
            requests_max=max(1, WRITTEN_BYTES_MAX // len(batch)),
            checked_positions=produce_error_positions(topic),
        )
        with memory_at_hand(MEMORY_BYTES * max(1, len(broker.replicas))):
            return run(plan)


@contextmanager
def counted_topic(
    session: Session, broker: Broker, record_count: int, configs: Mapping[str, str] | None = None, partitions: int = PARTITIONS
) -> Iterator[tuple[str, Callable[[LoadPlan], LoadOutcome]]]:
    """Make a topic, give its name and what runs loads of `record_count` records a request on it, count what arrived, and remove it.

    Raises:
        NotMeasurable: a request was refused, or the log does not hold what was acknowledged.
    """
    outcomes: list[LoadOutcome] = []

    def run(plan: LoadPlan) -> LoadOutcome:
        outcomes.append(session.run_load(broker, plan))
        return outcomes[-1]

    topic = session.fresh_name("produce")
    with topics.temporary_topic(broker, topic, partitions, configs):
        yield topic, run
        topics.check_record_count(broker, topic, partitions, sum(outcome.responses_total for outcome in outcomes) * record_count)


def paced_plan(topic: str, rate: float = PACED_RATE) -> LoadPlan:
    """One part of a measurement of latency."""
    return LoadPlan(
        frames=produce_frames(topic, PARTITIONS, single_record_batch(PACED_VALUE_BYTES)),
        connections=PACED_CONNECTIONS,
        in_flight=PACED_IN_FLIGHT,
        measured_s=PART_S,
        warm_s=PART_WARM_S,
        rate=rate,
        checked_positions=produce_error_positions(topic),
    )


def latencies(session: Session, rate: float = PACED_RATE) -> Mapping[str, float]:
    """Of single records at `rate` requests a second."""
    with counted_topic(session, session.broker(), 1) as (topic, run):
        return paced_figures(paced_parts(session.effort, lambda _: run(paced_plan(topic, rate))))


def throughput_figures(outcome: LoadOutcome, batch_bytes: int) -> dict[str, float]:
    """Megabytes per second, and processor seconds of the broker for each gigabyte."""
    written = outcome.responses * batch_bytes
    figures = {"throughput": written / outcome.measured_s / MEGABYTE, "load CPU": outcome.own_cpu_s / outcome.measured_s}
    if outcome.broker_cpu_s is not None:
        figures["CPU per GB"] = outcome.broker_cpu_s / (written / GIGABYTE)
    return figures


def request_figures(outcome: LoadOutcome) -> dict[str, float]:
    """Requests per second, microseconds of the broker for each, and the time within which 99 % had their response."""
    figures = {
        "requests": outcome.requests_per_s / 1000,
        "p99": outcome.latencies.percentile_ns(99) / 1e6,
        "load CPU": outcome.own_cpu_s / outcome.measured_s,
    }
    if outcome.broker_cpu_s is not None:
        figures["CPU per request"] = outcome.broker_cpu_s / outcome.responses * 1e6
    return figures


def _batches(session: Session) -> Mapping[str, float]:
    batch, count = batch_of_size(BATCH_BYTES, SMALL_VALUE_BYTES)
    return throughput_figures(produced(session, session.broker(), batch, count, connections=2, in_flight=5), len(batch))


def _large_batches(session: Session) -> Mapping[str, float]:
    batch, count = batch_of_size(LARGE_BATCH_BYTES, SMALL_VALUE_BYTES)
    return throughput_figures(produced(session, session.broker(), batch, count, connections=2, in_flight=2), len(batch))


def _single(session: Session, connections: int, in_flight: int) -> Mapping[str, float]:
    batch = single_record_batch(SMALL_VALUE_BYTES)
    return request_figures(produced(session, session.broker(), batch, 1, connections=connections, in_flight=in_flight))


def _single_interpreted(session: Session) -> Mapping[str, float]:
    batch = single_record_batch(SMALL_VALUE_BYTES)
    return request_figures(produced(session, session.variant_broker("pure"), batch, 1, connections=10, in_flight=5))


def _recompressed(session: Session) -> Mapping[str, float]:
    batch = compressed_batch(COMPRESSED_RECORDS, SMALL_VALUE_BYTES, Codec.LZ4)
    configs = {"compression.type": "zstd"}
    outcome = produced(session, session.broker(), batch, COMPRESSED_RECORDS, connections=2, in_flight=5, configs=configs)
    figures = request_figures(outcome)
    return {"records": outcome.requests_per_s * COMPRESSED_RECORDS / 1000, "CPU per request": figures["CPU per request"]}


ROWS: Final = (
    Row(
        name="produce-16k",
        title="Produce, 16 KiB batches of 100 B records",
        load=f"{OWN_LOAD}: 2 connections × 5 in flight, 4 partitions",
        metrics=(more("throughput", "MB/s"), less("CPU per GB", "s")),
        measure=_batches,
        warms_up=True,
    ),
    Row(
        name="produce-1m",
        title="Produce, 1 MB batches of 100 B records",
        load=f"{OWN_LOAD}: 2 connections × 2 in flight, 4 partitions",
        metrics=(more("throughput", "MB/s"), less("CPU per GB", "s")),
        measure=_large_batches,
        warms_up=True,
    ),
    Row(
        name="produce-single",
        title="Produce, one 100 B record per request",
        load=f"{OWN_LOAD}: 10 connections × 5 in flight, 4 partitions",
        metrics=(more("requests", "k/s"), less("CPU per request", "µs"), less("p99", "ms")),
        measure=lambda session: _single(session, 10, 5),
        warms_up=True,
    ),
    Row(
        name="produce-single-100",
        title="Produce, one 100 B record per request, 100 clients",
        load=f"{OWN_LOAD}: 100 connections × 1 in flight, 4 partitions",
        metrics=(more("requests", "k/s"), less("CPU per request", "µs"), less("p99", "ms")),
        measure=lambda session: _single(session, 100, 1),
        warms_up=True,
    ),
    Row(
        name="latency",
        title="Latency of 1 KiB records at 1,000 requests/s",
        load=f"{OWN_LOAD}: {PACED_CONNECTIONS} connections, 1,000 requests/s, the clock starts when a request is due",
        metrics=(less("p99", "ms"), less("p50", "ms"), less("p999", "ms"), less("CPU per request", "µs")),
        measure=latencies,
        warms_up=True,
    ),
    Row(
        name="recompress",
        title="Produce lz4 to a topic with compression.type=zstd",
        load=f"{OWN_LOAD}: 2 connections × 5 in flight, 4 partitions, batches of 150 records of 100 B",
        metrics=(more("records", "k/s"), less("CPU per request", "µs")),
        measure=_recompressed,
        warms_up=True,
    ),
    Row(
        name="interpreted",
        title="Odradek not compiled: one 100 B record per request",
        load=f"{OWN_LOAD}: 10 connections × 5 in flight, 4 partitions; ODRADEK_PURE=1",
        metrics=(more("requests", "k/s"), less("CPU per request", "µs")),
        measure=_single_interpreted,
        warms_up=True,
    ),
)
