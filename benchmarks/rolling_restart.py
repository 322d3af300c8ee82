"""A rolling restart of three nodes, as Java, librdkafka and franz-go applications see it. Exits with 1 if a record is lost.

python -m benchmarks.rolling_restart [--only odradek|kafka] [--odradek COMMAND] [--keep DIRECTORY]
"""

from __future__ import annotations

import argparse
import shutil
import signal
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from benchmarks.brokers import clusters, odradek_install
from benchmarks.brokers.clusters import Cluster, ClusterCandidate
from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.load import restart_load
from benchmarks.load.restart_load import WRITERS, Application, Program, wait_until
from benchmarks.report import machine
from odradek.cli.cluster.status import incomplete_partitions
from odradek.client import ClientError
from odradek.client.blocking import Admin
from tests.support import reference_kafka

SETTINGS: Final = {
    **clusters.SETTINGS,
    "offsets.topic.num.partitions": "6",
    "transaction.state.log.num.partitions": "6",
    "share.coordinator.state.topic.num.partitions": "6",
}
SETTLE_S: Final = 3
TITLES: Final = {
    "producer": "idempotent producer",
    "transactions": "transactional producer",
    "classic": "classic group",
    "consumer": "consumer group (KIP-848)",
    "share": "share group",
}
METHOD: Final = f"""\
Three combined nodes get SIGTERM and start again in turn. The next one follows {SETTLE_S} s after all replicas are in sync and all clients
have made progress. Topics have three partitions, internal topics six, and clients their default timeouts and backoffs. Producers write one
record to each partition, wait for the result, and sleep 50 ms. Consumers commit or acknowledge after each poll. An error is a failed call
or callback. A pause is the longest time without a new record in one partition, so a consumer's pause includes its producer's."""


@dataclass(frozen=True, slots=True)
class Result:
    """`errors` and `pauses_s` are by client and role."""

    errors: Mapping[tuple[str, str], list[str]]
    pauses_s: Mapping[tuple[str, str], float]
    records_count: int
    lost_count: int
    repeated_count: int
    duration_s: float


def bootstrap_of(cluster: Cluster) -> str:
    return ",".join(f"{cluster.host}:{node.port}" for node in cluster.nodes)


def is_in_sync(cluster: Cluster) -> bool:
    try:
        with Admin(bootstrap_of(cluster)) as admin:
            found = admin.describe_topics(None)
    except ClientError:
        return False
    return len(found.brokers) == len(cluster.nodes) and not incomplete_partitions(found)


def wait_for_progress(applications: list[Application]) -> None:
    now_s = time.monotonic()
    for application in applications:
        application.wait_for_progress(now_s)


@contextmanager
def cluster_under_load(
    candidate: ClusterCandidate, programs: Mapping[str, Program], directory: Path
) -> Iterator[tuple[Cluster, list[Application]]]:
    """Start a cluster and the applications. After the block, the consumers read the remaining records."""
    with ExitStack() as stack:
        cluster = candidate.start(directory)
        stack.callback(cluster.kill)
        wait_until(lambda: is_in_sync(cluster), "the cluster to start")
        bootstrap = bootstrap_of(cluster)
        applications = [stack.enter_context(closing(Application(*named, bootstrap, directory))) for named in programs.items()]
        wait_for_progress(applications)
        yield cluster, applications
        for application in applications:
            application.finish()


def measure(candidate: ClusterCandidate, programs: Mapping[str, Program], directory: Path) -> Result:
    with cluster_under_load(replace(candidate, settings=SETTINGS), programs, directory) as (cluster, applications):
        time.sleep(SETTLE_S)
        start_s = time.monotonic()
        for node in cluster.nodes:
            print(f"restarting node {node.node_id} of {candidate.name}", file=sys.stderr)
            node.end(signal.SIGTERM)
            cluster.start_node(node)
            wait_until(lambda: is_in_sync(cluster), f"node {node.node_id} to rejoin the ISR")
            try:
                wait_for_progress(applications)
            except NotMeasurable as reason:
                # A stalled client is a result: it appears as a pause.
                print(f"warning: {reason}", file=sys.stderr)
            time.sleep(SETTLE_S)
        end_s = time.monotonic()
    roles = {(application.name, role): observed for application in applications for role, observed in application.roles.items()}
    return Result(
        errors={key: [text for at_s, text in observed.errors if at_s > start_s] for key, observed in roles.items()},
        pauses_s={key: observed.longest_pause_s(start_s, end_s) for key, observed in roles.items()},
        records_count=sum(len(observed.records) for (_, role), observed in roles.items() if role in WRITERS),
        lost_count=sum(application.lost_count() for application in applications),
        repeated_count=sum(observed.repeated_count for observed in roles.values()),
        duration_s=end_s - start_s,
    )


def report_lines(results: Mapping[str, Result]) -> Iterator[str]:
    yield "| client | " + " | ".join(f"{name}: errors | {name}: longest pause" for name in results) + " |"
    yield "|---|" + "--:|--:|" * len(results)
    for client, role in next(iter(results.values())).errors:
        cells = (f"{len(result.errors[client, role])} | {result.pauses_s[client, role]:.2f} s" for result in results.values())
        yield f"| {client}, {TITLES[role]} | {' | '.join(cells)} |"
    totals = (f"{sum(map(len, result.errors.values()))} | {max(result.pauses_s.values()):.2f} s" for result in results.values())
    yield f"| all | {' | '.join(totals)} |"
    yield f"\n{METHOD}\n{machine.description()}; {machine.today()}; one run.\n"
    for name, result in results.items():
        yield (
            f"- {name} took {result.duration_s:.0f} s. Of {result.records_count:,} acknowledged records, {result.lost_count} were lost "
            f"and {result.repeated_count} were delivered again."
        )
        for (client, role), errors in result.errors.items():
            yield from (f"  - {client}, {TITLES[role]} ({count}): `{text}`" for text, count in Counter(errors).items())


def _measure_all(options: argparse.Namespace, directory: Path) -> Iterator[tuple[str, Result]]:
    if reason := reference_kafka.missing_reason() or (None if shutil.which("go") else "there is no go on the path"):
        raise NotMeasurable(reason)
    candidates = {}
    if options.only != "kafka":
        command = options.odradek or odradek_install.installed(allow_interpreted=False).command
        candidates["odradek"] = clusters.odradek_cluster(command.absolute(), None)
    if options.only != "odradek":
        candidates["kafka"] = clusters.kafka_cluster(None)
    programs = {"Java": restart_load.java(), "librdkafka": restart_load.librdkafka(), "franz-go": restart_load.franz_go(directory)}
    for folder, candidate in candidates.items():
        yield candidate.name, measure(candidate, programs, directory / folder)


def main() -> int:
    parser = argparse.ArgumentParser(prog="benchmarks.rolling_restart", description=__doc__)
    parser.add_argument("--only", choices=("odradek", "kafka"), help="measure one product")
    parser.add_argument("--odradek", type=Path, metavar="COMMAND", help="an installed odradek, instead of installing this checkout")
    parser.add_argument("--keep", type=Path, metavar="DIRECTORY", help="a new directory in which the data and the logs are kept")
    options = parser.parse_args()
    results: dict[str, Result] = {}
    try:
        with tempfile.TemporaryDirectory(prefix="odradek-benchmark-") as temporary:
            # The first result is printed even if the second measurement fails.
            results.update(_measure_all(options, Path(options.keep or temporary).absolute()))
    except NotMeasurable as reason:
        print(f"error: {reason}", file=sys.stderr)
        return 2
    finally:
        if results:
            print("\n".join(report_lines(results)))
    return 1 if any(result.lost_count for result in results.values()) else 0


if __name__ == "__main__":
    sys.exit(main())
