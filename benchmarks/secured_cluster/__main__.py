"""Measures twelve ordinary loads on three nodes with authentication and ACLs, on Odradek and then on Apache Kafka. Needs Linux and Go.

    python -m benchmarks.secured_cluster --json FILE [--odradek COMMAND]
    python -m benchmarks.secured_cluster.publish FILE

Each load runs at a fixed low rate for its CPU time per operation, and then at rising rates until its p99 exceeds 100 ms, or 1 s for
transactions. Every result is saved as it arrives, and a load that fails does not stop the others. The exit code is then 1.
Run it on a quiet machine. benchmarks/README.md describes the method.
"""

from __future__ import annotations

import argparse
import resource
import signal
import sys
import tempfile
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from benchmarks.brokers.candidates import KAFKA_NAME
from benchmarks.brokers.clusters import ClusterCandidate, kafka_cluster, odradek_cluster
from benchmarks.brokers.odradek_install import CHECKOUT, InstalledOdradek, NotMeasurable, installed
from benchmarks.command import versions_of
from benchmarks.load.go_programs import go_program
from benchmarks.report import machine
from benchmarks.secured_cluster import measuring, tables
from benchmarks.secured_cluster.generator import PROGRAM
from benchmarks.secured_cluster.loads import LOAD_BY_NAME, LOADS, Load
from benchmarks.secured_cluster.measuring import Effort
from benchmarks.secured_cluster.nodes import JAVA_OPTIONS, running_nodes
from benchmarks.secured_cluster.results import Measurement, Results, read_results
from tests.support import reference_kafka

PRODUCTS: Final = ("odradek", "kafka")
QUICK: Final = Effort(time_ratio=1 / 3, quiet_topics=10, wait_s=120)
# On two cores, Kafka takes about this long for a load with its search, and for a load's cost alone.
LOAD_S: Final = 35
COST_S: Final = 25


@dataclass(frozen=True, slots=True, kw_only=True)
class Run:
    """`started_s` and `end_s` are on the monotonic clock."""

    loads: Sequence[Load]
    effort: Effort
    results: Results
    file: Path
    started_s: float
    end_s: float

    def report(self, text: str) -> None:
        minutes, seconds = divmod(round(time.monotonic() - self.started_s), 60)
        print(f"{minutes:2}:{seconds:02} {text}", flush=True)

    def store(self, product: str, load: Load, measurement: Measurement) -> None:
        self.results.measurements.setdefault(product, {})[load.name] = measurement
        self.results.save(self.file)
        self.report(f"{product}, {load.name}: {tables.progress_text(load, measurement)}")


def main() -> int:
    options = _parse_arguments()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    try:
        odradek = _compiled_install(options.odradek)
        products = _products(options.products, odradek)
        go_program(PROGRAM)
        results = _results(options, odradek, products)
    except NotMeasurable as reason:
        print(f"error: {reason}", file=sys.stderr)
        return 2
    started_s = time.monotonic()
    run = Run(
        loads=[load for load in LOADS if load.name in options.loads],
        effort=QUICK if options.quick else Effort(),
        results=results,
        file=options.json,
        started_s=started_s,
        end_s=started_s + 60 * options.minutes,
    )
    results.save(run.file)
    has_failed = False
    # Deleting thousands of partitions can take minutes, so it happens after all results are saved.
    with tempfile.TemporaryDirectory(prefix="odradek-benchmark-") as directory:
        for index, product in enumerate(products):
            warm_up_s = options.warm_up if product.name == KAFKA_NAME else 0
            try:
                _measure_product(run, product, Path(directory, str(index)), warm_up_s)
            except NotMeasurable as reason:
                print(f"error: {product.name} could not be measured: {reason}", file=sys.stderr)
                has_failed = True
        print(f"\n{tables.performance_section(results)}\n")
        run.report(f"the results are in {run.file}; deleting the nodes' data")
    has_failed |= any(measurement.failure for by_load in results.measurements.values() for measurement in by_load.values())
    return 1 if has_failed else 0


def _parse_arguments() -> argparse.Namespace:
    def names(text: str) -> list[str]:
        return text.split(",")

    parser = argparse.ArgumentParser(
        prog="benchmarks.secured_cluster", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--json", type=Path, required=True, metavar="FILE", help="where the results go")
    parser.add_argument("--odradek", type=Path, metavar="COMMAND", help="a compiled install of this checkout; default: install it")
    parser.add_argument("--loads", type=names, default=list(LOAD_BY_NAME), metavar="NAME,NAME", help=f"of {', '.join(LOAD_BY_NAME)}")
    parser.add_argument("--products", type=names, default=PRODUCTS, metavar="NAME,NAME", help="default: odradek,kafka")
    parser.add_argument("--warm-up", type=float, default=300, metavar="SECONDS", help="Kafka's longest warm-up for a load; default: 300")
    parser.add_argument("--minutes", type=float, default=60, help="shortens the warm-ups and the searches to end by then; default: 60")
    parser.add_argument("--update", action="store_true", help="keep the file's other results, to repeat some loads or one product")
    parser.add_argument("--quick", action="store_true", help="short steps and few quiet partitions, for a trial that cannot be published")
    options = parser.parse_args()
    if unknown := {*options.loads} - {*LOAD_BY_NAME} | {*options.products} - {*PRODUCTS}:
        parser.error(f"unknown load or product: {', '.join(sorted(unknown))}")
    if options.json.exists() != options.update:
        parser.error(f"{options.json} {'does not exist' if options.update else 'exists; choose another file, or add --update'}")
    return options


def _compiled_install(command: Path | None) -> InstalledOdradek:
    if command is None:
        return installed()
    odradek = InstalledOdradek(command.absolute().with_name("python"), machine.commit(CHECKOUT))
    if interpreted := odradek.interpreted_modules():
        raise NotMeasurable(f"these modules are not compiled: {', '.join(interpreted)}; run `make compile`")
    return odradek


def _products(names: Sequence[str], odradek: InstalledOdradek) -> list[ClusterCandidate]:
    products = []
    if "odradek" in names:
        products.append(odradek_cluster(odradek.command, None))
    if "kafka" in names:
        if reason := reference_kafka.missing_reason():
            raise NotMeasurable(f"{reason}; --products odradek measures Odradek alone")
        products.append(kafka_cluster(None, JAVA_OPTIONS))
    return products


def _results(options: argparse.Namespace, odradek: InstalledOdradek, products: Sequence[ClusterCandidate]) -> Results:
    versions = dict(versions_of(odradek, products))
    if not options.update:
        options.json.parent.mkdir(parents=True, exist_ok=True)
        return Results(
            date=machine.today(), machine=machine.description(), commit=odradek.commit, versions=versions, is_trial=options.quick
        )
    results = read_results(options.json)
    if (results.machine, results.is_trial) != (machine.description(), options.quick):
        raise NotMeasurable(f"{options.json} is from another machine, or differs in --quick")
    if "odradek" in options.products and odradek.commit not in results.commit:
        results.commit += f" and {odradek.commit}"
    results.versions |= versions
    return results


def _measure_product(run: Run, product: ClusterCandidate, directory: Path, warm_up_s: float) -> None:
    run.report(f"{product.name}: starting three nodes")
    with running_nodes(product, directory) as nodes:
        measuring.create_user_and_acls(nodes)
        for index, load in enumerate(run.loads):
            later_loads = len(run.loads) - index - 1
            if time.monotonic() < run.end_s:
                started_s = time.monotonic()
                measuring.warm_up(nodes, load, run.effort, end_s=min(started_s + warm_up_s, run.end_s - LOAD_S * (later_loads + 1)))
                run.results.warm_up_s[product.name] = run.results.warm_up_s.get(product.name, 0) + time.monotonic() - started_s
                measurement = measuring.measure(nodes, load, run.effort, search_end_s=run.end_s - COST_S * later_loads)
            else:
                measurement = Measurement(failure="the time limit of --minutes was reached")
            run.store(product.name, load, measurement)


if __name__ == "__main__":
    sys.exit(main())
