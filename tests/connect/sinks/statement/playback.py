"""Plays one history, with a sink into each target. Its relation is a table, a view or a whole source.

At a checkpoint, a sink that claims to have the last commit must be equal. One that does not get there must say why. That is a finding
too, unless the table has values at the limits of their types.
"""

import random
import time
from collections import Counter
from contextlib import ExitStack, closing, suppress

import httpx
import psycopg

from odradek.client import blocking
from tests.connect.copies.statement.oracle import Session
from tests.connect.sinks.statement.generator import MIGRATIONS, Generator, quoted
from tests.connect.sinks.statement.oracle import Expected
from tests.support.polling import Deadline

RELATIONS = ("table", "view", "source")
INCIDENTS = ("outage", "kill", "compaction", "drop_copies", "recreate_source", "restart_tasks", "repair")
STEPS = 3
SETTLE_S = 150
# How long a sink must keep reporting a problem before that counts as its answer.
REPORTED_S = 12
COMPACT_NOW = {"max.compaction.lag.ms": "1", "min.compaction.lag.ms": "0", "min.cleanable.dirty.ratio": "0", "delete.retention.ms": "0"}
EQUAL, REPORTED, STOPPED, SILENT = "equal", "reported a limit", "STOPPED", "SILENT"


class Playback:
    """`verdicts` counts by verdict, and `faults` has the details. `log` has the statements and the incidents."""

    def __init__(self, services, destinations, seed, steps=None):
        self._services, self._destinations, self._name = services, destinations, f"h{seed}"
        self._rng = rng = random.Random(seed)
        self.relation, self._generator = RELATIONS[seed % len(RELATIONS)], Generator(rng, seed)
        self.steps = steps or rng.sample([*rng.choices(MIGRATIONS, k=STEPS), rng.choice(INCIDENTS)], STEPS + 1)
        self._generator.has_limits = steps is None and rng.random() < 0.4
        self._is_aggregate = rng.random() < 0.3
        self.verdicts, self.faults, self.log = Counter(), [], []
        self._copy_names = set()

    def run(self):
        self._url = self._services.create_database("postgres", self._name)
        with ExitStack() as stack:
            self._connection = stack.enter_context(closing(self._services.databases["postgres"].connect(self._name)))
            self._session = stack.enter_context(closing(Session(self._services)))
            self._routes = {kind: stack.enter_context(destination.route()) for kind, destination in self._destinations.items()}
            stack.callback(self._clean_up)
            self._commit(self._generator.setup())
            self._create()
            self._play()

    def _play(self):
        generator = self._generator
        self._check("the first copy")
        for step in self.steps:
            self._note(f"-- {step}")
            if step in INCIDENTS:
                getattr(self, f"_{step}")()
            else:
                self._commit(generator.writes())
                self._commit(getattr(generator, step)())
                self._replace_view()
            self._commit(generator.writes())
            if self._rng.random() < 0.25:
                self._check(step)
        if generator.has_limits:
            self._check("the limits")
            self._commit(generator.remove_limits())
        self._check("the end", is_final=True)

    def _note(self, text):
        self.log.append(f"{time.strftime('%T')} {text}")

    def _commit(self, statements):
        self._note("; ".join(statement[: 90 if statement.startswith("INSERT") else 400] for statement in statements))
        with self._connection.transaction():
            for statement in statements:
                self._connection.execute(statement, prepare=False)

    def _require(self, statement):
        outcome = self._session.until_accepted(statement)
        assert not isinstance(outcome, psycopg.Error), f"{statement}: {outcome}"

    def _view_query(self, table):
        generator = self._generator
        if self._is_aggregate:
            return f"SELECT n, COUNT(*) AS members, AVG({generator.key}) AS mean FROM {table} GROUP BY n"
        return f"SELECT {generator.key}, tag, {', '.join(map(quoted, generator.columns))} FROM {table} WHERE n <> 0"

    def _replace_view(self):
        if self.relation == "view":
            table = f"{self._name}.{self._generator.table}"
            # The view is planned with the columns that the server knows.
            self._require("SET 'ksql.query.read.your.writes' = 'true'")
            self._require(f"SELECT COUNT(*) FROM {table}")
            self._note(statement := f"CREATE OR REPLACE MATERIALIZED VIEW {self._name}_view AS {self._view_query(table)}")
            self._require(statement)

    def _create(self, more_options=""):
        name = self._name
        self._require(f"CREATE SOURCE IF NOT EXISTS {name} FROM '{self._url}'")
        self._replace_view()
        relation = {"table": f"{name}.{self._generator.table}", "view": f"{name}_view", "source": f"SOURCE {name}"}[self.relation]
        naming = f"TABLE_PREFIX = '{name}_'" if self.relation == "source" else f"TABLE_NAME = '{name}_copy'"
        for kind, (url, _) in self._routes.items():
            self._require(f"CREATE SINK IF NOT EXISTS {name}_{kind} FROM {relation} INTO '{url}' WITH ({naming}{more_options})")
        connectors = self._services.worker.request("GET", "/connectors")
        self._connectors = {kind: next(found for found in connectors if found.startswith(f"{name}_{kind}-sink")) for kind in self._routes}

    def _clean_up(self):
        self._require(f"DROP SOURCE IF EXISTS {self._name} CASCADE")
        for destination in self._destinations.values():
            for name in self._copy_names:
                destination.drop(name)
        self._connection.close()
        self._services.drop_database("postgres", self._name)

    def _control(self, method, path, body=None):
        for connector in self._connectors.values():
            self._services.worker.request(method, f"/connectors/{connector}/{path}", body)

    def _outage(self):
        with ExitStack() as stack:
            for _, outage in self._routes.values():
                stack.enter_context(outage())
            for _ in range(3):
                self._commit(self._generator.writes())
                time.sleep(1)

    def _kill(self):
        self._commit(self._generator.writes())
        time.sleep(self._rng.random())
        self._services.kill("worker", unless_killed_after_s=time.monotonic())

    def _restart_tasks(self):
        self._commit(self._generator.writes())
        self._control("POST", "restart?includeTasks=true")

    def _repair(self):
        self._commit(self._generator.writes())
        self._control("POST", "copy/repair", {"tables": []})

    def _drop_copies(self):
        for destination in self._destinations.values():
            for name in self._queries():
                destination.drop(name)
        # No status can know of that before the sink's next inspection.
        self._check("the loss of the copies", trusts_claims=False)

    def _recreate_source(self):
        """The new topics start at offset 0, and have none of the deletes in between."""
        self._require(f"DROP SOURCE IF EXISTS {self._name} CASCADE")
        self._commit(self._generator.writes())
        self._create(", TAKE_OVER = TRUE")

    def _compaction(self):
        """The sinks miss deletes whose tombstones are gone."""
        topics = {table["topic"] for table in self._status(next(iter(self._connectors))).get("tables", ())}
        self._control("PUT", "stop")
        with blocking.Admin(self._services.bootstrap) as admin:
            for _ in range(3):
                self._commit(self._generator.writes())
            admin.alter_topic_settings(list(topics), COMPACT_NOW)
            for _ in range(4):
                time.sleep(1.5)
                self._commit(self._generator.writes())
        self._control("PUT", "resume")

    def _queries(self):
        """PostgreSQL's query for each copy."""
        name, table = self._name, self._generator.table
        queries = {f"{name}_copy": self._view_query(table) if self.relation == "view" else f"SELECT * FROM {table}"}
        if self.relation == "source":
            queries = {f"{name}_{copied}": f"SELECT * FROM {copied}" for copied in (table, "log")}
        self._copy_names |= queries.keys()
        return queries

    def _status(self, kind):
        with suppress(httpx.TransportError):
            if (response := self._services.worker.http.get(f"/connectors/{self._connectors[kind]}/copy")).is_success:
                return response.json()
        return {}

    def _check(self, occasion, *, is_final=False, trusts_claims=True):
        expected = {name: Expected(self._connection, query) for name, query in self._queries().items()}
        written_ms, deadline = time.time() * 1_000, Deadline(SETTLE_S)
        pending, problems_since_s = set(self._destinations), {}

        def difference(kind):
            destination = self._destinations[kind]
            differences = ((name, rows.difference(destination.rows(name), destination)) for name, rows in expected.items())
            return "; ".join(f"{name}: {text}" for name, text in differences if text)

        while pending:
            time.sleep(1)
            for kind in sorted(pending):
                status = self._status(kind)
                problem = status.get("problem", "")
                claims = status.get("phase") == "streaming" and not problem and (status.get("complete_ms") or 0) > written_ms
                if not problem:
                    problems_since_s.pop(kind, None)
                is_reported = problem and time.monotonic() - problems_since_s.setdefault(kind, time.monotonic()) > REPORTED_S
                if not (claims or (is_reported and self._generator.has_limits) or not deadline.is_ahead):
                    continue
                found = difference(kind)
                if found and claims and not trusts_claims and deadline.is_ahead:
                    continue
                pending.remove(kind)
                verdict = self._verdict(claims, found, problem)
                self.verdicts[f"{verdict}{' in the end' * is_final}"] += 1
                if verdict in (STOPPED, SILENT):
                    self.faults.append(f"{verdict} {kind} after {occasion}: {found or 'it is equal'}. Status: {status!s:.900}")
        self._note(f"-- checked after {occasion}")
        assert not any(fault.startswith(STOPPED) for fault in self.faults), "a sink has stopped"

    def _verdict(self, claims, difference, problem):
        if claims:
            return SILENT if difference else EQUAL
        if problem and self._generator.has_limits:
            return REPORTED
        return STOPPED
