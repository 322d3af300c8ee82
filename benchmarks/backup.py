"""The continuous backup and the restore of a whole cluster, with MinIO on loopback, compared with rclone.

    python -m benchmarks.backup [--rows copy,latency] [--quick]

- copy: a node has a backlog. The backup is timed from the start of `odradek backup run` until the bucket has a point, and the restore is
  the whole command. rclone, with its defaults, then downloads the backup's objects to a folder and uploads them again. CPU and peak
  memory are those of the one process, including its start. The node's CPU for serving the backup has its own column. Unlike the restore,
  rclone does not fsync. The first case is repeated with a tenth of the data, for the memory.
- latency: `paired_latency.py`, in rounds of one backup interval. The service is suspended in half of the rounds. In the control,
  it and MinIO run at idle priority, which is the closest to another machine.

It needs `minio` and `rclone` on the PATH (conda-forge: minio-server, rclone), and a checkout that is compiled (`make compile`).
"""

from __future__ import annotations

import argparse
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final, NamedTuple

from benchmarks.brokers.candidates import Broker
from benchmarks.brokers.minio import RCLONE, Minio, minio
from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.load.generator import LoadPlan, run_load
from benchmarks.load.request_frames import batch_of_size, produce_error_positions, produce_frames
from benchmarks.paired_latency import QUICK_ROUNDS, ROW_S_DEFAULT, Rounds, Setup, compared_latency, latency_table
from benchmarks.standby import ENVIRONMENT, ODRADEK, give_idle_priority, region
from benchmarks.topics import create_topic
from odradek.backup.gaps import INTERVAL_MS_DEFAULT
from odradek.backup.histories import histories_in
from odradek.base.interpreted import hot_modules, is_compiled
from odradek.buckets.object_bucket import ObjectBucket
from tests.support.s3_server import BUCKET

URL: Final = f"s3://{BUCKET}/backup"
TOPIC: Final = "orders"
VALUE_BYTES: Final = 200
WAIT_S_MAX: Final = 600.0
POLL_S: Final = 0.1


class Case(NamedTuple):
    title: str
    batch_bytes: int
    partition_count: int
    megabytes: int


CASES: Final = (
    Case("batches of 256 KiB", 256 << 10, 6, 2_000),
    Case("batches of 256 KiB", 256 << 10, 6, 200),
    Case("batches of 1 KiB", 1 << 10, 6, 1_000),
    Case("1,000 partitions, batches of 16 KiB", 16 << 10, 1_000, 1_000),
)
QUICK_DIVISOR: Final = 20


class Usage(NamedTuple):
    elapsed_s: float
    cpu_s: float
    peak_mb: float


def _ended(process: subprocess.Popen[bytes], started_s: float) -> Usage:
    _, status, usage = os.wait4(process.pid, 0)
    process.returncode = os.waitstatus_to_exitcode(status)
    if process.returncode != 0:
        raise NotMeasurable(f"{process.args!r} ended with status {process.returncode}")
    return Usage(time.monotonic() - started_s, usage.ru_utime + usage.ru_stime, usage.ru_maxrss * 1_024 / 1e6)


def _measured(command: Sequence[str], environment: Mapping[str, str]) -> Usage:
    os.sync()
    started_s = time.monotonic()
    return _ended(subprocess.Popen(command, env=environment, stdout=subprocess.DEVNULL), started_s)


def _backup_command(verb: str, server: Minio) -> list[str]:
    return [*ODRADEK, "backup", verb, URL, *(f"--store-option={name}={value}" for name, value in server.store_options.items())]


@contextmanager
def _service(server: Minio, address: str) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen([*_backup_command("run", server), "-b", address], env=ENVIRONMENT, stdout=subprocess.DEVNULL) as process:
        try:
            yield process
        finally:
            process.kill()


def _await_point(server: Minio, after_ms: float) -> None:
    bucket = ObjectBucket(URL, server.store_options)
    end_s = time.monotonic() + WAIT_S_MAX
    while not any(point.time_ms >= after_ms for history in histories_in(bucket.objects()).values() for point in history.points):
        if time.monotonic() > end_s:
            raise NotMeasurable(f"the bucket has no new point after {WAIT_S_MAX:g} s")
        time.sleep(POLL_S)


def _write(broker: Broker, case: Case) -> float:
    """Returns the megabytes that were written."""
    create_topic(broker, TOPIC, case.partition_count)
    batch, _ = batch_of_size(case.batch_bytes, VALUE_BYTES)
    plan = LoadPlan(
        frames=produce_frames(TOPIC, case.partition_count, batch),
        connections=4,
        in_flight=16,
        measured_s=WAIT_S_MAX,
        warm_s=0,
        requests_max=int(case.megabytes * 1e6 / case.batch_bytes),
        checked_positions=produce_error_positions(TOPIC),
    )
    return run_load(broker, plan).responses_total * case.batch_bytes / 1e6


def _copy_lines(case: Case, directory: Path) -> Iterator[str]:
    with minio(directory) as server:
        with region() as primary:
            megabytes = _write(primary.broker, case)
            os.sync()
            started_s, node_cpu_s = time.monotonic(), primary.broker.cpu_s()
            with _service(server, primary.near) as service:
                _await_point(server, 0)
                node_cpu_s = primary.broker.cpu_s() - node_cpu_s
                elapsed_s = time.monotonic() - started_s
                os.kill(service.pid, signal.SIGTERM)
                backup = _ended(service, started_s)._replace(elapsed_s=elapsed_s)
        restored, copy = directory / "restored", directory / "copy"
        restore = _measured([*_backup_command("restore", server), "--data", str(restored), "--rehearse"], ENVIRONMENT)
        restored_mb = sum(path.stat().st_size for path in restored.rglob(f"{TOPIC}-*/*.log")) / 1e6
        if restored_mb != megabytes:
            raise NotMeasurable(f"{restored_mb} of {megabytes} MB were restored")
        shutil.rmtree(restored)
        download = _measured([*RCLONE, "copy", f"store:{BUCKET}/backup", str(copy)], server.rclone_environment)
        upload = _measured([*RCLONE, "copy", str(copy), f"store:{BUCKET}/copy"], server.rclone_environment)
    title = f"{megabytes:,.0f} MB, {case.title}"
    yield f"| backup: {title} | {_cells(backup, upload, megabytes)} | {1_000 * node_cpu_s / megabytes:.2f} |"
    yield f"| restore: {title} | {_cells(restore, download, megabytes)} | |"


def _cells(own: Usage, rclone: Usage, megabytes: float) -> str:
    rates = f"{megabytes / own.elapsed_s:.0f} | {megabytes / rclone.elapsed_s:.0f} | {rclone.elapsed_s / own.elapsed_s:.2f}"
    cpu = f"{1_000 * own.cpu_s / megabytes:.2f} | {1_000 * rclone.cpu_s / megabytes:.2f} | {own.cpu_s / rclone.cpu_s:.2f}"
    return f"{rates} | {cpu} | {own.peak_mb:.0f}"


def copy_rows(options: argparse.Namespace) -> Iterator[str]:
    yield "| | MB/s | rclone | ratio | CPU ms per MB | rclone | ratio | peak memory, MB | node's CPU ms per MB |"
    yield "|---|--:|--:|--:|--:|--:|--:|--:|--:|"
    for case in CASES:
        with tempfile.TemporaryDirectory(prefix="odradek-benchmark-") as directory:
            megabytes = case.megabytes // QUICK_DIVISOR if options.quick else case.megabytes
            yield from _copy_lines(case._replace(megabytes=megabytes), Path(directory))


def latency_rows(options: argparse.Namespace) -> Iterator[str]:
    rounds = QUICK_ROUNDS if options.quick else Rounds(round_s=INTERVAL_MS_DEFAULT / 1_000, row_s_max=options.row_seconds)
    return latency_table(lambda setup: _latency_cells(rounds, setup))


def _latency_cells(rounds: Rounds, setup: Setup) -> str:
    with (
        tempfile.TemporaryDirectory(prefix="odradek-benchmark-") as directory,
        minio(Path(directory)) as server,
        region(setup.nodes, settings=setup.settings) as primary,
        _service(server, primary.near) as service,
    ):
        _await_point(server, 0)
        if setup.is_control:
            give_idle_priority(service.pid)
            give_idle_priority(server.process_id)
        is_suspended = False

        def hold(is_held: bool) -> None:
            """After a suspension the next point is due immediately, and the one after it falls within the round."""
            nonlocal is_suspended
            changed_ms = time.time() * 1_000
            service.send_signal(signal.SIGSTOP if is_held else signal.SIGCONT)
            if is_suspended and not is_held:
                _await_point(server, changed_ms)
            is_suspended = is_held

        return compared_latency(primary.broker, setup.nodes, rounds, hold)


ROWS: Final = {"copy": copy_rows, "latency": latency_rows}


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="benchmarks.backup", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rows", default=",".join(ROWS), help=f"some of {', '.join(ROWS)}; default: all")
    parser.add_argument("--quick", action="store_true", help="check that it works; do not quote these figures")
    parser.add_argument("--row-seconds", type=float, default=ROW_S_DEFAULT, help="the most for one row of latency")
    options = parser.parse_args(arguments)
    if interpreted := [name for name in hot_modules() if not is_compiled(name)]:
        print(f"{len(interpreted)} hot modules run interpreted (make compile): do not quote these figures", file=sys.stderr)
    try:
        for name in options.rows.split(","):
            for line in ROWS[name](options):
                print(line, flush=True)
            print()
    except NotMeasurable as reason:
        print(f"error: {reason}", file=sys.stderr)
        return 2
    return 0


if __name__ == "__main__":
    sys.exit(main())
