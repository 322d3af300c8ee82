"""Odradek's default, which syncs before it acknowledges, beside Apache Kafka: the same load in turns, as ratios with their spread.

    python -m benchmarks.durable [--kafka-syncs] [--write-caching] [--three-nodes] [--sync-delay-ms 5] [--rows NAME,NAME]

Apache Kafka has its default settings, so it does not sync. With `--kafka-syncs` it has `log.flush.interval.messages=1`, and syncs each
partition's write. `--sync-delay-ms` imitates a slower disk for both products, by adding that time to every sync (`load/slow_sync.c`).
`--write-caching` turns Odradek's syncs off, which shows what they cost.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final

from benchmarks import command
from benchmarks.brokers import clusters
from benchmarks.brokers.candidates import KafkaCandidate, OdradekCandidate
from benchmarks.brokers.session import Session
from benchmarks.command import Compared
from benchmarks.load.request_frames import batch_of_size
from benchmarks.report.comparison import less, more
from benchmarks.rows import transactions
from benchmarks.rows.produce import BATCH_BYTES, LARGE_BATCH_BYTES, SMALL_VALUE_BYTES, produced, request_figures
from benchmarks.rows.row import OWN_LOAD, Row
from benchmarks.rows.table import chosen_rows

SMALL_BATCH_BYTES: Final = 170
KAFKA_SYNCS: Final = {"log.flush.interval.messages": "1"}


def _produce(session: Session, *, batch_bytes: int, partitions: int, connections: int, in_flight: int) -> Mapping[str, float]:
    batch, count = batch_of_size(batch_bytes, SMALL_VALUE_BYTES)
    outcome = produced(session, session.broker(), batch, count, connections=connections, in_flight=in_flight, partitions=partitions)
    return request_figures(outcome)


def _row(name: str, title: str, *, batch_bytes: int, partitions: int, connections: int, in_flight: int) -> Row:
    return Row(
        name=name,
        title=title,
        load=f"{OWN_LOAD}: {connections} connections × {in_flight} in flight, {partitions} partitions",
        metrics=(more("requests", "k/s"), less("p99", "ms")),
        measure=partial(_produce, batch_bytes=batch_bytes, partitions=partitions, connections=connections, in_flight=in_flight),
        warms_up=True,
    )


def _transactions_row(version: int) -> Row:
    return Row(
        name=f"transactions-v{version}",
        title=f"Transactions of 100 records, version {version}",
        load=f"{OWN_LOAD}: one producer without pauses",
        metrics=(more("transactions", "/s"), less("commit p50", "ms"), less("commit p99", "ms")),
        measure=partial(transactions.unpaced_figures, transaction_version=version),
        warms_up=True,
    )


ROWS: Final = (
    _row("lone", "One request at a time", batch_bytes=SMALL_BATCH_BYTES, partitions=1, connections=1, in_flight=1),
    _row("many", "Small records to 100 partitions", batch_bytes=SMALL_BATCH_BYTES, partitions=100, connections=50, in_flight=5),
    _row("batches", "16 KiB batches", batch_bytes=BATCH_BYTES, partitions=12, connections=8, in_flight=5),
    _row("large", "1 MB batches", batch_bytes=LARGE_BATCH_BYTES, partitions=4, connections=2, in_flight=2),
    _transactions_row(1),
    _transactions_row(2),
)


def main() -> int:
    parser = argparse.ArgumentParser(add_help=False)
    _add_arguments(parser)
    options, _ = parser.parse_known_args()
    with tempfile.TemporaryDirectory() as directory:
        if options.sync_delay_ms > 0:
            _delay_syncs(Path(directory), options.sync_delay_ms)
        odradek_settings = {"write.caching": str(options.write_caching).lower()}
        compared = _compared(odradek_settings, KAFKA_SYNCS if options.kafka_syncs else {}, is_cluster=options.three_nodes)
        return command.run_rows("benchmarks.durable", __doc__, _add_arguments, _rows, compared)


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--rows", metavar="NAME,NAME", help=f"only these of {', '.join(row.name for row in ROWS)}")
    parser.add_argument("--kafka-syncs", action="store_true", help="let Apache Kafka sync every write too")
    parser.add_argument("--write-caching", action="store_true", help="let Odradek acknowledge unsynced writes")
    parser.add_argument("--three-nodes", action="store_true", help="three nodes of each product, with three replicas")
    parser.add_argument("--sync-delay-ms", type=int, default=0, metavar="MS", help="add this time to every sync")


def _rows(options: argparse.Namespace) -> Sequence[Row]:
    return chosen_rows(options.rows, ROWS)


def _compared(odradek_settings: Mapping[str, str], kafka_settings: Mapping[str, str], *, is_cluster: bool) -> Compared:
    if is_cluster:
        return Compared(
            lambda odradek, core: replace(clusters.odradek_cluster(odradek, core), settings={**clusters.SETTINGS, **odradek_settings}),
            lambda core: replace(clusters.kafka_cluster(core), settings={**clusters.SETTINGS, **kafka_settings}),
        )
    return Compared(
        lambda odradek, core: OdradekCandidate([str(odradek)], pinned_to=core, settings={**command.SETTINGS, **odradek_settings}),
        lambda core: KafkaCandidate(pinned_to=core, settings={**command.SETTINGS, **kafka_settings}),
    )


def _delay_syncs(directory: Path, delay_ms: int) -> None:
    """Preload a library into the processes that start from now on."""
    library = directory / "slow_sync.so"
    source = Path(__file__).parent / "load" / "slow_sync.c"
    subprocess.run(["cc", "-std=gnu23", "-O2", "-shared", "-fPIC", f"-DDELAY_MS={delay_ms}", "-o", library, source], check=True)
    os.environ["LD_PRELOAD"] = str(library)


if __name__ == "__main__":
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    sys.exit(main())
