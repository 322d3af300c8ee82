"""Odradek's client for Python beside confluent-kafka and aiokafka: records a second of a core, in turns on one node, as ratios.

    python -m benchmarks.clients [--only get_many] [--runs 3] [--quick] [--write-docs]

Each client works in a process of its own, and what counts is the processor time of that process; how fast the node is does not matter. All
write to topics of the same shape and read the same records. Run it in a checkout that is compiled (`make compile`). A whole run takes
minutes; `--only` measures the rows whose titles have some text, and `--write-docs` leaves the others on the page as they are.
"""

from __future__ import annotations

import argparse
import statistics
import sys
import tempfile
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from benchmarks.brokers.candidates import Broker, OdradekCandidate
from benchmarks.brokers.odradek_install import CHECKOUT, NotMeasurable
from benchmarks.brokers.session import Effort, Session
from benchmarks.load.own_load import own_load_outcome
from benchmarks.report import machine
from benchmarks.report.document import write_document
from benchmarks.report.file import report_from_json
from benchmarks.report.section import with_kept_rows
from benchmarks.topics import create_topic, delete_topics
from odradek.base.interpreted import hot_modules, is_compiled

SUBJECT: Final = "odradek"
OTHERS: Final = ("confluent-kafka", "aiokafka")
PARTITIONS: Final = 4
SECONDS_MAX: Final = 600
# A producer that takes ten times as long gets a part of the records: the figures are per record. Consumers all read the same ones to the
# end, because what they have fetched beyond their last record would count too.
WRITING_SHARES: Final = {"aiokafka": 4}


@dataclass(frozen=True, slots=True, eq=False)
class Work:
    """One row: what is done with how many records. `floors` say how many times as good as each other client Odradek's has to be."""

    kind: str
    title: str
    value_bytes: int
    record_count: int
    floors: Mapping[str, float]
    partition_count: int = PARTITIONS

    @property
    def is_reading(self) -> bool:
        return self.kind in ("consume", "iterate-blocking", "get", "table")


_BOTH: Final = {"confluent-kafka": 1.0, "aiokafka": 5.0}
_SIZES: Final = ((100, 1_000_000), (1024, 300_000))
WORKS: Final = [
    Work(kind, f"{title}, {size:,} B", size, count, floors)
    for size, count in _SIZES
    for kind, title, floors in (
        ("produce", "`send` for each record", _BOTH),
        ("produce-many", "`send_many`", {"confluent-kafka": 1.0}),
        ("consume", "`get_many`", _BOTH),
        ("table", "`get_table`", {"confluent-kafka": 3.0}),
    )
] + [
    # Compared with `produce` and `poll`. `get` may take 1.5 times the CPU time of `poll`, with any number of partitions.
    Work("produce-blocking", "blocking `send`, 100 B", 100, 1_000_000, {"confluent-kafka": 1.0}),
    Work("iterate-blocking", "blocking iteration, 100 B", 100, 1_000_000, {"confluent-kafka": 1.0}),
    Work("get", "`get` for each record, 100 B", 100, 1_000_000, {"confluent-kafka": 0.67}),
    Work("get", "`get` for each record, 200 partitions, 100 B", 100, 1_000_000, {"confluent-kafka": 0.67}, partition_count=200),
]


def main() -> int:
    parser = argparse.ArgumentParser(prog="benchmarks.clients", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", default="", metavar="TEXT", help="only rows with this in their titles, such as `get_table` or 1,024")
    parser.add_argument("--runs", type=int, default=3, help="how often each row is measured in turns; default: 3")
    parser.add_argument("--quick", action="store_true", help="a quarter of the records, to try out; no figures to quote")
    parser.add_argument("--write-docs", action="store_true", help="write the section of docs/performance.md")
    options = parser.parse_args()
    if interpreted := [name for name in hot_modules() if not is_compiled(name)]:
        print(f"{len(interpreted)} hot modules run interpreted (make compile): these are no figures to quote", file=sys.stderr)
    works = [work for work in WORKS if options.only in work.title]
    if not works:
        parser.error(f"no row has {options.only!r} in its title: {', '.join(work.title for work in WORKS)}")
    effort = Effort(is_quick=options.quick)
    with tempfile.TemporaryDirectory(prefix="odradek-benchmark-") as directory:
        node = OdradekCandidate([sys.executable, "-m", "odradek.cli.main"], variables={"PYTHONPATH": str(CHECKOUT / "src")})
        session = Session(node, Path(directory), effort)
        try:
            broker = session.cold_broker()
            found = {work: measured(broker, work, effort, options.runs, session.fresh_name) for work in works}
        except NotMeasurable as reason:
            print(f"error: {reason}", file=sys.stderr)
            return 2
        finally:
            session.close()
    command = " ".join(["python", "-m", "benchmarks.clients", *(["--runs", str(options.runs)] if options.runs != 3 else [])])
    text = section(found, f"{machine.description()}, {machine.today()}, Python {sys.version.split()[0]}", command)
    print(text)
    if options.write_docs:
        report = report_from_json((CHECKOUT / "docs" / "performance.json").read_text())
        write_document(replace(report, clients=with_kept_rows(report.clients, text)), CHECKOUT / "docs")
    return 1 if any(min(ratios(runs, other)) < floor for work, runs in found.items() for other, floor in work.floors.items()) else 0


def measured(broker: Broker, work: Work, effort: Effort, runs: int, fresh_name: Callable[[str], str]) -> list[dict[str, float]]:
    """Of each run: how many records each client gets done with a second of processor time."""
    count = effort.amount(work.record_count)
    source = fresh_name("read")
    if work.is_reading:
        create_topic(broker, source, work.partition_count)
        _cpu_s(broker, SUBJECT, "produce-many", source, count, work)
    clients = [SUBJECT, *work.floors]
    found: list[dict[str, float]] = []
    for run in range(runs):
        rates: dict[str, float] = {}
        for client in clients if run % 2 == 0 else reversed(clients):
            own_count = count if work.is_reading else count // WRITING_SHARES.get(client, 1)
            topic = source if work.is_reading else fresh_name("written")
            if not work.is_reading:
                create_topic(broker, topic, work.partition_count)
            rates[client] = own_count / _cpu_s(broker, client, work.kind, topic, own_count, work)
            if not work.is_reading:
                delete_topics(broker, [topic])
        told = ", ".join(f"{client} {rate / 1000:,.0f} k/s" for client, rate in rates.items())
        print(f"{work.title}, run {run + 1}: {told}", file=sys.stderr, flush=True)
        found.append(rates)
    if work.is_reading:
        delete_topics(broker, [source])
    return found


def _cpu_s(broker: Broker, client: str, kind: str, topic: str, count: int, work: Work) -> float:
    arguments = (client, kind, broker.address, topic, work.partition_count, count, work.value_bytes)
    return float(own_load_outcome("benchmarks.load.python_clients", *arguments, seconds_max=SECONDS_MAX)["cpu_s"])


def ratios(runs: Sequence[Mapping[str, float]], other: str) -> list[float]:
    """Odradek's figure divided by the other's, run by run."""
    return [rates[SUBJECT] / rates[other] for rates in runs]


def section(found: Mapping[Work, Sequence[Mapping[str, float]]], where: str, command: str) -> str:
    """The part of the page about clients."""
    lines = [
        "## The client beside others for Python",
        "",
        "Records a second of a core of the client's process, Odradek's divided by the other's in the same run: median (minimum–maximum) of",
        f"the runs ({len(next(iter(found.values())))}) in turns on one node, with the same linger, batches and acknowledgements.",
        f"`{command}` repeats it. {where}.",
        "",
        "| what | ÷ confluent-kafka | ÷ aiokafka |",
        "|---|---|---|",
    ]
    for work, runs in found.items():
        cells = [_cell(ratios(runs, other), work.floors[other]) if other in work.floors else "" for other in OTHERS]
        lines.append(f"| {work.title} | {' | '.join(cells)} |")
    return "\n".join([*lines, ""])


def _cell(found: Sequence[float], floor: float) -> str:
    spread = f" ({min(found):.2f}–{max(found):.2f})" if len(found) > 1 else ""
    return f"{statistics.median(found):.2f}{spread}, floor {floor:g}"


if __name__ == "__main__":
    sys.exit(main())
