"""The child process that runs DuckDB: one job at a time, in a database whose configuration is locked.

Opening a database costs more than a small query, so one user's jobs reuse one. Each job has its own connection and creates only temporary
objects, so no rows remain between jobs.

The process has no credentials and no connection to Kafka. It requests its input rows and its function results from the parent. It runs as
a script and imports nothing from the SQL engine, so that it starts quickly.
"""

from __future__ import annotations

import inspect
import os
import resource
import shutil
import socket
import struct
import sys
import tempfile
import threading
from collections.abc import Callable, Iterator
from itertools import compress
from typing import Any, Final, NamedTuple

import msgpack

from odradek.base.process.allocator_tuning import keep_freed_memory
from odradek.base.process.child_process import on_parent_exit

# The first part of a result is small, so that it arrives early. Later parts grow.
FIRST_PART_ROWS: Final = 4096
PART_ROWS_MAX: Final = 65_536
PART_BYTES_MAX: Final = 8 << 20
# DuckDB's own limit covers only its buffers. The process may allocate twice that, plus this much.
OVERHEAD_BYTES: Final = 1 << 30
IDLE_DATABASES_MAX: Final = 4
# The sizes of a message and of the Arrow data after it.
_SIZES: Final = struct.Struct("=QQ")


def packed(batch: Any) -> memoryview:
    """Serialize an Arrow record batch or table with its schema."""
    import pyarrow as pa

    sink = pa.BufferOutputStream()
    with pa.ipc.new_stream(sink, batch.schema) as writer:
        writer.write(batch)
    return memoryview(sink.getvalue())


def unpacked(data: bytes | bytearray) -> Any:
    import pyarrow as pa

    return pa.ipc.open_stream(data, options=pa.ipc.IpcReadOptions(use_threads=False)).read_all()


def send(connection: socket.socket, message: object, rows: Any = None) -> None:
    """Send a message with an optional Arrow record batch or table."""
    encoded = msgpack.packb(message)
    data = b"" if rows is None else packed(rows)
    connection.sendall(_SIZES.pack(len(encoded), len(data)) + encoded)
    if data:
        connection.sendall(data)


def receive(connection: socket.socket) -> tuple[Any, Any]:
    """Return the next message, and its Arrow table or None. Raises EOFError."""
    message_size, data_size = _SIZES.unpack(_receive_bytes(connection, _SIZES.size))
    message = msgpack.unpackb(_receive_bytes(connection, message_size))
    if not data_size:
        return message, None
    return message, unpacked(_receive_bytes(connection, data_size))


def _receive_bytes(connection: socket.socket, size: int) -> bytearray:
    data = bytearray(size)
    unfilled = memoryview(data)
    while unfilled:
        count = connection.recv_into(unfilled, 0, socket.MSG_WAITALL)
        if not count:
            raise EOFError
        unfilled = unfilled[count:]
    return data


class _Parent:
    def __init__(self, connection: socket.socket) -> None:
        self._connection = connection
        self._lock = threading.Lock()

    def request(self, *message: object, rows: Any = None) -> Any:
        """Return the Arrow table of the response, or None."""
        with self._lock:
            send(self._connection, message, rows)
            return receive(self._connection)[1]


class _Input:
    """An Arrow stream of the parent's batches. It can be read once."""

    def __init__(self, parent: _Parent, name: str, schema: Any) -> None:
        self._parent = parent
        self._name = name
        self._schema = schema
        self._is_started = False

    def __arrow_c_schema__(self) -> object:
        return self._schema.__arrow_c_schema__()

    def __arrow_c_stream__(self, requested_schema: object = None) -> object:
        import pyarrow as pa

        return pa.RecordBatchReader.from_batches(self._schema, self._batches()).__arrow_c_stream__()

    def _batches(self) -> Iterator[Any]:
        if self._is_started:
            raise RuntimeError("the plan reads a streamed input twice")
        self._is_started = True
        while (table := self._parent.request("read", self._name)) is not None:
            yield from table.to_batches()


def _function(parent: _Parent, name: str, argument_count: int) -> Callable[..., Any]:
    import pyarrow as pa

    names = [f"a{index}" for index in range(argument_count)]

    def call(*arguments: Any) -> Any:
        return parent.request("call", name, rows=pa.Table.from_arrays(list(arguments), names)).column(0)

    # DuckDB reads the number of parameters from the signature.
    call.__dict__["__signature__"] = inspect.Signature([inspect.Parameter(one, inspect.Parameter.POSITIONAL_ONLY) for one in names])
    return call


class DatabaseOptions(NamedTuple):
    """Jobs share a database only if all of these are equal, and `user` is not None."""

    user: str | None
    memory_bytes: int
    spill_bytes: int
    spills_distinct: bool
    keeps_join_order: bool


class _Database:
    def __init__(self, options: DatabaseOptions, spill_root: str) -> None:
        import duckdb

        self._folder = tempfile.mkdtemp(dir=spill_root)
        configuration: dict[str, Any] = {
            # External threads are only counted, so this thread does all the work. With fewer than three, DISTINCT aggregates cannot spill.
            **dict.fromkeys(("threads", "external_threads"), 3 if options.spills_distinct else 1),
            "memory_limit": f"{options.memory_bytes}B",
            # DuckDB creates this directory when it first spills.
            "temp_directory": os.path.join(self._folder, "spill"),
            "autoinstall_known_extensions": False,
            "autoload_known_extensions": False,
            "allow_community_extensions": False,
            "allow_persistent_secrets": False,
            # In DuckDB 2.0.1, it can drop a LIMIT above an outer join whose condition is never true.
            "disabled_optimizers": "statistics_propagation",
        }
        if options.keeps_join_order:
            configuration["disabled_optimizers"] += ",join_order,build_side_probe_side"
        self._connection = duckdb.connect(config=configuration)
        self._connection.execute(
            f"SET GLOBAL max_temp_directory_size = '{options.spill_bytes:d}B'; SET GLOBAL python_enable_replacements = false; "
            "SET GLOBAL integer_division = true; SET GLOBAL enable_external_access = false; SET GLOBAL lock_configuration = true"
        )

    def connect(self) -> Any:
        return self._connection.cursor()

    @property
    def is_reusable(self) -> bool:
        """False if the database has spilled, or if a cleanup of TMPDIR has removed its folder."""
        return os.path.isdir(self._folder) and not os.listdir(self._folder)

    def close(self) -> None:
        self._connection.close()
        shutil.rmtree(self._folder, ignore_errors=True)


def _run(parent: _Parent, job: dict[str, Any], idle: dict[DatabaseOptions, _Database], spill_root: str) -> list[str]:
    """Return the names of the sequences that the query has advanced. `idle` has the least recently used database first."""
    options = DatabaseOptions(*job["database"])
    if sys.platform == "linux":
        hard = resource.getrlimit(resource.RLIMIT_DATA)[1]
        wanted = min(2 * options.memory_bytes + OVERHEAD_BYTES, sys.maxsize if hard == resource.RLIM_INFINITY else hard)
        resource.setrlimit(resource.RLIMIT_DATA, (wanted, hard))
    database = idle.pop(options, None) or _Database(options, spill_root)
    try:
        with database.connect() as connection:
            advanced = _execute(parent, job, connection)
    except Exception:
        database.close()
        raise
    if options.user is not None and database.is_reusable:
        idle[options] = database
    else:
        database.close()
    if len(idle) > IDLE_DATABASES_MAX:
        idle.pop(next(iter(idle))).close()
    return advanced


def _execute(parent: _Parent, job: dict[str, Any], connection: Any) -> list[str]:
    import duckdb

    for name, parameters, result, is_volatile in job["functions"]:
        function = _function(parent, name, len(parameters))
        types = [connection.sqltype(parameter) for parameter in parameters]
        connection.create_function(
            name, function, types, connection.sqltype(result), type="arrow", null_handling="special", side_effects=is_volatile
        )
    for name, empty in job["inputs"]:
        connection.register(name, _Input(parent, name, unpacked(empty).schema))
    for statement in (*(f"CREATE TEMP SEQUENCE {name}" for name in job["sequences"]), *job["setup"]):
        connection.execute(statement)
    statements = connection.extract_statements(job["query"])
    if [statement.type for statement in statements] != [duckdb.StatementType.SELECT]:
        raise duckdb.PermissionException("Only one SELECT statement is allowed.")
    query = job["prefix"] + job["query"] if job["prefix"] else statements[0]
    result = connection.sql(query) if job["streams_result"] else connection.execute(query)
    for part in _result_parts(result.to_arrow_reader(FIRST_PART_ROWS)):
        step = max(1, len(part) * PART_BYTES_MAX // max(1, part.nbytes))
        for start in range(0, max(1, len(part)), step):
            parent.request("rows", rows=part.slice(start, step).combine_chunks())
    advanced: list[str] = []
    if job["sequences"]:
        tests = ", ".join(f"nextval('{name}') > 1" for name in job["sequences"])
        advanced = list(compress(job["sequences"], connection.execute(f"SELECT {tests}").fetchall()[0]))
    # Unlike temporary objects, functions belong to the whole database.
    for name, *_ in job["functions"]:
        connection.remove_function(name)
    return advanced


def _result_parts(reader: Any) -> Iterator[Any]:
    """Join the reader's batches into at least one table. DuckDB's batches stay small, because it does not limit their bytes."""
    import pyarrow as pa

    batches = []
    row_count = size_bytes = sent_rows = 0
    for batch in reader:
        batches.append(batch)
        row_count += len(batch)
        size_bytes += batch.get_total_buffer_size()
        if row_count >= min(sent_rows, PART_ROWS_MAX) or size_bytes >= PART_BYTES_MAX:
            yield pa.Table.from_batches(batches)
            sent_rows += row_count
            batches = []
            row_count = size_bytes = 0
    if batches or not sent_rows:
        yield pa.Table.from_batches(batches, reader.schema)


def _exit(spill_folder: str) -> None:
    shutil.rmtree(spill_folder, ignore_errors=True)
    os._exit(1)


def main(descriptor: str, spill_folder: str) -> None:
    # pandas is slow to import. With pyarrow.dataset, DuckDB would let Arrow filter the inputs, which reads ahead without a limit.
    modules: dict[str, Any] = sys.modules
    modules["pandas"] = modules["pyarrow.dataset"] = None
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    on_parent_exit(lambda: _exit(spill_folder))
    keep_freed_memory()
    connection = socket.socket(fileno=int(descriptor))
    parent = _Parent(connection)
    idle: dict[DatabaseOptions, _Database] = {}
    try:
        while True:
            job, _ = receive(connection)
            try:
                outcome: tuple[str, list[str] | str] = "end", _run(parent, job, idle, spill_folder)
            except Exception as error:
                outcome = "out of memory" if isinstance(error, MemoryError) else "end", str(error)
            send(connection, outcome)
    except EOFError, OSError:
        shutil.rmtree(spill_folder, ignore_errors=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
