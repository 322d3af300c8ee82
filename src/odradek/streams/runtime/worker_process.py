"""Runs a worker in a child process, and lets the instance control it over a socket pair.

The child is forked, because a topology holds functions that cannot be pickled. It ignores SIGINT and SIGTERM, so a signal to the whole
process group stops it through the instance. If the instance's process dies, the child exits immediately, as if it had been killed too.
"""

from __future__ import annotations

import asyncio
import pickle
import signal
import socket
import traceback
from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import count
from typing import Any, Final, final

from odradek.base.errors import OdradekError
from odradek.base.process.child_process import ChildProcess, describe_exit, exit_immediately, on_parent_exit
from odradek.streams.runtime.status import State
from odradek.streams.runtime.worker_supervisor import WorkerSupervisor

_SIZE_BYTES: Final = 8
# How long a child that has closed its socket may take to exit.
_EXIT_S_MAX: Final = 30.0


class WorkerFailed(OdradekError):
    """A worker process died, or raised an exception that cannot be passed to the instance's process."""


@final
class WorkerProcess:
    """The instance's side. It has the interface of `WorkerSupervisor`, which does the work in the child."""

    def __init__(self, supervisor: WorkerSupervisor, siblings: Sequence[WorkerProcess], in_child: Callable[[], None]) -> None:
        """Fork. No event loop may be running. `in_child` releases what only the instance's process may hold."""
        self.state = State.CREATED
        self.on_state: Callable[[], None] = lambda: None
        self._number = supervisor.number
        self._writer: asyncio.StreamWriter | None = None
        self._is_stopping = False
        self._connected = asyncio.Event()
        self._calls: dict[int, asyncio.Future[Any]] = {}
        self._call_ids = count()
        self._socket, child_socket = socket.socketpair()

        def main() -> None:
            for sibling in (*siblings, self):
                sibling._socket.close()
            in_child()
            _child_main(supervisor, child_socket)

        self._process = ChildProcess.fork(main)
        child_socket.close()

    async def run(self) -> None:
        """Wait until the worker has ended, and raise its error. Cancelling this kills the process."""
        reader, self._writer = await asyncio.open_connection(sock=self._socket)
        self._connected.set()
        if self._is_stopping:
            self.stop()
        try:
            error = await self._follow(reader)
        except BaseException:
            self._process.kill()
            raise
        finally:
            self._writer.close()
            for waiting in self._calls.values():
                _settle(waiting, None, WorkerFailed(f"worker {self._number} has ended"))
            exit_code = await self._process.finished(_EXIT_S_MAX)
        if error is None and exit_code != 0:
            error = WorkerFailed(f"the process of worker {self._number} {describe_exit(exit_code)}")
        self._set_state(State.NOT_RUNNING if error is None else State.ERROR)
        if error is not None:
            raise error

    async def _follow(self, reader: asyncio.StreamReader) -> BaseException | None:
        while (message := await _receive(reader)) is not None:
            match message:
                case ("state", state):
                    self._set_state(state)
                case ("result", call_id, result, error):
                    if (waiting := self._calls.get(call_id)) is not None:
                        _settle(waiting, result, error)
                case ("failed", BaseException() as failure):
                    return failure
        return None

    def _set_state(self, state: State) -> None:
        self.state = state
        self.on_state()

    def stop(self) -> None:
        """Have the worker commit and close."""
        self._is_stopping = True
        if self._writer is not None:
            _send(self._writer, ("stop",))

    async def call(self, function: Callable[..., Any], *arguments: Any) -> Any:
        """Return `function(worker, *arguments)`. The function, the arguments and the result are pickled."""
        await self._connected.wait()
        if self._writer is None or self._writer.is_closing():
            raise WorkerFailed(f"worker {self._number} has ended")
        call_id = next(self._call_ids)
        self._calls[call_id] = asyncio.get_running_loop().create_future()
        try:
            _send(self._writer, ("call", call_id, function, arguments))
            return await self._calls[call_id]
        finally:
            del self._calls[call_id]


def _child_main(supervisor: WorkerSupervisor, connection: socket.socket) -> None:
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.SIG_IGN)
    on_parent_exit(exit_immediately)
    asyncio.run(_serve(supervisor, connection))


async def _serve(supervisor: WorkerSupervisor, connection: socket.socket) -> None:
    reader, writer = await asyncio.open_connection(sock=connection)
    supervisor.on_state = lambda: _send(writer, ("state", supervisor.state))
    running = asyncio.create_task(supervisor.run(), name="streams worker")
    obeying = asyncio.create_task(_obey(supervisor, reader, writer), name="streams worker commands")
    await asyncio.wait([running, obeying], return_when=asyncio.FIRST_COMPLETED)
    if obeying.done():
        obeying.result()
    obeying.cancel()
    if (error := running.exception()) is not None:
        _send(writer, ("failed", _transferable(error)))
    writer.close()
    with suppress(ConnectionError):
        await writer.wait_closed()


async def _obey(supervisor: WorkerSupervisor, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    while (message := await _receive(reader)) is not None:
        match message:
            case ("stop",):
                supervisor.stop()
            case ("call", call_id, function, arguments):
                try:
                    _send(writer, ("result", call_id, await supervisor.call(function, *arguments), None))
                except Exception as error:
                    _send(writer, ("result", call_id, None, _transferable(error)))
    exit_immediately()


def _transferable(error: BaseException) -> BaseException:
    """Pickling drops the traceback and the cause, so they travel as a note."""
    try:
        copy: BaseException = pickle.loads(pickle.dumps(error))
    except Exception:
        copy = WorkerFailed(f"{type(error).__name__}: {error}")
    if str(copy) != str(error):
        copy = WorkerFailed(f"{type(error).__name__}: {error}")
    copy.add_note("In the worker process:\n" + "".join(traceback.format_exception(error)))
    return copy


def _settle(future: asyncio.Future[Any], result: Any, error: BaseException | None) -> None:
    if future.done():
        return
    if error is None:
        future.set_result(result)
    else:
        future.set_exception(error)


def _send(writer: asyncio.StreamWriter, message: tuple[Any, ...]) -> None:
    if not writer.is_closing():
        data = pickle.dumps(message)
        writer.write(len(data).to_bytes(_SIZE_BYTES, "big") + data)


async def _receive(reader: asyncio.StreamReader) -> Any:
    """The next message, or None if the other process has gone. Only this instance's own processes hold the socket pair."""
    try:
        return pickle.loads(await reader.readexactly(int.from_bytes(await reader.readexactly(_SIZE_BYTES), "big")))
    except asyncio.IncompleteReadError, ConnectionError:
        return None
