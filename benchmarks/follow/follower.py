"""An installed Odradek with default settings, which follows a database as the source `shop`."""

import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Final

import httpx
import psycopg

from benchmarks.brokers.processes import process_tree
from tests.support.odradek_node import free_port

DEFAULT_COMMAND: Final = str(Path(sys.executable).with_name("odradek"))
PORT_OPTIONS: Final = ("--port", "--registry-port", "--connect-port", "--sql-port", "--postgres-port")
WAIT_MAX_S: Final = 3_600
REPORT_INTERVAL_S: Final = 30


def print_row(name: str, own: float, peer: float) -> None:
    rounded = [float(f"{figure:.3g}") for figure in (own, peer, own / peer)]
    print(f"| {name} |", *(f"{figure:,g} |" for figure in rounded), flush=True)


def wait_for(subject: str, is_done: Callable[[], object], pause_s: float = 0.5) -> None:
    """A failed call is repeated, because a server rejects the reads of what is not ready."""
    started_s = reported_s = time.monotonic()
    while time.monotonic() - started_s < WAIT_MAX_S:
        reason = "not done yet"
        try:
            if is_done():
                return
        except (psycopg.OperationalError, httpx.HTTPError) as error:
            reason = str(error).splitlines()[0]
        if time.monotonic() - reported_s > REPORT_INTERVAL_S:
            reported_s = time.monotonic()
            print(f"waiting for {subject}: {reason}", file=sys.stderr, flush=True)
        time.sleep(pause_s)
    raise TimeoutError(f"{subject}: {reason}")


class Follower:
    def __init__(self, command: str, home: Path) -> None:
        self._command = command
        self._home = home
        self.ports = {option: free_port() for option in PORT_OPTIONS}
        self.url = f"postgresql://reader@127.0.0.1:{self.ports['--postgres-port']}/standard"
        self._connectors_url = f"http://127.0.0.1:{self.ports['--connect-port']}/connectors"

    def start(self) -> None:
        ports = [f"{option}={port}" for option, port in self.ports.items()]
        command = [self._command, "up", f"--data={self._home / 'data'}", *ports]
        environment = os.environ | {"HOME": str(self._home), "TMPDIR": str(self._home)}
        with (self._home / "log").open("a") as log:
            self.process = subprocess.Popen(command, env=environment, stdout=log, stderr=log)
        wait_for("the services", self._connect)

    def _connect(self) -> bool:
        assert self.process.poll() is None, (self._home / "log").read_text()
        httpx.get(self._connectors_url).raise_for_status()
        self.connection = psycopg.connect(self.url, autocommit=True)
        self.connection.execute("SHOW VIEWS")
        return True

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait()

    def kill(self) -> None:
        for process_id in process_tree(self.process.pid):
            with suppress(ProcessLookupError):
                os.kill(process_id, signal.SIGKILL)
        self.process.wait()

    def follow(self, url: str, table_count: int) -> None:
        self.connection.execute(f"CREATE SOURCE shop FROM '{url}'")
        self.wait_for_tables(table_count)

    def wait_for_tables(self, count: int) -> None:
        def are_ready() -> bool:
            description = str(self.connection.execute("DESCRIBE SOURCE shop").fetchall())
            assert "'BLOCKED'" not in description, description
            return description.count("'READY'") >= count

        wait_for("the tables", are_ready, pause_s=1)

    def create_view(self, name: str, query: str) -> None:
        self.connection.execute(f"CREATE MATERIALIZED VIEW {name} AS {query.format(source='shop.')}")

    def rows(self, query: str) -> list[tuple[Any, ...]]:
        return sorted(self.connection.execute(query.format(source="shop."), prepare=False).fetchall())

    def wait_for_rows(self, query: str, expected: list[tuple[Any, ...]]) -> None:
        wait_for(query, lambda: self.rows(query) == expected)

    @contextmanager
    def paused(self) -> Iterator[None]:
        (name,) = httpx.get(self._connectors_url).json()
        url = f"{self._connectors_url}/{name}"
        httpx.put(f"{url}/pause").raise_for_status()
        wait_for("the pause", lambda: httpx.get(f"{url}/status").json()["tasks"][0]["state"] == "PAUSED")
        yield
        httpx.put(f"{url}/resume").raise_for_status()

    def disk_bytes(self) -> int:
        # du fails if a file disappears meanwhile, but still prints the total.
        usage = subprocess.run(["du", "-sk", self._home], capture_output=True, text=True, check=False)
        return int(usage.stdout.split()[0]) << 10


@contextmanager
def running_follower(command: str) -> Iterator[Follower]:
    with tempfile.TemporaryDirectory(prefix="odradek-follow-") as home:
        follower = Follower(command, Path(home))
        try:
            follower.start()
            yield follower
        finally:
            follower.stop()
