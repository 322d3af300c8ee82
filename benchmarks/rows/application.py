"""Loads as applications cause them: TLS, compressed JSON records of 1 kB, four producers with acks=all, and two consumer groups."""

from __future__ import annotations

import json
import random
import subprocess
import threading
import time
from collections.abc import Mapping
from functools import cache, partial
from pathlib import Path
from typing import Final

from benchmarks import topics
from benchmarks.brokers.candidates import KAFKA_NAME, Broker, pinned
from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.brokers.serial_time import SerialTime
from benchmarks.brokers.session import Session
from benchmarks.load.go_programs import go_program
from benchmarks.report.comparison import less, more
from benchmarks.rows.row import Row
from odradek.records.builder import encode_batch
from odradek.records.compression import Codec
from odradek.records.record import Record

MEASURED_S: Final = 10
SAMPLED_S: Final = 4
RUN_S_MAX: Final = 300
VALUE_BYTES: Final = 1_000
VALUES_COUNT: Final = 2_000
# What a producer of the bulk row gathers per partition in 20 ms at about 240,000 records/s.
SATURATING_BATCH_RECORDS: Final = 100
CPU_PER_BATCH: Final = "CPU per batch"
SERIAL: Final = "serial time per batch"
PACED_METRICS: Final = (less("CPU", "% of a core"), less("end-to-end p99", "ms"), more("records", "k/s"))


@cache
def _values() -> list[bytes]:
    rng = random.Random(1)
    documents = ({f"property_{number:02}": f"sku-{rng.randrange(10**5):05}" for number in range(38)} for _ in range(VALUES_COUNT))
    return [json.dumps(document, separators=(",", ":")).ljust(VALUE_BYTES).encode() for document in documents]


def _paced(session: Session, *, partitions: int, rate: int, linger_ms: int, codec: str) -> Mapping[str, float]:
    broker, values = session.cold_broker(), session.directory / "values"
    values.write_bytes(b"\n".join(_values()))
    return _run(session, broker, partitions, {"values": str(values), "rate": rate, "lingerMs": linger_ms, "codec": codec})


def _saturating(session: Session) -> Mapping[str, float]:
    broker, batch = session.cold_broker(), session.directory / "batch"
    now_ms = int(time.time() * 1000)
    records = [Record(0, now_ms, b"%09d" % number, value) for number, value in enumerate(_values()[:SATURATING_BATCH_RECORDS])]
    batch.write_bytes(encode_batch(records, compression=Codec.ZSTD))
    figures = _run(session, broker, 12, {"batch": str(batch)})
    if session.name == KAFKA_NAME:
        return figures
    # `perf` slows every context switch, so a separate run finds the serial share.
    sampled = _run(session, broker, 12, {"batch": str(batch), "seconds": SAMPLED_S}, session.directory / "samples")
    return {**figures, SERIAL: figures[CPU_PER_BATCH] * sampled[SERIAL] / sampled[CPU_PER_BATCH]}


def _run(session: Session, broker: Broker, partitions: int, load: Mapping[str, object], samples: Path | None = None) -> Mapping[str, float]:
    if broker.encrypted is None or broker.process_id is None:
        raise NotMeasurable("this row needs a local broker with a TLS listener")
    topic = session.fresh_name("application")
    plan = {"address": broker.encrypted.address, "authority": str(broker.encrypted.authority), "topic": topic}
    plan |= {"partitions": partitions, "seconds": round(session.effort.seconds(MEASURED_S)), **load}
    command = pinned([str(go_program("application")), json.dumps(plan)], session.effort.load_processor)
    with topics.temporary_topic(broker, topic, partitions), subprocess.Popen(command, stdout=subprocess.PIPE) as program:
        assert program.stdout is not None
        timeout = threading.Timer(RUN_S_MAX, program.kill)
        timeout.start()
        try:
            program.stdout.readline()
            serial, started_s, cpu_before_s = SerialTime(broker.process_id, samples), time.monotonic(), broker.cpu_s()
            program.stdout.readline()
            elapsed_s, cpu_s, serial_s = time.monotonic() - started_s, broker.cpu_s() - cpu_before_s, serial.stop()
            result = program.stdout.read()
        finally:
            timeout.cancel()
    if program.returncode != 0:
        raise NotMeasurable(f"the load program exited with code {program.returncode}")
    figures = {**json.loads(result), "CPU": 100 * cpu_s / elapsed_s}
    if "batch" not in load:
        return figures
    batches = figures["records"] * 1000 * elapsed_s / SATURATING_BATCH_RECORDS
    return figures | {CPU_PER_BATCH: 1e6 * cpu_s / batches, SERIAL: 1e6 * serial_s / batches}


ROWS: Final = (
    Row(
        name="wide",
        title="10 MB/s with lz4 to 100 partitions",
        load="franz-go: 10,000 keyed records/s, linger 5 ms",
        metrics=PACED_METRICS,
        measure=partial(_paced, partitions=100, rate=10_000, linger_ms=5, codec="lz4"),
        warms_up=True,
    ),
    Row(
        name="bulk",
        title="30 MB/s with zstd to 12 partitions",
        load="franz-go: 30,000 keyed records/s, linger 20 ms",
        metrics=PACED_METRICS,
        measure=partial(_paced, partitions=12, rate=30_000, linger_ms=20, codec="zstd"),
        warms_up=True,
    ),
    Row(
        name="capacity",
        title="Full speed with zstd to 12 partitions",
        load="franz-go: one precompressed batch of 100 records, and two readers that do not decompress",
        metrics=(more("records", "k/s"), less(CPU_PER_BATCH, "µs"), less(SERIAL, "µs")),
        measure=_saturating,
        warms_up=True,
    ),
)
