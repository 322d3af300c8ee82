"""SQL servers for tests: on a thread of the test's process, or as a process that can be killed."""

from __future__ import annotations

import asyncio
import re
import subprocess
import sys
import threading
from contextlib import AsyncExitStack, contextmanager

from odradek.sql.runtime.server.settings import SqlSettings
from odradek.sql.serving.rest.serving import ServerOptions, serving_sql
from odradek.web.serving import ServerAddress
from tests.support.shared_broker import NO_RETENTION

BROKER_SETTINGS = NO_RETENTION | {
    "group.initial.rebalance.delay.ms": "0",
    "group.min.session.timeout.ms": "500",
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
}
# Most suites test ksqlDB's language, and select the standard dialect where they need it. `DEFAULTS` undoes that.
KSQLDB = {"ksql.dialect": "ksqldb"}
FAST_STREAMS = {"commit.interval.ms": "100", "heartbeat.interval.ms": "200", "fetch.max.wait.ms": "100", "auto.offset.reset": "earliest"}
FAST = KSQLDB | FAST_STREAMS
DEFAULTS = {"ksql.dialect": None, "auto.offset.reset": None}


@contextmanager
def sql_server(bootstrap, directory, settings=None, **options):
    """Yield a running `SqlServer`."""
    given = SqlSettings({"bootstrap.servers": bootstrap, "state.dir": str(directory), **FAST, **(settings or {})})
    loop, stack = asyncio.new_event_loop(), AsyncExitStack()
    thread = threading.Thread(target=loop.run_forever, daemon=True)
    thread.start()
    try:
        serving = serving_sql(given, ServerOptions(address=ServerAddress("127.0.0.1", 0), **options))
        yield asyncio.run_coroutine_threadsafe(stack.enter_async_context(serving), loop).result(60)
    finally:
        asyncio.run_coroutine_threadsafe(stack.aclose(), loop).result(60)
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()


class ServerProcess:
    """`odradek sql serve` on a free port. Leaving its block kills it."""

    def __init__(self, bootstrap, directory, settings=None, words=(), environment=None):
        pairs = [word for name, value in (settings or {}).items() if value is not None for word in ("--set", f"{name}={value}")]
        command = [sys.executable, "-m", "odradek", "sql", "serve", "-b", bootstrap, "--port", "0", "--state-dir", str(directory)]
        self.process = subprocess.Popen([*command, *pairs, *words], stdout=subprocess.PIPE, text=True, env=environment)
        self.line = self.process.stdout.readline()
        found = re.search(r"https?://\S+", self.line)
        if found is None:
            self.kill()
            raise AssertionError(f"the server did not start: {self.line!r}")
        self.url = found[0]

    def kill(self):
        self.process.kill()
        self.process.wait()
        self.process.stdout.close()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill()
