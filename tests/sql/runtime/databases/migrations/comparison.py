"""Compares views with those of their database, during generated histories of migrations, writes and restarts.

In PostgreSQL, each view is also a plain view, which follows renames. Where that blocks a migration, its stored definition is created
again afterwards. MySQL's views follow nothing, so its oracle is the query with the current names.

After each step, a read of own writes must equal the database, without any statement for the view. Only a view whose column was replaced
must fail instead, until CREATE OR REPLACE. Meanwhile, every read of a view, stacked or not, must fail or equal an earlier state.
"""

import argparse
import os
import random
import sys
import threading
import time
import traceback
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import psycopg

from tests.connect.copies.statement.oracle import OWN_WRITES, SETTLE_S, Session, database_result
from tests.connect.copies.statement.services import running
from tests.sql.runtime.databases.migrations.history import VIEWS, Generator
from tests.support.polling import Deadline

STEPS = 5
VIEW_COUNT = 3
READ_PAUSE_S = 0.3
# These errors end without a statement. Any other one is a fault, unless a server was killed.
TRANSIENT = ("is being planned again", "Run the query again", "replaced during the query", "within", "is not complete", "has not caught up")
# A read of own writes gives only this reason for a view that has also stopped, as after a rename of its key.
HAS_FAILED = "is paused or has failed"


class Playback:
    """`log` has the statements and the incidents."""

    def __init__(self, services, seed, kind, *, steps=STEPS, kill_share=0.0):
        self._services, self._kind, self._steps, self._kill_share = services, kind, steps, kill_share
        self._rng, self._name = random.Random(seed), f"store{seed}"
        self._is_postgres = kind == "postgres"
        self._generator = Generator(self._rng, is_postgres=self._is_postgres)
        self._views = self._chosen_views()
        # By view, the results that the database has had, and those that were read meanwhile.
        self._states, self._seen = defaultdict(set), defaultdict(set)
        self._has_ended = threading.Event()
        self.log, self.faults, self.counts = [], [], Counter()

    def _chosen_views(self):
        names = self._rng.sample([name for name, view in VIEWS.items() if self._is_postgres or not view.is_postgres_only], VIEW_COUNT)
        for name in names:
            if VIEWS[name].parent not in (None, *names):
                names.append(VIEWS[name].parent)
        return [name for name in VIEWS if name in names]

    def run(self):
        url = self._services.create_database(self._kind, self._name)
        self._database = self._services.databases[self._kind].connect(self._name)
        self._session = Session(self._services, OWN_WRITES)
        reader = threading.Thread(target=self._keep_reading)
        with closing(self._database), closing(self._session):
            self._commit(self._generator.setup())
            try:
                self._require(f"CREATE SOURCE {self._name} FROM '{url}'")
                for view in self._views:
                    self._create(view)
                self._compare()
                reader.start()
                for _ in range(self._steps):
                    if not self.faults:
                        self._step()
            finally:
                self._has_ended.set()
                if reader.is_alive():
                    reader.join()
                self._require(f"DROP SOURCE IF EXISTS {self._name} CASCADE")
        self._services.drop_database(self._kind, self._name)
        for view, results in self._seen.items():
            self.faults += [f"{view} had a result that its database never had: {result}" for result in results - self._states[view]]

    def _require(self, statement):
        self.log.append(f"{time.strftime('%T')} odradek: {statement}")
        outcome = self._session.until_accepted(statement)
        assert not isinstance(outcome, psycopg.Error), f"{statement}: {outcome}"

    def _query(self, view, prefix=""):
        return self._generator.render(VIEWS[view].template, prefix=prefix, views=f"{self._name}_")

    def _create(self, view):
        name, definition = f"{self._name}_{view}", VIEWS[view]
        if self._is_postgres:
            self._database.execute(f"DROP VIEW IF EXISTS {name}; CREATE VIEW {name} AS {self._query(view)}")
        self._note_states()
        noun = "VIEW" if definition.is_plain else "MATERIALIZED VIEW"
        self._require(f"CREATE OR REPLACE {noun} {name} {definition.properties} AS {self._query(view, f'{self._name}.')}")
        if definition.index:
            self._require(f"CREATE INDEX IF NOT EXISTS {name}_index ON {name} ({definition.index})")

    def _expected(self, view, condition=""):
        """The rows, and in PostgreSQL the names of the columns."""
        if self._is_postgres:
            return database_result(self._database, f"SELECT * FROM {self._name}_{view} {condition}")
        queries = ", ".join(f"{self._name}_{name} AS ({self._query(name)})" for name in self._views)
        return self._comparable(database_result(self._database, f"WITH {queries} SELECT * FROM {self._name}_{view} {condition}"))

    def _comparable(self, result):
        return result if self._is_postgres or result is None else result._replace(columns=())

    def _note_states(self):
        for view in self._views:
            self._states[view].add(self._expected(view))

    def _commit(self, statements):
        self.log.append(f"{time.strftime('%T')} {'; '.join(statements)}")
        with closing(self._database.cursor()) as cursor:
            for statement in ("BEGIN", *statements, "COMMIT"):
                cursor.execute(statement)

    def _step(self):
        """Several migrations can follow each other before a view has followed the first."""
        rng, lost = self._rng, set()
        for _ in range(rng.choice((1, 1, 2, 3))):
            migration = self._generator.migration()
            self._migrate(migration)
            lost.add(migration.lost)
            for _ in range(rng.randrange(4)):
                self._commit([self._generator.write() for _ in range(rng.choice((1, 3)))])
                self._note_states()
            time.sleep(rng.choice((0, 0, 0.3, 1.5)))
            if rng.random() < self._kill_share:
                server = rng.choice(("sql", "sql", "worker"))
                self.log.append(f"{time.strftime('%T')} -- kill {server}")
                self._services.kill(server, unless_killed_after_s=time.monotonic())
            # A table that is restored later could hide that its column is another one.
            if migration.lost:
                break
        self._replace_lost_views(lost - {None})
        self._compare()

    def _migrate(self, migration):
        statements = migration.statements
        if self._is_postgres and migration.is_blocked:
            names = [f"{self._name}_{view}" for view in self._views]
            definitions = [self._database.execute("SELECT pg_get_viewdef(%s::regclass)", [name]).fetchone()[0] for name in names]
            self.log.append(f"{time.strftime('%T')} {'; '.join(statements)}")
            with self._database.transaction():
                self._database.execute(f"DROP VIEW {', '.join(names)}; {'; '.join(statements)}")
                for name, definition in zip(names, definitions, strict=True):
                    self._database.execute(f"CREATE VIEW {name} AS {definition}")
        else:
            self._commit(statements)
        self.counts["migrations"] += 1
        # A view that has lost a column must not show the values of the new one.
        if not migration.lost:
            self._note_states()

    def _replace_lost_views(self, roles):
        lost = [view for view in self._views if any(f"{{{role}}}" in VIEWS[view].template for role in roles)]
        for view in lost + ["star"] * (bool(roles) and "star" in self._views):
            query = f"SELECT * FROM {self._name}_{view}"
            outcome = self._read(query, final=("was dropped", HAS_FAILED))
            if HAS_FAILED in str(outcome):
                self.log.append(f"{time.strftime('%T')} -- {str(outcome).splitlines()[0]}")
                with closing(Session(self._services)) as session:
                    outcome = session.until_accepted(query, final="was dropped")
            if "was dropped" not in str(outcome) or "CREATE OR REPLACE" not in str(outcome):
                self.faults.append(f"{view} has lost a column, but gave: {outcome}")
            self._create(view)
            self._require(f"REFRESH MATERIALIZED VIEW {self._name}_{view}")
            self.counts["views replaced by hand"] += 1
        self._note_states()

    def _read(self, query, final=()):
        deadline = Deadline(SETTLE_S)
        while isinstance(outcome := self._session.execute(query), psycopg.Error) and deadline.is_ahead:
            is_transient = self._kill_share or any(text in str(outcome) for text in TRANSIENT)
            if not is_transient or any(text in str(outcome) for text in final):
                break
            self.log.append(f"{time.strftime('%T')} -- retrying after: {str(outcome).splitlines()[0]}")
            self.counts["retried reads"] += 1
            time.sleep(0.5)
        return outcome

    def _compare(self):
        for view in self._views:
            conditions = ["", *([f"WHERE {VIEWS[view].index} BETWEEN 5 AND 30000"] if VIEWS[view].index else [])]
            if self._is_postgres and view in ("open", "ranked"):
                conditions.append("ORDER BY status, id LIMIT 3")
            for condition in conditions:
                expected, found = self._expected(view, condition), self._read(f"SELECT * FROM {self._name}_{view} {condition}")
                self.counts["comparisons"] += 1
                if isinstance(found, psycopg.Error) or self._comparable(found) != expected:
                    self.faults.append(f"{view} {condition} gave {found}\n    instead of {expected}")

    def _keep_reading(self):
        last_messages = {}
        with closing(Session(self._services)) as session:
            while not self._has_ended.wait(READ_PAUSE_S):
                view = random.choice(self._views)
                outcome = session.execute(f"SELECT * FROM {self._name}_{view}")
                if isinstance(outcome, psycopg.Error):
                    self.counts["failed concurrent reads"] += 1
                    if (message := str(outcome).splitlines()[0]) != last_messages.get(view):
                        last_messages[view] = message
                        self.log.append(f"{time.strftime('%T')} -- a concurrent read of {view} failed: {message}")
                else:
                    self.counts["concurrent reads"] += 1
                    self._seen[view].add(self._comparable(outcome))


def play(services, seed, kind, *, is_verbose=False, **options):
    playback, started_s = Playback(services, seed, kind, **options), time.monotonic()
    try:
        playback.run()
    except Exception:
        playback.faults.append(traceback.format_exc())
    lines = [f"{seed} {kind} -> {'DIFFERS' if playback.faults else 'equal'} in {time.monotonic() - started_s:.0f} s"]
    lines += playback.log if is_verbose or playback.faults else []
    print("\n  ".join([*lines, *(f"FAULT: {fault}" for fault in playback.faults)]), flush=True)
    return playback


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--first", type=int, default=random.randrange(1 << 30), help="the first seed; default: a fresh one")
    parser.add_argument("--count", type=int, default=100)
    parser.add_argument("--seed", type=int, nargs="+", help="replay the statements of these seeds; the timing differs")
    parser.add_argument("--database", choices=("postgres", "mysql"), help="default: MySQL for every fourth seed")
    parser.add_argument("--kills", type=float, default=0.0, help="the share of migrations after which a server is killed")
    parser.add_argument("--parallel", type=int, default=3)
    parser.add_argument("--verbose", action="store_true", help="also print the statements of histories without a fault")
    parser.add_argument("--log", help="append the servers' output to this file")
    parser.add_argument("--minutes", type=float, default="inf", help="start no history after this time")
    options = parser.parse_args()
    seeds = options.seed or range(options.first, options.first + options.count)
    kinds = {seed: options.database or ("postgres" if seed % 4 else "mysql") for seed in seeds}
    end_s = time.monotonic() + 60 * options.minutes
    with running(set(kinds.values()), options.log) as services, ThreadPoolExecutor(options.parallel) as pool:

        def play_in_time(seed):
            if time.monotonic() > end_s:
                return None
            return play(services, seed, kinds[seed], is_verbose=options.verbose, kill_share=options.kills)

        playbacks = list(filter(None, pool.map(play_in_time, seeds)))
    print(", ".join(f"{name}: {count}" for name, count in sorted(sum((playback.counts for playback in playbacks), Counter()).items())))
    print(f"{sum(not playback.faults for playback in playbacks)} of {len(playbacks)} histories have no fault")
    print(f"CPU time: {sum(os.times()[:4]):.0f} s")
    return any(playback.faults for playback in playbacks)


if __name__ == "__main__":
    sys.exit(main())
