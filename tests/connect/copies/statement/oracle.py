"""Reads the results of queries from the database and from Odradek, and compares them."""

import re
import threading
import time
from collections import Counter, defaultdict
from contextlib import closing, suppress
from typing import NamedTuple

import psycopg
import pymysql

from tests.connect.copies.columns import comparable
from tests.support.polling import Deadline

ZERO_DATE = "0000-00-00"
DATABASE_ERRORS = (psycopg.Error, pymysql.MySQLError)
SETTLE_S = 180
# Reads mostly go to the results that are still changing. The others could regress after a kill, so some continue.
IDLE_READ_SHARE = 0.25
OWN_WRITES = "SET 'ksql.query.read.your.writes' = 'true'"


class Result(NamedTuple):
    columns: tuple
    rows: frozenset

    def __str__(self):
        return f"{self.columns} {sorted((tuple(text[:24] for text in row), count) for row, count in self.rows)}"[:1_500]


def result_of(cursor):
    rows = Counter(tuple(comparable(bytes(value) if isinstance(value, memoryview) else value) for value in row) for row in cursor)
    return Result(tuple(column[0].lower() for column in cursor.description), frozenset(rows.items()))


def database_result(connection, query):
    """None if the query fails, as after a table or column was dropped."""
    with closing(connection.cursor()) as cursor, suppress(*DATABASE_ERRORS):
        cursor.execute(query)
        return result_of(cursor)
    return None


class Session:
    """A connection to the SQL server, which is opened again after a kill."""

    def __init__(self, services, *settings):
        self._services, self._settings, self._connection = services, settings, None

    def execute(self, statement):
        """A Result, None for a statement without one, or the error."""
        try:
            if self._connection is None or self._connection.closed:
                self._connection = self._services.connect()
                for setting in self._settings:
                    self._connection.execute(setting)
            cursor = self._connection.execute(statement, prepare=False)
            return result_of(cursor) if cursor.description else None
        except psycopg.Error as error:
            return error

    def until_accepted(self, statement, final=None):
        """Retry while a server is down or a table is settling, unless the error has the text `final`."""
        deadline = Deadline(SETTLE_S)
        while isinstance(outcome := self.execute(statement), psycopg.Error) and deadline.is_ahead:
            if final is not None and final in str(outcome):
                break
            time.sleep(0.5)
        return outcome

    def close(self):
        if self._connection is not None:
            self._connection.close()


class Oracle:
    """`queries` has the database's query for each of Odradek's. The caller reports each commit with `note_state`.

    While the block runs, a thread reads without waiting for the source. Each such result must be a state that the database has had.
    """

    def __init__(self, services, connection, rng, pause_s=0.25):
        self._connection, self._rng, self._pause_s = connection, rng, pause_s
        if isinstance(connection, psycopg.Connection):
            # A prepared SELECT * fails after a migration.
            connection.prepare_threshold = None
        self._reader, self._checker = Session(services), Session(services, OWN_WRITES)
        self.queries = {}
        self._states = defaultdict(list)
        self._reads = []
        # The queries whose last read had the database's present state.
        self._current = set()
        self.faults, self.counts, self.errors = [], Counter(), Counter()
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._read)

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._stop.set()
        self._thread.join()
        self.close()
        for query, result in self._reads:
            self._judge(query, result)

    def close(self):
        self._reader.close()
        self._checker.close()

    def note_state(self):
        for query, original in list(self.queries.items()):
            result = database_result(self._connection, original)
            if self._states[query][-1:] != [result]:
                self._states[query].append(result)
                self._current.clear()

    def _read(self):
        while not self._stop.wait(self._rng.random() * 2 * self._pause_s):
            queries = list(self._states)
            pending = [query for query in queries if query not in self._current]
            if not queries or not (pending or self._rng.random() < IDLE_READ_SHARE):
                continue
            query = self._rng.choice(pending or queries)
            result = self._reader.execute(query)
            self._reads.append((query, result))
            state = self._states[query][-1] if self._states[query] else None
            if result == state or (state is None and not isinstance(result, Result)):
                self._current.add(query)

    def _judge(self, query, result):
        if not isinstance(result, Result):
            self._count_error(result)
        elif result in self._states[query]:
            self.counts["reads equal to a state"] += 1
        else:
            states = [state for state in self._states[query] if state]
            nearest = min(states, key=lambda state: (len(state.rows ^ result.rows), state.columns != result.columns), default=None)
            self.faults.append(("a read equals no state", f"{query}\n      read    {result}\n      nearest {nearest}"))

    def _count_error(self, error):
        self.counts["errors"] += 1
        if not isinstance(error, psycopg.OperationalError) or error.sqlstate:
            self.errors[error.sqlstate, re.sub(r"\S*\d\S*", "_", str(error).partition("\n")[0])[:160]] += 1

    def check_own_writes(self, query):
        """One read that waits for the source must be the current state, or an error."""
        result, expected = self._checker.execute(query), self._states[query][-1]
        if not isinstance(result, Result):
            self._count_error(result)
        elif result == expected:
            self.counts["reads of own writes"] += 1
        else:
            self.faults.append(("a read lacks own writes", f"{query}\n      read     {result}\n      expected {expected}"))

    def check_final(self, query):
        """The result must become the current state. If the database has none, the read must fail."""
        expected = self._states[query][-1]
        if expected is None:
            self.check_own_writes(query)
            return
        result = self._checker.until_accepted(query)
        if result == expected:
            self.counts["final states equal"] += 1
        elif not isinstance(result, Result) and f"such as {ZERO_DATE}" in str(result) and f"'{ZERO_DATE}" in str(expected):
            # MySQL gives this value to a row that omits a required column.
            self.counts["final reads rejected for a zero date"] += 1
        else:
            symptom = "a final state differs" if isinstance(result, Result) else "a final read fails"
            self.faults.append((symptom, f"{query}\n      read     {result}\n      expected {expected}"))
