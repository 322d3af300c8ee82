"""Compaction of a topic whose keys are overwritten over and over: Odradek's cleaner and Apache Kafka's in turns, as ratios.

    python -m benchmarks.compaction [--gigabytes 1] [--keys 100000] [--values 100] [--codec none] [--runs 3] [--json FILE]

The topic is filled while nothing is compacted. Then its policy is changed, and the time taken until `cleaner-offset-checkpoint` says that
all but the last segment is clean. Nobody produces or consumes meanwhile, so what the process computes is compaction: bytes a second of a
core are the bytes of the segments that were cleaned by its processor time.
"""

from __future__ import annotations

import argparse
import os
import random
import sys
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from benchmarks import command, topics
from benchmarks.brokers.candidates import Broker, KafkaCandidate, OdradekCandidate
from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.brokers.session import Session
from benchmarks.load.generator import LoadPlan
from benchmarks.load.request_frames import produce_error_positions, produce_frames
from benchmarks.report.comparison import less, more
from benchmarks.rows.row import GIGABYTE, MEGABYTE, OWN_LOAD, Row
from odradek.config.resource_type import ResourceType
from odradek.protocol.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)
from odradek.records.builder import encode_batch
from odradek.records.compression import Codec
from odradek.records.record import Record

TOPIC: Final = "table"
CHECKPOINT: Final = "cleaner-offset-checkpoint"
# Compaction begins soon after it is asked for.
SETTINGS: Final = {**command.SETTINGS, "log.cleaner.backoff.ms": "500"}
SEGMENT_BYTES: Final = 64 << 20
RECORDS_PER_BATCH: Final = 500
# As many different requests as fit into the generator's memory with ease; they come again and again.
BATCHES: Final = 400
FILL_SECONDS_MAX: Final = 900
COMPACTION_SECONDS_MAX: Final = 900
LOOK_INTERVAL_S: Final = 0.02
FLOOR: Final = 1.0
GOAL: Final = 2.0


def main() -> int:
    compared = command.Compared(
        lambda path, processor: OdradekCandidate([str(path)], pinned_to=processor, settings=SETTINGS),
        lambda processor: KafkaCandidate(pinned_to=processor, settings=SETTINGS),
    )
    return command.run_rows("benchmarks.compaction", __doc__, _add_arguments, _rows, compared)


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--gigabytes", type=float, default=1.0, metavar="N", help="how much log; default: 1")
    parser.add_argument("--keys", type=int, default=100_000, metavar="N", help="different keys; default: 100000")
    parser.add_argument("--values", type=int, default=100, metavar="BYTES", help="bytes of a value; default: 100")
    parser.add_argument("--codec", choices=[codec.name.lower() for codec in Codec], default="none", help="of the batches; default: none")


def _rows(options: argparse.Namespace) -> Sequence[Row]:
    return [row(options.gigabytes, options.keys, options.values, Codec[options.codec.upper()])]


def row(gigabytes: float, keys_count: int, value_bytes: int, codec: Codec = Codec.NONE) -> Row:
    """One size of log."""
    return Row(
        name="compaction",
        title=f"Compaction of {gigabytes:g} GB, {keys_count:,} keys with values of {value_bytes} bytes, codec {codec.name.lower()}",
        load=f"{OWN_LOAD} fills the log; then none",
        metrics=(more("cleaned a second of a core", "MB/s"), less("time", "s"), less("CPU", "s")),
        measure=partial(_measure, log_bytes=int(gigabytes * GIGABYTE), keys_count=keys_count, value_bytes=value_bytes, codec=codec),
        starts=True,
    )


def _measure(session: Session, *, log_bytes: int, keys_count: int, value_bytes: int, codec: Codec) -> Mapping[str, float]:
    broker = session.cold_broker()
    table = filled_table(session, broker, session.effort.amount(log_bytes), keyed_batches(keys_count, value_bytes, codec))
    began_s, cpu_s = time.perf_counter(), broker.cpu_s()
    begin_cleaning(broker, table)
    await_clean(broker, table)
    elapsed_s, cpu_s = time.perf_counter() - began_s, broker.cpu_s() - cpu_s
    topics.delete_topics(broker, [table.name])
    return {"cleaned a second of a core": table.closed_bytes / MEGABYTE / cpu_s, "time": elapsed_s, "CPU": cpu_s}


class Table(NamedTuple):
    """A topic that is to be compacted: the bytes of its closed segments, and the offset behind them."""

    name: str
    closed_bytes: int
    closed_end_offset: int


def filled_table(session: Session, broker: Broker, log_bytes: int, batches: Sequence[bytes]) -> Table:
    """A topic of one partition with so many bytes, which is not compacted yet."""
    if broker.data_directory is None:
        raise NotMeasurable("the directory of the broker is not on this machine")
    topic = session.fresh_name(TOPIC)
    topics.create_topic(broker, topic, 1, {"segment.bytes": str(SEGMENT_BYTES), "retention.ms": "-1"})
    plan = LoadPlan(
        frames=[frame for batch in batches for frame in produce_frames(topic, 1, batch)],
        connections=1,
        in_flight=2,
        measured_s=FILL_SECONDS_MAX,
        warm_s=0,
        requests_max=max(1, log_bytes // len(batches[0])),
        checked_positions=produce_error_positions(topic),
    )
    session.run_load(broker, plan)
    # Closed segments become durable within a second, which is not part of compaction.
    time.sleep(2)
    *closed, active = sorted(_directory_of(broker.data_directory, topic).glob("*.log"))
    return Table(topic, sum(path.stat().st_size for path in closed), int(active.name.partition(".")[0]))


def keyed_batches(keys_count: int, value_bytes: int, codec: Codec) -> list[bytes]:
    """Different batches with keys of sixteen bytes, drawn at random."""
    rng = random.Random(1)
    now_ms = int(time.time() * 1000)
    return [
        encode_batch(
            [
                Record(index, now_ms, b"%016d" % rng.randrange(keys_count), rng.randbytes(value_bytes // 2).hex().encode(), ())
                for index in range(RECORDS_PER_BATCH)
            ],
            compression=codec,
        )
        for _ in range(BATCHES)
    ]


def _directory_of(data: Path, topic: str) -> Path:
    return next(data.rglob(f"{topic}-0"))


def begin_cleaning(broker: Broker, table: Table) -> None:
    """Have the topic compacted from now on."""
    settings = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01"}
    configs = [AlterableConfig(name=name, config_operation=0, value=value) for name, value in settings.items()]
    resource = AlterConfigsResource(resource_type=ResourceType.TOPIC, resource_name=table.name, configs=configs)
    client = broker.client()
    try:
        response = client.request(IncrementalAlterConfigsRequest(resources=[resource]), IncrementalAlterConfigsResponse, 1)
    finally:
        client.close()
    if response.responses[0].error_code != 0:
        raise NotMeasurable(f"the policy of {table.name} was not changed: {response.responses[0].error_message}")


def is_clean(broker: Broker, table: Table) -> bool:
    """Whether the broker has written down that all closed segments are clean."""
    assert broker.data_directory is not None
    with suppress(FileNotFoundError):
        for line in (_directory_of(broker.data_directory, table.name).parent / CHECKPOINT).read_text().splitlines():
            fields = line.split()
            if fields[:2] == [table.name, "0"] and int(fields[2]) >= table.closed_end_offset:
                return True
    return False


def await_clean(broker: Broker, table: Table) -> None:
    """Wait until all closed segments are clean."""
    until_s = time.monotonic() + COMPACTION_SECONDS_MAX
    while not is_clean(broker, table):
        if time.monotonic() > until_s:
            raise NotMeasurable(f"the log was not compacted within {COMPACTION_SECONDS_MAX} s")
        time.sleep(LOOK_INTERVAL_S)


if __name__ == "__main__":
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    sys.exit(main())
