"""Runs a query in a worker process, and serves that worker's requests for rows and function results.

A job that ends early, for any reason, kills its worker. A few workers whose jobs finished are kept, because starting one is slow.
"""

from __future__ import annotations

import atexit
import os
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from multiprocessing.connection import wait
from typing import Any, Final, NamedTuple, final

import pyarrow as pa

from odradek.base.process.child_process import ChildProcess
from odradek.sql.engines.duck import worker
from odradek.sql.engines.duck.failures import JobFailed, OutOfMemory, failure_of
from odradek.sql.engines.duck.worker import DatabaseOptions, packed, receive, send
from odradek.sql.engines.temporary_folders import TemporaryFolder

# With less, DuckDB's operators cannot hold the buffers that they need in order to spill.
MEMORY_BYTES_MIN: Final = 128 << 20
# A dashboard sends its queries concurrently, and starting a worker costs far more than a query.
IDLE_WORKERS_MAX: Final = 8
# The others end after they have been idle for SPARE_IDLE_S_MAX.
PERMANENT_WORKERS: Final = 2
SPARE_IDLE_S_MAX: Final = 120
# A batch that fits into the socket's buffer is sent without a context switch.
_SEND_BUFFER_BYTES: Final = 2 << 20
_CHECK_INTERVAL_S: Final = 0.1
_INHERITED_VARIABLES: Final = ("LD_LIBRARY_PATH", "DYLD_LIBRARY_PATH", "PYTHONHOME", "PYTHONDONTWRITEBYTECODE", "PYTHONPYCACHEPREFIX")


class Input(NamedTuple):
    """A relation that the job's statements can read once."""

    name: str
    schema: pa.Schema
    batches: Iterator[pa.RecordBatch]


class Callback(NamedTuple):
    """A function that runs in this process. It maps a table of arguments to an array of results. The types are DuckDB's."""

    name: str
    parameters: Sequence[str]
    result: str
    is_volatile: bool
    evaluate: Callable[[pa.Table], pa.Array]


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Job:
    """`query` must be one SELECT. The `setup` statements run before it, and `prefix` is empty or a form of EXPLAIN."""

    query: str
    memory_bytes: int
    spill_bytes: int
    prefix: str = ""
    # The jobs of one user share a database. A job without a user gets a new one.
    user: str | None = None
    # Lets DISTINCT aggregates spill. Callbacks may then receive rows out of order.
    spills_distinct: bool = False
    # Makes each join hold its right side in memory and stream its left side.
    keeps_join_order: bool = False
    # Sends rows while DuckDB computes them, so an error can follow some. Otherwise the worker first holds the whole result in memory.
    streams_result: bool = False
    setup: Sequence[str] = ()
    # The sequences to create. `run_job` returns those that the query has advanced.
    sequences: Sequence[str] = ()
    inputs: Sequence[Input] = ()
    callbacks: Sequence[Callback] = ()


@final
class _Worker:
    def __init__(self) -> None:
        self._temporary = TemporaryFolder()
        self.folder = str(self._temporary.path)
        self.idle_since_s = 0.0
        self._connection, other_end = socket.socketpair()
        for end in (self._connection, other_end):
            # The program may have set a default timeout.
            end.setblocking(True)
            with suppress(OSError):
                end.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, _SEND_BUFFER_BYTES)
        environment = {name: os.environ[name] for name in _INHERITED_VARIABLES if name in os.environ}
        # Arrow's default allocator and OpenBLAS's threads reserve address space, which would count against the worker's limit.
        environment |= {"ARROW_DEFAULT_MEMORY_POOL": "system", "OPENBLAS_NUM_THREADS": "1"}
        environment["PYTHONPATH"] = os.pathsep.join(filter(None, sys.path))
        with other_end:
            self.process = ChildProcess.execute(
                [sys.executable, "-P", worker.__file__, str(other_end.fileno()), self.folder],
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                descriptors=[other_end.fileno()],
                environment=environment,
                # Ctrl-C in the shell must reach only the parent.
                has_own_group=True,
            )

    def exchange(self, message: object, rows: pa.RecordBatch | pa.Table | None, check: Callable[[], None]) -> tuple[Any, Any]:
        check()
        try:
            send(self._connection, message, rows)
            while not wait([self._connection], _CHECK_INTERVAL_S):
                check()
            return receive(self._connection)
        except EOFError, OSError:
            self.close()
            hint = "The machine may have run out of memory. Other queries are not affected."
            raise JobFailed(f"The query's DuckDB process ended with status {self.process.poll()}.", hint=hint) from None

    def close(self) -> None:
        self.process.finish(0)
        self._connection.close()
        self._temporary.remove()


_idle: Final[list[_Worker]] = []
os.register_at_fork(after_in_child=_idle.clear)


@atexit.register
def close_idle_workers() -> None:
    with suppress(IndexError):
        while True:
            _idle.pop().close()


def close_spare_workers(now_s: Callable[[], float] = time.monotonic) -> None:
    for spare in _idle[:-PERMANENT_WORKERS]:
        if now_s() - spare.idle_since_s > SPARE_IDLE_S_MAX:
            # Another thread may have taken the worker meanwhile.
            with suppress(ValueError):
                _idle.remove(spare)
                spare.close()


def idle_process_ids() -> list[int]:
    return [idle.process.process_id for idle in _idle]


def _take_worker() -> _Worker:
    with suppress(IndexError):
        while (idle := _idle.pop()).process.poll() is not None or not os.path.isdir(idle.folder):
            idle.close()
        return idle
    try:
        return _Worker()
    except OSError as error:
        raise JobFailed(f"The query cannot start its DuckDB process: {error}", hint="It needs a writable TMPDIR.") from error


def run_job(job: Job, check: Callable[[], None]) -> Generator[pa.Table, None, list[str]]:
    """Yield the result in at least one part. This blocks, and calls `check` regularly, which raises to cancel. Raises JobFailed."""
    inputs = {one.name: one.batches for one in job.inputs}
    callbacks = {one.name: one.evaluate for one in job.callbacks}
    leaves_objects = not all(statement.startswith("CREATE TEMP ") for statement in job.setup)
    description: object = {
        "database": DatabaseOptions(
            user=None if leaves_objects else job.user,
            memory_bytes=max(job.memory_bytes, MEMORY_BYTES_MIN),
            spill_bytes=job.spill_bytes,
            spills_distinct=job.spills_distinct,
            keeps_join_order=job.keeps_join_order,
        ),
        "query": job.query,
        "prefix": job.prefix,
        "streams_result": job.streams_result,
        "setup": job.setup,
        "sequences": job.sequences,
        "inputs": [(one.name, packed(pa.Table.from_batches([], one.schema))) for one in job.inputs],
        "functions": [(one.name, one.parameters, one.result, one.is_volatile) for one in job.callbacks],
    }
    child, is_reusable = _take_worker(), False
    try:
        request, rows = child.exchange(description, None, check)
        while True:
            reply = None
            match request:
                case ["read", name]:
                    reply = next(inputs[name], None)
                case ["call", name]:
                    reply = pa.Table.from_arrays([callbacks[name](rows)], ["result"])
                case ["rows"]:
                    yield rows
                case ["end", list(used)]:
                    is_reusable = True
                    return used
                case ["out of memory", message]:
                    raise OutOfMemory(message)
                case ["end", message]:
                    error = failure_of(message)
                    is_reusable = not isinstance(error, OutOfMemory)
                    raise error
            request, rows = child.exchange(None, reply, check)
    finally:
        if is_reusable and len(_idle) < IDLE_WORKERS_MAX:
            child.idle_since_s = time.monotonic()
            _idle.append(child)
        else:
            child.close()
