"""An application that reads and writes alongside a history. The database itself fails a statement that waits too long for a lock."""

import threading
from contextlib import closing
from itertools import count

from tests.connect.copies.statement.oracle import DATABASE_ERRORS

# These lock the history's tables and need their replica identity, but change no row that the oracle compares.
STATEMENTS = (
    "SELECT count(*) FROM {table}",
    "UPDATE {table} SET n = 0 WHERE id = -1",
    "DELETE FROM {table} WHERE id = -1",
    "INSERT INTO traffic VALUES ({number}, 0)",
    "UPDATE traffic SET n = n + 1",
    "DELETE FROM traffic WHERE id < {number} - 3",
)
TABLES = ("items", "log", "parted")
PAUSE_S = 0.25


def limit_lock_waits(connection, kind, wait_s):
    settings = f"lock_timeout = '{wait_s}s'" if kind == "postgres" else f"lock_wait_timeout = {wait_s}, innodb_lock_wait_timeout = {wait_s}"
    connection.cursor().execute(f"SET {settings}")


class Application:
    """The history holds `turn` for its own statements, so that only the source can make the application wait or fail."""

    def __init__(self, connection, faults, turn):
        self._connection, self._faults, self._turn = connection, faults, turn
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._run)

    def __enter__(self):
        self._connection.cursor().execute("CREATE TABLE traffic (id int PRIMARY KEY, n int)")
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._stop.set()
        self._thread.join()

    def _run(self):
        with closing(self._connection):
            for number in count():
                if self._stop.wait(PAUSE_S):
                    return
                for template in STATEMENTS:
                    statement = template.format(table=TABLES[number % len(TABLES)], number=number)
                    try:
                        with self._turn:
                            self._connection.cursor().execute(statement)
                    except DATABASE_ERRORS as error:
                        self._faults.append(("a statement of the application fails", f"{statement}: {error}"))
                        return
