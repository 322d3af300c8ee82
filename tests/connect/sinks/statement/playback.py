"""Plays a *round* of histories. Each is one table with its own types, writes and migrations. They share a database and its incidents.

Seven sinks copy the whole source, one into each target. Some histories also have a sink of their table, or of a view of it.
In every round, the targets' `Owner` restores and alters the copies. After each stage, a `Watch` judges them until all are equal.
"""

import asyncio
import random
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from functools import partial
from typing import NamedTuple

import httpx
import psycopg

from odradek.client import Admin, blocking
from odradek.services.upstream.source_topics import SourceTopics, has_gaps
from tests.connect.cdc.catalog.every_type import POSTGRES_SETUP
from tests.connect.copies.statement.oracle import OWN_WRITES, Session
from tests.connect.differential.servers import wait
from tests.connect.sinks.statement.generator import Generator
from tests.connect.sinks.statement.late_failures import Failures
from tests.connect.sinks.statement.oracle import Expected
from tests.connect.sinks.statement.owner import Owner
from tests.connect.sinks.statement.watch import SILENT, STOPPED, Watch
from tests.support.polling import Deadline
from tests.support.runnable_clock import RunnableClock

# Each incident follows a migration of every table. A round has all of the first three, and two of the others.
EVERY_ROUND = ("owner", "compaction", "recreate_source")
IN_TURN = ("outage", "kill", "drop_copies", "restart_tasks", "repair")
INCIDENTS = (*EVERY_ROUND, *IN_TURN)
SETTLE_S = 420
SETTLE_S_PER_HISTORY = 10
COMPACT_NOW = {"max.compaction.lag.ms": "1", "min.compaction.lag.ms": "0", "min.cleanable.dirty.ratio": "0", "delete.retention.ms": "0"}


class Sink(NamedTuple):
    """`relation` is source, table or view. Only a sink of the whole source has no `history`."""

    name: str
    kind: str
    relation: str
    history: Generator | None


class Copy(NamedTuple):
    sink: Sink
    history: Generator
    name: str
    query: str
    # Whether it is the history's second table.
    is_keyless: bool = False

    @property
    def id(self):
        """It stays the same when the table is renamed."""
        return self.sink.name, self.history.seed, self.is_keyless

    @property
    def is_whole_table(self):
        """Whether it has all rows and columns of the history's first table."""
        return self.sink.relation != "view" and not self.is_keyless

    @property
    def has_price(self):
        return self.is_whole_table or not (self.is_keyless or self.history.is_aggregate)


class Round:
    """`verdicts` counts copies. `faults` has the details by seed, and `log` the incidents."""

    def __init__(self, services, destinations, seeds, incidents=None, report=print, settle_s=None):
        self._services, self._destinations, self._name, self._report = services, destinations, f"r{seeds[0]}", report
        self._rng = random.Random(seeds[0])
        self.histories = [Generator(seed) for seed in seeds]
        # Consecutive rounds have all incidents.
        first = seeds[0] // len(seeds) * 2
        self._incidents = incidents or self._rng.sample([*EVERY_ROUND, *(IN_TURN[(first + step) % len(IN_TURN)] for step in range(2))], 5)
        self._sinks = [Sink(f"{self._name}_{kind}", kind, "source", None) for kind in destinations]
        for history, kind in zip(self.histories, self._rng.sample(list(destinations), len(destinations)), strict=False):
            self._sinks.append(Sink(f"{self._name}_of{history.seed}", kind, "view" if history.seed % 3 else "table", history))
        self.verdicts, self.faults = Counter(), {}
        self._settle_s = settle_s or SETTLE_S + SETTLE_S_PER_HISTORY * len(seeds)
        self._copy_names = set()
        self.owner = Owner(destinations, partial(self._request, kind="repair"))
        # How long a copy was RUNNING at most, although its owner had changed it.
        self.longest_delay_s = 0.0

    def run(self):
        self._url = self._services.create_database("postgres", self._name)
        with ExitStack() as stack:
            self._connection = stack.enter_context(closing(self._services.databases["postgres"].connect(self._name)))
            self._routes = {kind: stack.enter_context(destination.route()) for kind, destination in self._destinations.items()}
            stack.callback(self._clean_up)
            self._connection.execute("; ".join(POSTGRES_SETUP))
            self._commit(Generator.setup)
            self._create()
            self._play()

    def _play(self):
        self._check("the first copy")
        for incident in self._incidents:
            self._commit(Generator.writes)
            self._commit(Generator.migration)
            self._commit(Generator.writes)
            self._replace_views()
            self._note(incident)
            getattr(self, f"_{incident}")()
            self._commit(Generator.writes)
        self._check("the last migration")
        self._commit(Generator.add_limits)
        self._check("values at the limits", has_limits=True)
        self._commit(Generator.remove_limits)
        self._check("the end")

    def _note(self, text):
        self._report(f"{time.strftime('%T')} round {self._name}: {text}")

    def _commit(self, generate, histories=None):
        """One transaction for each history."""
        for history in self.histories if histories is None else histories:
            statements = generate(history)
            history.log.append(
                f"{time.strftime('%T')} {'; '.join(text[: 60 if text.startswith('INSERT') else 400] for text in statements)}"
            )
            with self._connection.transaction():
                for statement in statements:
                    self._connection.execute(statement, prepare=False)
        self.owner.on_commit(self._connection)

    def _require(self, *statements):
        with closing(Session(self._services, OWN_WRITES)) as session:
            for statement in statements:
                # The source repairs the tables of all histories after their migrations, which can take longer than one attempt.
                deadline = Deadline(self._settle_s)
                while isinstance(outcome := session.until_accepted(statement), psycopg.Error) and deadline.is_ahead:
                    self._note(f"still retrying {statement:.80}: {str(outcome).splitlines()[0]}")
                assert not isinstance(outcome, psycopg.Error), f"{statement}: {outcome}"

    def _each(self, function, sinks):
        with ThreadPoolExecutor(len(self._sinks)) as pool:
            list(pool.map(function, sinks))

    def _replace_views(self):
        def replace(sink):
            table = f"{self._name}.{sink.history.table}"
            # The read waits until the server knows the table's last migration.
            definition = f"{sink.name}_view AS {sink.history.view_query(table)}"
            self._require(f"SELECT COUNT(*) FROM {table}", f"CREATE OR REPLACE MATERIALIZED VIEW {definition}")

        self._each(replace, [sink for sink in self._sinks if sink.relation == "view"])

    def _create(self, more_options=""):
        def create(sink):
            relation, naming = f"SOURCE {self._name}", f"TABLE_PREFIX = '{self._name}_'"
            if sink.history is not None:
                relation = f"{sink.name}_view" if sink.relation == "view" else f"{self._name}.{sink.history.table}"
                naming = f"TABLE_NAME = '{sink.name}'"
            url = self._routes[sink.kind].url
            self._require(f"CREATE SINK IF NOT EXISTS {sink.name} FROM {relation} INTO '{url}' WITH ({naming}{more_options})")

        self._require(f"CREATE SOURCE IF NOT EXISTS {self._name} FROM '{self._url}'")
        self._replace_views()
        self._each(create, self._sinks)
        self._connectors = {name.partition("-sink-")[0]: name for name in self._services.worker.request("GET", "/connectors")}
        self._note("created the sinks")

    def _clean_up(self):
        self._require(f"DROP SOURCE IF EXISTS {self._name} CASCADE")
        for kind, name in self._copy_names:
            self._destinations[kind].drop(name)
        self._connection.close()
        self._services.drop_database("postgres", self._name)

    def _control(self, method, path, body=None):
        self._each(
            lambda sink: self._services.worker.request(method, f"/connectors/{self._connectors[sink.name]}/{path}", body), self._sinks
        )

    def _outage(self):
        with ExitStack() as stack:
            for route in self._routes.values():
                stack.enter_context(route.outage())
            for _ in range(3):
                self._commit(Generator.writes)
                time.sleep(2)

    def _kill(self):
        self._commit(Generator.writes)
        time.sleep(self._rng.uniform(0, 3))
        self._services.kill("worker", unless_killed_after_s=time.monotonic())

    def _restart_tasks(self):
        self._control("POST", "restart?includeTasks=true")

    def _repair(self):
        self._control("POST", "copy/repair", {"tables": []})

    def _drop_copies(self):
        for copy in self._copies():
            if self._rng.random() < 0.3:
                self.owner.drop(copy)

    def _owner(self):
        """The sinks write despite constraints, timeouts and late failures. Then the owner restores and alters the copies."""
        self._check("the owner's backups")
        self._each(self._compare, [sink for sink in self._sinks if self.owner.administrators[sink.kind].acts])
        migrating = [history for history in self.histories if self._rng.random() < 0.3]
        with ExitStack() as stack:
            stack.callback(self.owner.finish)
            self.owner.prepare(self._copies(), self._connection, migrating)
            self._fail_writes_late(migrating)
            self.owner.damage(self._copies())
            # These writes can replace the rows that would have revealed a restore.
            self._commit(Generator.writes, [history for history in self.histories if self._rng.random() < 0.5])
            self._check("the owner's changes")

    def _compare(self, sink):
        """Otherwise the sink's first whole check could find a restore, which its next one would find only ten minutes later."""
        self._request(sink, "verify")
        wait(lambda: (self._status(sink).get("job") or {}).get("state") == "done", f"the comparison of {sink.name}", self._settle_s)

    def _fail_writes_late(self, migrating):
        failures = {kind: Failures(random.Random(self._rng.random())) for kind in self._routes}
        with ExitStack() as stack:
            for kind, route in self._routes.items():
                # A timeout applies to new connections.
                with route.outage():
                    stack.enter_context(route.late_failures(failures[kind]))
            self._commit(Generator.writes)
            time.sleep(2)
            self._commit(Generator.migration, migrating)
            self._commit(Generator.writes)
            self._replace_views()
            self._check("timeouts and late failures")
        self.owner.counts.update({f"late failure in {kind}": found.count for kind, found in failures.items() if found.count})

    def _recreate_source(self):
        """The new topics start at offset 0, and have none of the deletes in between."""
        # A takeover rejects a database table whose columns are from before a migration.
        self._check("the old source")
        self._require(f"DROP SOURCE IF EXISTS {self._name} CASCADE")
        self._commit(Generator.writes)
        self._create(", TAKE_OVER = TRUE")

    def _compaction(self):
        """The sinks miss deletes whose tombstones are gone. They report those rows, and the owner repairs them."""
        self.owner.has_expiring_tombstones = True
        topics = {table["topic"] for sink in self._sinks for table in self._status(sink).get("tables", ()) if table["phase"] != "dropped"}
        # A view that has missed a tombstone rightly fails until it is rebuilt, so its input keeps them.
        topics -= {f"{self._name}.public.{sink.history.table}" for sink in self._sinks if sink.relation == "view"}
        self._control("PUT", "stop")
        self._commit(Generator.writes)
        with blocking.Admin(self._services.bootstrap) as admin:
            admin.alter_topic_settings(list(topics), COMPACT_NOW)
            # A write rolls the segment. The first cleaning marks the tombstones, and the second removes them.
            for _ in range(3):
                time.sleep(2)
                self._commit(Generator.writes)
            wait(lambda: 2 * self._compacted_count(topics) > len(topics), "the cleaner")
            self._note(f"{self._compacted_count(topics)} of {len(topics)} topics are compacted")
            # A sink judges from this setting whether it may have missed a tombstone, so it stays.
            admin.alter_topic_settings(list(topics), dict.fromkeys(COMPACT_NOW.keys() - {"delete.retention.ms"}))
        self._control("PUT", "resume")

    def _compacted_count(self, topics):
        async def count():
            async with Admin(self._services.bootstrap) as admin:
                reader = SourceTopics(admin)
                await reader.describe(topics)
                ranges = {partition: range(end) for partition, end in (await reader.ends(topics)).items() if end}
                return sum(map(has_gaps, await reader.fetch(ranges)))

        return asyncio.run(count())

    def _copies(self):
        copies = []
        for sink in self._sinks:
            if (history := sink.history) is not None:
                query = history.view_query(history.table) if sink.relation == "view" else f"SELECT * FROM {history.table}"
                copies.append(Copy(sink, history, sink.name, query))
                continue
            for history in self.histories:
                copies += [
                    Copy(sink, history, f"{self._name}_{table}", f"SELECT * FROM {table}", is_keyless=table != history.table)
                    for table in history.tables
                ]
        self._copy_names |= {(copy.sink.kind, copy.name) for copy in copies}
        return copies

    def _status(self, sink):
        with suppress(httpx.TransportError):
            if (response := self._services.worker.http.get(f"/connectors/{self._connectors[sink.name]}/copy")).is_success:
                return response.json()
        return {}

    def _request(self, sink, kind):
        """Start a comparison or a repair."""
        self._services.worker.request("POST", f"/connectors/{self._connectors[sink.name]}/copy/{kind}", {"tables": []})

    def _check(self, occasion, *, has_limits=False):
        copies = [copy for copy in self._copies() if copy.history.has_limits or not has_limits]
        expected = {query: Expected(self._connection, query) for query in {copy.query for copy in copies}}
        with RunnableClock(self._services.worker.process.pid) as clock:
            watch = Watch(expected, self.owner, self._status, partial(self._request, kind="verify"), clock, has_limits=has_limits)
            for copy, verdict, details in watch.verdicts(copies, self._settle_s):
                self.verdicts[occasion, verdict] += 1
                if verdict in (STOPPED, SILENT):
                    acts = ", ".join(self.owner.acts.get(copy.id, ["nothing"]))
                    fault = f"{verdict} {copy.sink.kind} {copy.name} at {occasion}, after {acts}: {details}"
                    self.faults.setdefault(copy.history.seed, []).append(fault)
                    self._note(fault)
                    # A change of the owner that was never repaired should not delay every later check.
                    if copy.id in self.owner.unnoticed or verdict == STOPPED:
                        self.owner.drop(copy)
        self.longest_delay_s = max(self.longest_delay_s, watch.longest_delay_s)
        self._note(f"checked {occasion}")
