"""Large produce and fetch requests, compared with Apache Kafka and with a bare copy between a socket and a file.

The copy is a C program with one thread that parses and checks nothing: it appends what it receives to a file, or responds with `sendfile`
from one small file. It gets the same load right after each measurement, and shows what the machine allows.

    python -m benchmarks.large_transfers
"""

from __future__ import annotations

import subprocess
import sys
import tempfile
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial

from benchmarks import command
from benchmarks.brokers.candidates import Broker
from benchmarks.brokers.memory import memory_at_hand
from benchmarks.brokers.session import Session, settle
from benchmarks.load.generator import SINK_PROGRAM, LoadOutcome, LoadPlan, compiled
from benchmarks.load.request_frames import batch_of_size, fetch_frames, produce_frames
from benchmarks.report.comparison import more
from benchmarks.rows import fetch, produce
from benchmarks.rows.row import MEBIBYTE, MEGABYTE, Row
from benchmarks.rows.table import chosen_rows


def _copy(session: Session, plan: LoadPlan, *arguments: str) -> LoadOutcome:
    with subprocess.Popen([compiled(SINK_PROGRAM), *arguments], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as sink:
        assert sink.stdout is not None
        port = int(sink.stdout.readline())
        return session.run_load(Broker(host="127.0.0.1", port=port, process_id=sink.pid, data_directory=None), plan)


def socket_to_file(session: Session) -> float:
    """Return bytes per second."""
    batch, _ = batch_of_size(produce.LARGE_BATCH_BYTES, produce.SMALL_VALUE_BYTES)
    plan = LoadPlan(
        frames=produce_frames("copy", produce.PARTITIONS, batch),
        connections=2,
        in_flight=2,
        measured_s=session.effort.seconds(produce.MEASURED_S),
        warm_s=produce.WARM_S,
        requests_max=produce.WRITTEN_BYTES_MAX // len(batch),
    )
    with tempfile.NamedTemporaryFile(dir=session.directory) as file, memory_at_hand(produce.MEMORY_BYTES):
        return _copy(session, plan, "0", file.name).requests_per_s * len(batch)


def file_to_socket(size: int, session: Session) -> float:
    """Return bytes per second."""
    frames = fetch_frames("copy", fetch.PARTITIONS, bytes_max=size)
    plan = LoadPlan(frames=frames, connections=fetch.CONNECTIONS, in_flight=1, measured_s=2, warm_s=produce.WARM_S)
    return _copy(session, plan, str(size)).requests_per_s * size


def _with_copy(name: str, copy: Callable[[Session], float]) -> Row:
    (row,) = chosen_rows(name)

    def measure(session: Session) -> Mapping[str, float]:
        figures = row.measure(session)
        settle(session.brokers)
        return {**figures, "of a bare copy": 100 * figures["throughput"] * MEGABYTE / copy(session)}

    return replace(row, metrics=(*row.metrics, more("of a bare copy", "%")), measure=measure)


ROWS = (
    _with_copy("produce-1m", socket_to_file),
    _with_copy("fetch-64k", partial(file_to_socket, 64 * 1024)),
    _with_copy("fetch-1m", partial(file_to_socket, MEBIBYTE)),
)

if __name__ == "__main__":
    sys.exit(command.run_rows("benchmarks.large_transfers", __doc__, lambda parser: None, lambda options: ROWS))
