"""`odradek produce` and `odradek consume` beside kcat: a file goes into a topic and comes out again, in turns on one node, as ratios.

    python -m benchmarks.command_line [--line-bytes 1000] [--megabytes 300] [--runs 3]

What counts is the processor time of the command, its start included, and the time on the clock. What has come out has to have as many bytes
as what went in. Run it in a checkout that is compiled (`make compile`), with kcat installed.
"""

from __future__ import annotations

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from benchmarks.brokers.candidates import Broker, OdradekCandidate
from benchmarks.brokers.odradek_install import CHECKOUT, NotMeasurable
from benchmarks.brokers.session import Effort, Session
from benchmarks.report.table import spread_text
from benchmarks.topics import create_topic, delete_topics

LINE_BYTES: Final = (100, 1_000)
SECONDS_MAX: Final = 900
OWN: Final = (sys.executable, "-m", "odradek.cli.main")


@dataclass(frozen=True, slots=True)
class Spent:
    """What a command has taken."""

    cpu_s: float
    elapsed_s: float


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="benchmarks.command_line", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "--line-bytes",
        type=int,
        choices=LINE_BYTES,
        help="only files with such lines",
    )
    parser.add_argument("--megabytes", type=int, default=300, help="the size of the file; default: 300")
    parser.add_argument("--runs", type=int, default=3, help="default: 3")
    options = parser.parse_args()
    if shutil.which("kcat") is None:
        print("error: kcat is not installed\n  help: apt-get install kcat", file=sys.stderr)
        return 2
    found: dict[str, list[dict[str, Spent]]] = {}
    with tempfile.TemporaryDirectory(prefix="odradek-benchmark-") as directory:
        node = OdradekCandidate(OWN, variables={"PYTHONPATH": str(CHECKOUT / "src")})
        session = Session(node, Path(directory), Effort())
        try:
            broker = session.cold_broker()
            for line_bytes in LINE_BYTES if options.line_bytes is None else [options.line_bytes]:
                file = _file(Path(directory), options.megabytes * 1_000_000, line_bytes)
                for run in range(options.runs):
                    for what, spent in measured(broker, file, session.fresh_name, is_reversed=run % 2 == 1).items():
                        found.setdefault(f"`{what}`, {options.megabytes:,} MB in lines of {line_bytes:,} B", []).append(spent)
        except NotMeasurable as reason:
            print(f"error: {reason}", file=sys.stderr)
            return 2
        finally:
            session.close()
    print(table(found))
    return 0


def _file(directory: Path, size: int, line_bytes: int) -> Path:
    """Numbered lines."""
    file = directory / f"{line_bytes}.txt"
    with file.open("wb") as out:
        for number in range(size // line_bytes):
            out.write(b"%010d " % number + b"x" * (line_bytes - 12) + b"\n")
    return file


def measured(broker: Broker, file: Path, fresh_name: Callable[[str], str], *, is_reversed: bool) -> dict[str, dict[str, Spent]]:
    """What each command takes to write the file, and to read it from the same topic."""
    found: dict[str, dict[str, Spent]] = {"produce": {}, "consume": {}}
    topic = fresh_name("file")
    create_topic(broker, topic, 1)
    to, out = ["-b", broker.address], file.with_suffix(".out")
    writing = {"odradek": [*OWN, "produce", topic, *to], "kcat": ["kcat", "-P", "-t", topic, *to]}
    reading = {"odradek": [*OWN, "consume", topic, "-e", *to], "kcat": ["kcat", "-C", "-q", "-e", "-t", topic, *to]}
    names = list(reversed(writing) if is_reversed else writing)
    for name in names:
        found["produce"][name] = _spent(writing[name], file, None)
    for name in names:
        found["consume"][name] = _spent(reading[name], None, out)
        if out.stat().st_size != 2 * file.stat().st_size:
            raise NotMeasurable(f"{name} has read {out.stat().st_size:,} bytes, and two times {file.stat().st_size:,} were written")
    out.unlink()
    delete_topics(broker, [topic])
    told = "; ".join(f"{what} {name} {one.cpu_s:.2f} s" for what, by_name in found.items() for name, one in by_name.items())
    print(f"{file.stem} B: {told}", file=sys.stderr, flush=True)
    return found


def _spent(command: Sequence[str], source: Path | None, target: Path | None) -> Spent:
    environment = {**os.environ, "PYTHONPATH": str(CHECKOUT / "src")}
    began_s = time.perf_counter()
    with open(source or os.devnull, "rb") as given, open(target or os.devnull, "wb") as printed:
        process = subprocess.Popen(command, stdin=given, stdout=printed, stderr=subprocess.DEVNULL, env=environment)
        _, status, usage = os.wait4(process.pid, 0)
    process.returncode = os.waitstatus_to_exitcode(status)
    if process.returncode != 0:
        raise NotMeasurable(f"{' '.join(command)} ended with {process.returncode}")
    return Spent(usage.ru_utime + usage.ru_stime, time.perf_counter() - began_s)


def table(found: Mapping[str, Sequence[Mapping[str, Spent]]]) -> str:
    """kcat's time divided by Odradek's, including the start of the command. Higher is better."""
    lines = ["| Command | CPU time | Elapsed time |", "|---|--:|--:|"]
    for title, runs in found.items():
        cpu = [run["kcat"].cpu_s / run["odradek"].cpu_s for run in runs]
        elapsed = [run["kcat"].elapsed_s / run["odradek"].elapsed_s for run in runs]
        lines.append(f"| {title} | {spread_text(cpu)} | {spread_text(elapsed)} |")
    return "\n".join([*lines, ""])


if __name__ == "__main__":
    sys.exit(main())
