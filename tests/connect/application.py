"""An application that reads and writes alongside a history. The database itself fails a statement that waits too long for a lock."""

import os
import threading
from contextlib import contextmanager
from itertools import count

import psycopg
import pymysql

# These lock a table of the history and need its replica identity, but change no row. They name no column, so any migration is allowed.
PROBES = ("SELECT count(*) FROM {table}", "DELETE FROM {table} WHERE CURRENT_DATE < '2000-01-01'")
TRAFFIC = ("INSERT INTO traffic VALUES ({number}, 0)", "UPDATE traffic SET n = n + 1", "DELETE FROM traffic WHERE id < {number} - 3")
PAUSE_S = 0.25
# Every commit passes through the source and makes all of its views commit, so more would take most of a history's CPU time.
ROUNDS_PER_COMMIT = 3
LOCK_WAIT_S = 1
# For the samples in the test suite, which must not depend on the speed of the machine.
PATIENT_LOCK_WAIT_S = 30
FAULT = "a statement of the application fails"


def with_limited_lock_waits(connection, wait_s=None):
    if wait_s is None:
        wait_s = PATIENT_LOCK_WAIT_S if "PYTEST_CURRENT_TEST" in os.environ else LOCK_WAIT_S
    if isinstance(connection, psycopg.Connection):
        connection.execute(f"SET lock_timeout = '{wait_s}s'")
    else:
        connection.cursor().execute(f"SET lock_wait_timeout = {wait_s}, innodb_lock_wait_timeout = {wait_s}")
    return connection


class Application:
    """The history holds `turn` for its own statements, so that only the source can make the application wait or fail.

    With the semaphore `permits`, each commit takes one. Otherwise a slow machine commits more often in a history, and gets slower still.
    """

    def __init__(self, connect, tables, faults, turn, probes=PROBES, permits=None):
        self._permits = permits
        self._connect, self._tables, self._faults, self._turn, self._probes = connect, tables, faults, turn, probes
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._run)

    def __enter__(self):
        self._connection = self._connect()
        self._connection.cursor().execute("CREATE TABLE traffic (id int PRIMARY KEY, n int)")
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._stop.set()
        self._thread.join()
        self._connection.close()

    @contextmanager
    def disconnected(self):
        """For a restart of the database."""
        with self._turn:
            self._connection.close()
            yield
            self._connection = self._connect()

    def _run(self):
        commit = 0
        for number in count():
            if self._stop.wait(PAUSE_S):
                return
            is_due = number % ROUNDS_PER_COMMIT == 0 and (self._permits is None or self._permits.acquire(blocking=False))
            commit += is_due
            writes = [TRAFFIC[commit % len(TRAFFIC)]] if is_due else []
            for template in (*self._probes, *writes):
                statement = template.format(table=self._tables[number % len(self._tables)], number=commit)
                try:
                    with self._turn:
                        self._connection.cursor().execute(statement)
                except (psycopg.Error, pymysql.MySQLError) as error:
                    self._faults.append((FAULT, f"{statement}: {error}"))
                    return


@contextmanager
def unharmed_application(server, database, tables, turn):
    """Run an application during the block, which then fails if one of its statements has failed."""
    faults = []
    with Application(lambda: with_limited_lock_waits(server.connect(database)), tables, faults, turn) as application:
        yield application
    assert not faults, faults
