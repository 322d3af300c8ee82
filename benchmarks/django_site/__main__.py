"""A Django site with django-oscar and Wagtail reads from a followed database, as docs/read-replica.md sets it up.

    python -m benchmarks.django_site [--orders 10000] [--odradek PATH] [--details FILE]

The first run installs the site's libraries into the user's cache. The database has the collation en_US.UTF-8, and a second process of
the site places orders and publishes pages throughout.

1. A customer and an administrator request about 40 pages, and one page of each other view that those link to. The site records its reads.
2. Up to three statements of each shape run on both servers, which must return the same column names, types and text.
3. A shape's cost is the median CPU time of five executions. PostgreSQL's is that of the reader's backend, and Odradek's that of the SQL
   server and its children. The cost of the router's wait for its writes is that of all of Odradek's processes.
4. The comparison continues on the same connections while real migrations are reverted and applied again.
"""

import argparse
import json
import statistics
import sys
import tempfile
from collections import Counter
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from itertools import cycle
from pathlib import Path
from typing import Any, Final

import psycopg

from benchmarks.django_site.replay import Comparison, Server, Statement, Verdict, by_shape, compare
from benchmarks.django_site.site import Site
from benchmarks.follow.follower import DEFAULT_COMMAND, running_follower
from benchmarks.follow.small_reads import server_with_locale, sql_server_id
from benchmarks.report import machine

LOCALE: Final = "en_US.UTF-8"
OWN_WRITES: Final = "-c ksql.query.read.your.writes=true"
# Each application is reverted to this migration. That drops and retypes columns of filled tables, and drops tables.
OLD_MIGRATIONS: Final = {"order": "0012", "basket": "0009", "wagtailcore": "0090"}
MIGRATION_PAUSE_S: Final = 0.1
SAMPLE_COUNT: Final = 3
WAIT_COUNT: Final = 51
SHOWN_COUNT: Final = 5
SHOWN_CHARACTERS: Final = 300


def abbreviated(text: str) -> str:
    """Django's lists of columns are long, and the rest identifies a statement."""
    return text.partition(" FROM ")[2][:SHOWN_CHARACTERS] or text


class Report:
    def __init__(self) -> None:
        self.has_wrong_results = False
        self.details: dict[str, Any] = {}

    def requests(self, requests: Sequence[Mapping[str, Any]]) -> None:
        failures = [request for request in requests if request["error"]]
        print(f"{len(requests) - len(failures)} of {len(requests)} requests succeeded.")
        for request in failures:
            print(f"    {request['url']}: {request['error']}")

    def outcomes(self, outcomes: Counter[str]) -> None:
        print("Checkouts and publications:")
        for outcome, count in outcomes.most_common():
            print(f"    {count} {outcome}", flush=True)

    def comparisons(self, subject: str, comparisons: Sequence[tuple[str, Comparison]]) -> None:
        verdicts = Counter(comparison.verdict for _, comparison in comparisons)
        empty_count = sum(comparison.expected.error is None and not comparison.expected.rows for _, comparison in comparisons)
        print(f"\n{subject}: {len(comparisons):,} comparisons, of which {empty_count:,} have no rows.")
        for verdict in Verdict:
            print(f"    {verdicts[verdict]:,} ({verdicts[verdict] / len(comparisons):.1%}) {verdict.value}")
        faults = {text: comparison for text, comparison in comparisons if comparison.verdict in (Verdict.REJECTED, Verdict.DIFFERENT)}
        for text, comparison in faults.items():
            print(f"  {comparison.found.error or 'DIFFERENT'}\n      {abbreviated(text)}")
        self.details[subject] = {text: repr(comparison) for text, comparison in faults.items()}
        self.has_wrong_results |= verdicts[Verdict.DIFFERENT] > 0
        sys.stdout.flush()

    def costs(self, shapes: Mapping[str, Sequence[str]], own: Server, peer: Server) -> None:
        costs_s = {shape: (own.median_s(texts), peer.median_s(texts)) for shape, texts in shapes.items()}
        ratios = {shape: own_s / peer_s for shape, (own_s, peer_s) in costs_s.items()}
        read_costs_s = [costs_s[shape] for shape, texts in shapes.items() for _ in texts]
        own_total_s, peer_total_s = map(sum, zip(*read_costs_s, strict=True))
        print("\nCPU ÷ PostgreSQL:")
        print(f"    median of {len(read_costs_s):,} reads: {statistics.median(own_s / peer_s for own_s, peer_s in read_costs_s):.1f}")
        print(f"    median of {len(ratios)} shapes: {statistics.median(ratios.values()):.1f}")
        print(f"    sum of all reads: {own_total_s / peer_total_s:.1f} ({own_total_s:.1f} s and {peer_total_s:.1f} s)")
        for shape in sorted(ratios, key=ratios.__getitem__, reverse=True)[:SHOWN_COUNT]:
            print(f"    worst: {ratios[shape]:.0f} ({costs_s[shape][0] * 1_000:.1f} ms) {abbreviated(shape)}", flush=True)
        self.details["costs"] = [[*costs_s[shape], len(texts), texts[0]] for shape, texts in shapes.items()]


def compare_while_migrating(
    site: Site, database: psycopg.Connection[Any], replica: psycopg.Connection[Any], texts: Sequence[str], report: Report
) -> None:
    """The statements that read an application's tables are compared in a loop during its migrations, and once more afterwards."""
    during, after = [], []
    steps = [([name, migration], [name]) for name, migration in OLD_MIGRATIONS.items()]
    steps.append(([], list(OLD_MIGRATIONS)))
    migration_count = 0
    with ThreadPoolExecutor(1) as thread:
        for arguments, applications in steps:
            affected = [text for text in texts if any(f'"{name}_' in text for name in applications)]
            upcoming = cycle(affected)
            migration = thread.submit(site.manage, "migrate", *arguments)
            while not migration.done():
                text = next(upcoming)
                during.append((text, compare(database, replica, text)))
                wait([migration], timeout=MIGRATION_PAUSE_S)
            migration_count += migration.result().count("... OK")
            after += [(text, compare(database, replica, text)) for text in affected]
    report.comparisons(f"During {migration_count} migrations", during)
    report.comparisons("After the migrations of each step", after)


def measure(site: Site, directory: Path, database_url: str, replica_url: str, process_ids: tuple[int, int], report: Report) -> None:
    """`process_ids` are those of the SQL server and of the platform."""
    with (
        psycopg.connect(database_url, autocommit=True) as database,
        psycopg.connect(replica_url, autocommit=True) as lagging,
        psycopg.connect(replica_url, autocommit=True, options=OWN_WRITES) as fresh,
    ):
        # As Django does.
        for connection in (database, lagging, fresh):
            connection.execute("SET TIME ZONE 'UTC'")
        with site.trading() as outcomes:
            site.manage("browse", str(directory / "requests.json"))
            requests = json.loads((directory / "requests.json").read_text())
            report.requests(requests)
            statements = [Statement(**statement) for request in requests for statement in request["statements"]]
            waits = [statement.text for statement in statements if statement.text.startswith("SET ")]
            shapes = by_shape(statement for statement in statements if statement.text not in waits[:1])
            samples = [text for texts in shapes.values() for text in list(dict.fromkeys(texts))[:SAMPLE_COUNT]]
            comparisons = {text: compare(database, fresh, text) for text in samples}
            report.comparisons(f"{len(statements) - len(waits):,} reads of {len(shapes)} shapes", list(comparisons.items()))
            shapes = {shape: texts for shape, texts in shapes.items() if comparisons[texts[0]].found.error is None}
            report.costs(shapes, Server(lagging, process_ids[0]), Server(database, database.info.backend_pid))
            wait_s = Server(lagging, process_ids[1]).median_s(waits, WAIT_COUNT)
            print(f"The router waited {len(waits)} times. A wait costs {wait_s * 1_000:.1f} ms of CPU time.")
        report.outcomes(outcomes)
        # The site's models do not fit the older schemas, so many of these writes fail in PostgreSQL too.
        with site.trading() as outcomes:
            compare_while_migrating(site, database, fresh, [texts[0] for texts in shapes.values()], report)
        report.outcomes(outcomes)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--orders", type=int, default=10_000, help="at least 2,000")
    parser.add_argument("--odradek", default=DEFAULT_COMMAND, help="the command to measure")
    parser.add_argument("--details", type=Path, help="write each difference and the cost of each shape to this JSON file")
    options = parser.parse_args()
    report = Report()
    with tempfile.TemporaryDirectory() as directory, server_with_locale(LOCALE) as server:
        address = f"postgresql://{server.user}@127.0.0.1:{server.port}"
        with psycopg.connect(f"{address}/postgres", autocommit=True) as connection:
            connection.execute(f"CREATE DATABASE shop TEMPLATE template0 LOCALE '{LOCALE}'")
        site = Site(Path(directory), server.port, server.user)
        site.manage("migrate")
        site.manage("fill", str(options.orders))
        with psycopg.connect(f"{address}/shop", autocommit=True) as connection:
            connection.execute("VACUUM ANALYZE")
            # The statistics also list materialized views, which a source does not follow.
            sizes = "SELECT n_live_tup FROM pg_stat_user_tables JOIN pg_class ON oid = relid WHERE relkind = 'r'"
            tables = connection.execute(sizes).fetchall()
        print(f"{machine.description()}\n{len(tables)} tables have {sum(count for (count,) in tables):,} rows.", flush=True)
        with running_follower(options.odradek) as follower:
            follower.follow(f"{address}/shop", len(tables))
            port = follower.ports["--postgres-port"]
            site.use_replica(port)
            process_ids = sql_server_id(follower), follower.process.pid
            measure(site, Path(directory), f"{address}/shop", f"postgresql://app@127.0.0.1:{port}/shop", process_ids, report)
    if options.details is not None:
        options.details.write_text(json.dumps(report.details))
    return int(report.has_wrong_results)


if __name__ == "__main__":
    sys.exit(main())
