"""What the load generator reaches when nobody has to think: a sink responds to every request at once.

    python -m benchmarks.load_limits [--seconds 2]

No broker can be measured above these figures. Beside each stands the best of the last report (docs/performance.json) as a part of it; from
`SHARE_MAX` on the row says more about the load than about a broker, and the exit code is 1.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from benchmarks.brokers.candidates import Broker
from benchmarks.brokers.odradek_install import CHECKOUT
from benchmarks.load.generator import SINK_PROGRAM, LoadOutcome, LoadPlan, compiled, run_load
from benchmarks.load.request_frames import batch_of_size, fetch_frames, produce_frames, single_record_batch
from benchmarks.report.comparison import Report
from benchmarks.report.file import report_from_json
from benchmarks.rows import fetch, paced, produce
from benchmarks.rows.row import MEBIBYTE, MEGABYTE

SHARE_MAX: Final = 0.8
PRODUCE_RESPONSE_BYTES: Final = 60
TOPIC: Final = "produce-12345-67"


@dataclass(frozen=True, slots=True, kw_only=True)
class Load:
    """The load of one row: its frames, as in `rows`, and the figure that the row gives."""

    row: str
    metric: str
    frames: Callable[[], list[bytes]]
    connections: int
    in_flight: int
    figure: Callable[[LoadOutcome], float]
    response_bytes: int = PRODUCE_RESPONSE_BYTES
    rate: float = 0


def _thousands(outcome: LoadOutcome) -> float:
    return outcome.requests_per_s / 1000


def _megabytes(batch_bytes: int) -> Callable[[LoadOutcome], float]:
    return lambda outcome: outcome.requests_per_s * batch_bytes / MEGABYTE


def _produced(value_bytes: int) -> Callable[[], list[bytes]]:
    return lambda: produce_frames(TOPIC, produce.PARTITIONS, single_record_batch(value_bytes))


def _batches(batch_bytes: int) -> Callable[[], list[bytes]]:
    return lambda: produce_frames(TOPIC, produce.PARTITIONS, batch_of_size(batch_bytes, produce.SMALL_VALUE_BYTES)[0])


def _fetches(row: str, bytes_max: int) -> Load:
    return Load(
        row=row,
        metric="throughput",
        frames=lambda: fetch_frames(TOPIC, fetch.PARTITIONS, bytes_max=bytes_max, fetch_offset=0),
        connections=fetch.CONNECTIONS,
        in_flight=1,
        response_bytes=bytes_max,
        figure=_megabytes(bytes_max),
    )


def _batched(row: str, batch_bytes: int, in_flight: int) -> Load:
    figure = _megabytes(batch_bytes)
    return Load(row=row, metric="throughput", frames=_batches(batch_bytes), connections=2, in_flight=in_flight, figure=figure)


def _single(row: str, connections: int, in_flight: int) -> Load:
    frames = _produced(produce.SMALL_VALUE_BYTES)
    return Load(row=row, metric="requests", frames=frames, connections=connections, in_flight=in_flight, figure=_thousands)


LOADS: Final = (
    _batched("produce-16k", produce.BATCH_BYTES, 5),
    _batched("produce-1m", produce.LARGE_BATCH_BYTES, 2),
    _single("produce-single", 10, 5),
    _single("produce-single-100", 100, 1),
    _fetches("fetch-1m", MEBIBYTE),
    _fetches("fetch-64k", 64 * 1024),
    Load(
        row="latency",
        metric="p99",
        frames=_produced(produce.PACED_VALUE_BYTES),
        connections=paced.PACED_CONNECTIONS,
        in_flight=paced.PACED_IN_FLIGHT,
        rate=produce.PACED_RATE,
        figure=lambda outcome: outcome.latencies.percentile_ns(99) / 1e6,
    ),
)


@contextmanager
def sink(response_bytes: int) -> Iterator[Broker]:
    """A program that responds to whatever comes with so many bytes behind the correlation id.

    Raises:
        NotMeasurable: there is no C compiler, or it fails.
    """
    command = [str(compiled(SINK_PROGRAM)), str(response_bytes)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        yield Broker(host="127.0.0.1", port=int(process.stdout.readline()), process_id=process.pid, data_directory=None)
        # Its standard input closes with the block, and it ends.


def limit_of(load: Load, measured_s: float) -> float:
    """The figure of the row with nobody to wait for.

    Raises:
        NotMeasurable: there is no C compiler, or it fails.
    """
    with sink(load.response_bytes) as broker:
        plan = LoadPlan(
            frames=load.frames(),
            connections=load.connections,
            in_flight=load.in_flight,
            measured_s=measured_s,
            warm_s=0.2,
            rate=load.rate,
        )
        return load.figure(run_load(broker, plan))


def share_of(load: Load, limit: float, report: Report) -> float | None:
    """How near a broker came to the load's own limit in `report`: 1 is as good as no broker at all. None where the row is not there."""
    found = [
        run[load.metric]
        for row in report.rows
        if row.row == load.row
        for runs in row.figures.values()
        for run in runs
        if load.metric in run
    ]
    if not found:
        return None
    return limit / min(found) if load.rate else max(found) / limit


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="benchmarks.load_limits", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--seconds", type=float, default=2.0, help="how long each load runs; default: 2")
    parser.add_argument("--report", type=Path, default=CHECKOUT / "docs" / "performance.json", help="what to compare with")
    options = parser.parse_args()
    report = report_from_json(options.report.read_text())
    is_near = False
    print(f"{'row':<22}{'figure':<12}{'load alone':>12}{'best broker':>13}")
    for load in LOADS:
        limit = limit_of(load, options.seconds)
        share = share_of(load, limit, report)
        is_near = is_near or (share is not None and share > SHARE_MAX)
        print(f"{load.row:<22}{load.metric:<12}{limit:>12.4g}{'not measured' if share is None else f'{share:.0%}':>13}")
    return 1 if is_near else 0


if __name__ == "__main__":
    sys.exit(main())
