"""Ends a snapshot's session when the application waits for it.

A query holds a metadata lock on its table. DDL and FLUSH TABLES wait for that lock, and all other statements then queue behind them. The
connector's user cannot see other users' sessions, so it sends a query of its own, and checks whether that one is in the queue.
With MyISAM, Aria and MEMORY, a query also holds a table lock, for which every write waits.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing, contextmanager, suppress
from typing import Any, Final

PROBE_INTERVAL_S: Final = 0.2
_PROBE_WAIT_S: Final = 0.1
_RESPONSE_TIMEOUT_S: Final = 10
_IS_QUEUED: Final = """
    SELECT 1 FROM information_schema.PROCESSLIST
    WHERE ID = %s AND STATE IN ('Waiting for table metadata lock', 'Waiting for table flush', 'Waiting for table level lock')"""
# After a restart or a failover, the ID alone may be that of the application's session.
_IS_SAME_SESSION: Final = "SELECT 1 FROM information_schema.PROCESSLIST WHERE ID = %s AND HOST = %s"


@contextmanager
def yielding(connect: Callable[..., Any], session: Any, quoted_table: str, errors: tuple[type[Exception], ...]) -> Iterator[None]:
    """Kill the session during the block if statements queue for the table. `errors` are those of the driver."""
    ended = threading.Event()
    with session.cursor() as cursor:
        cursor.execute("SELECT ID, HOST FROM information_schema.PROCESSLIST WHERE ID = CONNECTION_ID()")
        session_id, address = cursor.fetchone()

    def watch() -> None:
        while not ended.wait(PROBE_INTERVAL_S):
            with (
                suppress(*errors),
                closing(connect(read_timeout=_RESPONSE_TIMEOUT_S)) as prober,
                closing(connect(read_timeout=_RESPONSE_TIMEOUT_S)) as observer,
                ThreadPoolExecutor(1) as executor,
            ):
                is_queued = _await_queue(executor, prober, observer, quoted_table, ended)
                if is_queued and observer.cursor().execute(_IS_SAME_SESSION, (session_id, address)):
                    observer.cursor().execute("KILL %s", (session_id,))
                    return

    threading.Thread(target=watch, name="snapshot-yielding", daemon=True).start()
    try:
        yield
    finally:
        ended.set()


def _await_queue(executor: ThreadPoolExecutor, prober: Any, observer: Any, quoted_table: str, ended: threading.Event) -> bool:
    """False if the snapshot ends first."""
    while not ended.is_set():
        probe = executor.submit(prober.cursor().execute, f"SELECT 1 FROM {quoted_table} LIMIT 0", ())
        while not wait([probe], _PROBE_WAIT_S).done:
            if observer.cursor().execute(_IS_QUEUED, (prober.thread_id(),)):
                return not ended.is_set()
        probe.result()
        ended.wait(PROBE_INTERVAL_S)
    return False
