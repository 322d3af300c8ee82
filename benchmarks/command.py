"""The options, brokers and output that the benchmark commands share. A command measures its rows with `run_rows`."""

from __future__ import annotations

import argparse
import json
import shutil
import sys
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Final

from benchmarks.brokers import odradek_install
from benchmarks.brokers.candidates import KAFKA_NAME, Candidate, KafkaCandidate, OdradekCandidate, candidate_at
from benchmarks.brokers.odradek_install import InstalledOdradek, NotMeasurable
from benchmarks.brokers.session import Effort, Session
from benchmarks.measuring import measure_rows
from benchmarks.report import machine
from benchmarks.report.comparison import Report
from benchmarks.report.table import text_table
from benchmarks.rows.row import Row
from tests.support import reference_kafka

SETTINGS: Final = {
    # Apache Kafka ignores it. Neither product then syncs; `durable` measures Odradek's default.
    "write.caching": "true",
    # Topics are removed after each measurement; a minute of their files in the page cache would disturb the next ones.
    "log.segment.delete.delay.ms": "1000",
    # The default, which nodes for trying out set to none on both sides: then it is chance how often a group of many members rebalances.
    "group.initial.rebalance.delay.ms": "3000",
}
INTERPRETED: Final = {"ODRADEK_PURE": "1"}
BROKER_PROCESSOR: Final = 0
LOAD_PROCESSOR: Final = 1
RUNS_DEFAULT: Final = 3

# The rows that the options of a command ask for.
RowsOf = Callable[[argparse.Namespace], Sequence[Row]]


@dataclass(frozen=True, slots=True)
class Compared:
    """How the two products are started, each on one processor where one is given: `odradek` from its installed command."""

    odradek: Callable[[Path, int | None], Candidate]
    kafka: Callable[[int | None], Candidate]


NODES: Final = Compared(
    lambda command, processor: OdradekCandidate([str(command)], pinned_to=processor, settings=SETTINGS),
    lambda processor: KafkaCandidate(pinned_to=processor, settings=SETTINGS),
)


def run_rows(
    module: str,
    documentation: str | None,
    add_arguments: Callable[[argparse.ArgumentParser], None],
    rows_of: RowsOf,
    compared: Compared = NODES,
) -> int:
    """The command of a module that measures rows of its own: how each is measured and reported is the same."""
    parser = argparse.ArgumentParser(prog=module, description=documentation, formatter_class=argparse.RawDescriptionHelpFormatter)
    add_common_arguments(parser)
    add_arguments(parser)
    options = parser.parse_args()
    try:
        report = report_of(rows_of(options), options, compared)
    except NotMeasurable as reason:
        print(f"error: {reason}", file=sys.stderr)
        return 2
    if options.json is not None:
        options.json.write_text(json.dumps(asdict(report), indent=1, default=lambda better: better.value))
    return print_report(report)


def add_common_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--against",
        default="kafka",
        metavar="LIST",
        help="kafka, HOST:PORT, or the path of another odradek command; none for Odradek alone",
    )
    parser.add_argument("--runs", type=int, default=RUNS_DEFAULT, help=f"how often each row is measured in turns; default: {RUNS_DEFAULT}")
    parser.add_argument("--quick", action="store_true", help="a quarter of the time and of the data, to try out; no figures to quote")
    parser.add_argument("--json", type=Path, metavar="FILE", help="write everything that was measured")
    parser.add_argument("--interpreted", action="store_true", help="measure Odradek without its compiled modules")
    parser.add_argument("--odradek", type=Path, metavar="COMMAND", help="an installed odradek, instead of installing this checkout")
    parser.add_argument("--pin", action="store_true", help="the brokers on one processor, our load on another one")
    parser.add_argument("--directory", type=Path, help="where the data goes; default: a temporary directory")


def report_of(rows: Sequence[Row], options: argparse.Namespace, compared: Compared = NODES, *, must_finish: bool = False) -> Report:
    """Measure `rows`. After Ctrl-C the report has the completed rows, unless `must_finish` is set.

    Raises:
        NotMeasurable: nothing can be compared as asked.
    """
    if options.runs < 1:
        raise NotMeasurable("--runs must be positive")
    odradek = _odradek(options)
    command = odradek.command
    processor = BROKER_PROCESSOR if options.pin else None
    subject = compared.odradek(command, processor)
    pure = OdradekCandidate([str(command)], variables=INTERPRETED, pinned_to=processor, settings=SETTINGS)
    if options.interpreted:
        subject = pure
    others = _others(options.against, compared, processor)
    directory = Path(tempfile.mkdtemp(prefix="odradek-benchmark-", dir=options.directory))
    effort = Effort(is_quick=options.quick, load_processor=LOAD_PROCESSOR if options.pin else None)
    sessions = [Session(subject, directory / "odradek", effort, {"pure": pure})]
    sessions += [Session(other, directory / f"other-{index}", effort) for index, other in enumerate(others)]
    began = time.monotonic()
    try:
        results = measure_rows(rows, sessions, options.runs)
    except KeyboardInterrupt:
        raise NotMeasurable("interrupted before there was anything to report") from None
    finally:
        for session in sessions:
            session.close()
        shutil.rmtree(directory, ignore_errors=True)
    if must_finish and len(results) < len(rows):
        raise NotMeasurable("interrupted")
    print(f"measured in {(time.monotonic() - began) / 60:.1f} minutes", file=sys.stderr)
    return Report(
        measured=subject.name,
        against=[other.name for other in others],
        machine=machine.description(),
        date=machine.today(),
        runs=options.runs,
        versions=versions_of(odradek, others),
        rows=results,
    )


def _odradek(options: argparse.Namespace) -> InstalledOdradek:
    if options.odradek is None:
        return odradek_install.installed(allow_interpreted=options.interpreted)
    odradek = InstalledOdradek(options.odradek.absolute().with_name("python"))
    interpreted = odradek.interpreted_modules()
    if interpreted and not options.interpreted:
        raise NotMeasurable(f"these modules are not compiled: {', '.join(interpreted)}; --interpreted measures all the same")
    return odradek


def _others(text: str, compared: Compared, processor: int | None) -> list[Candidate]:
    found: list[Candidate] = []
    for name in filter(None, (part.strip() for part in text.split(","))):
        if name == "none":
            continue
        if "/" in name and Path(name).is_file():
            found.append(OdradekCandidate([name], name="Other Odradek", pinned_to=processor, settings=SETTINGS))
            continue
        if name != "kafka":
            found.append(candidate_at(name))
            continue
        if (reason := reference_kafka.missing_reason()) is not None:
            raise NotMeasurable(f"{reason}; --against none measures Odradek alone")
        reference_kafka.fetch()
        found.append(compared.kafka(processor))
    return found


def versions_of(odradek: InstalledOdradek, others: Sequence[Candidate]) -> Mapping[str, str]:
    versions = {
        "Odradek": machine.first_line([str(odradek.command), "version"]).removeprefix("odradek ").split()[0].rstrip(","),
        "Python": machine.first_line([str(odradek.python), "-V"]).removeprefix("Python "),
    }
    if odradek.commit != machine.UNKNOWN:
        versions["commit"] = odradek.commit
    if any(other.name == KAFKA_NAME for other in others):
        versions["Apache Kafka"] = reference_kafka.KAFKA_VERSION
        versions["Java"] = machine.first_line(["java", "--version"])
    return versions


def print_report(report: Report) -> int:
    """Print the tables. Returns 1 if a measurement failed."""
    print(f"{report.machine}; {report.date}; {report.runs} runs")
    for against in report.against or ["nothing"]:
        print(f"\n{text_table(report, against)}", end="")
    return 1 if any(row.failures for row in report.rows) else 0
