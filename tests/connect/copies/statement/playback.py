"""Plays one history against a source that was created with no options."""

import random
import threading
import time
from contextlib import closing, suppress

import psycopg

from tests.connect.application import FAULT, Application, with_limited_lock_waits
from tests.connect.copies.statement.history import INCIDENTS, MIGRATIONS, VIEWS, Generator
from tests.connect.copies.statement.oracle import DATABASE_ERRORS, Oracle, Session

STEPS = 8
APPLICATION_TABLES = ("items", "log", "parted")
PROBES = ("SELECT count(*) FROM {table}", "UPDATE {table} SET n = 0 WHERE id = -1", "DELETE FROM {table} WHERE id = -1")
# The errors of the application's statements that capture could cause: a missing replica identity, a deadlock and a lock timeout.
HARMFUL_STATES = ("55000", "40P01", "55P03", 1213, 1205)


def database_of(seed):
    return ("postgres", "mysql")[seed % 2]


class Playback:
    """`log` has the statements and the incidents."""

    def __init__(self, services, seed, lock_wait_s):
        self._lock_wait_s, self._turn = lock_wait_s, threading.RLock()
        self._services, self._rng, self._kind, self._name = services, random.Random(seed), database_of(seed), f"shop{seed}"
        self._generator = Generator(self._rng, self._kind)
        self._permits = threading.Semaphore(0)
        # When the history last wanted each server killed.
        self._kills_s = {}
        self.log = []

    def run(self):
        """Returns the oracle with its verdicts."""
        url = self._services.create_database(self._kind, self._name)
        with closing(self._connect()) as connection, closing(Session(self._services)) as session:
            self._connection, self._session = connection, session
            self._oracle = Oracle(self._services, connection, random.Random(self._rng.random()))
            self._apply(self._generator.setup())
            with Application(self._connect, APPLICATION_TABLES, self._oracle.faults, self._turn, PROBES, self._permits):
                try:
                    self._require(f"CREATE SOURCE {self._name} FROM '{url}'")
                    with self._oracle:
                        self._play()
                finally:
                    self._require(f"DROP SOURCE IF EXISTS {self._name} CASCADE")
            if self._kind == "postgres":
                slots = connection.execute("SELECT slot_name FROM pg_replication_slots WHERE database = current_database()").fetchall()
                assert slots + connection.execute("SELECT pubname FROM pg_publication").fetchall() == []
        self._services.drop_database(self._kind, self._name)
        return self._oracle

    def _connect(self):
        connection = self._services.databases[self._kind].connect(self._name)
        return with_limited_lock_waits(connection, self._lock_wait_s)

    def _require(self, statement):
        outcome = self._session.until_accepted(statement)
        assert not isinstance(outcome, psycopg.Error), f"{statement}: {outcome}"

    def _play(self):
        rng, oracle = self._rng, self._oracle
        self._apply(self._generator.writes())
        for view in VIEWS:
            self._create_view(view)
        self._exposed_s = time.monotonic()
        for _ in range(STEPS):
            if rng.random() < 0.15:
                self._cause(rng.choice(INCIDENTS))
            with self._turn:
                self._apply(self._generator.migration(rng.choice(MIGRATIONS)))
            self._apply(self._generator.writes())
            if rng.random() < 0.5:
                oracle.check_own_writes(rng.choice(list(oracle.queries)))
        self._replace_rekeyed_views()
        for query in oracle.queries:
            oracle.check_final(query)

    def _create_view(self, view):
        self._require(f"CREATE MATERIALIZED VIEW IF NOT EXISTS {self._definition(view)}")
        self._oracle.queries[f"SELECT * FROM {self._name}_{view}"] = VIEWS[view].format(items="items", log="log")
        self._oracle.note_state()

    def _definition(self, view):
        return f"{self._name}_{view} AS " + VIEWS[view].format(items=f"{self._name}.items", log=f"{self._name}.log")

    def _replace_rekeyed_views(self):
        """A view follows a table to another key only if it keeps its own. Otherwise its error has this remedy."""
        for view, query in VIEWS.items():
            if any(f"{{{table}}}" in query for table in self._generator.rekeyed):
                for table in ("items", "log"):
                    self._oracle.check_final(f"SELECT * FROM {self._name}.{table}")
                self._oracle.check_own_writes(f"SELECT * FROM {self._name}_{view}")
                self._require(f"CREATE OR REPLACE MATERIALIZED VIEW {self._definition(view)}")
                self._oracle.counts["views replaced after a key change"] += 1

    def _apply(self, transactions):
        self._permits.release()
        self._oracle.queries |= {f"SELECT * FROM {self._name}.{name}": f"SELECT * FROM {name}" for name in self._generator.tables}
        for statements in transactions:
            self._oracle.note_state()
            outcome = self._commit(statements)
            self.log.append(f"{time.strftime('%T')} {'; '.join(statement[:200] for statement in statements)}{outcome}")
            time.sleep(self._rng.choice((0, 0, 0.02, 0.2)))
        self._oracle.note_state()

    def _commit(self, statements):
        with self._turn, closing(self._connection.cursor()) as cursor:
            try:
                for statement in ("BEGIN", *statements, "COMMIT"):
                    cursor.execute(statement)
            except DATABASE_ERRORS as error:
                cursor.execute("ROLLBACK")
                if (getattr(error, "sqlstate", None) if self._kind == "postgres" else error.args[0]) in HARMFUL_STATES:
                    self._oracle.faults.append((FAULT, f"{statements}: {error}"))
                return f" -- {str(error).splitlines()[0][:80]}"
        return ""

    def _cause(self, incident):
        self.log.append(f"{time.strftime('%T')} -- {incident}")
        if incident.startswith("kill"):
            server = incident.split()[1]
            self._services.kill(server, unless_killed_after_s=self._kills_s.get(server, self._exposed_s))
            self._kills_s[server] = time.monotonic()
        elif incident == "restart task":
            (name,) = (name for name in self._services.worker.request("GET", "/connectors") if self._name in name.lower())
            self._services.worker.request("POST", f"/connectors/{name}/restart?includeTasks=true")
        else:
            self._disconnect()

    def _disconnect(self):
        """End the source's sessions. In MySQL, that includes the streams of the other histories."""
        with closing(self._connection.cursor()) as cursor:
            if self._kind == "postgres":
                others = "datname = current_database() AND starts_with(application_name, 'odradek')"
                cursor.execute(f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE {others}")
                return
            cursor.execute("SELECT id FROM information_schema.PROCESSLIST WHERE command LIKE 'Binlog Dump%'")
            for (session_id,) in cursor.fetchall():
                with suppress(*DATABASE_ERRORS):
                    cursor.execute(f"KILL {session_id}")
