"""A registry of ours in a process of its own, which can be killed."""

from __future__ import annotations

import os
import signal
from multiprocessing import get_context
from multiprocessing.connection import Connection
from types import TracebackType
from typing import Self

from tests.registry.registry_server import WAIT_S, RegistryServer


class RegistryProcess:
    """`with RegistryProcess(kafka.bootstrap, "topic") as registry:`; the end of the block kills it, if `kill` has not."""

    def __init__(self, bootstrap: str, topic: str, *, session_s: float, port: int = 0) -> None:
        processes = get_context("spawn")
        self._own, other = processes.Pipe()
        self._process = processes.Process(target=_serve, args=(other, bootstrap, topic, session_s, port), daemon=True)
        self._process.start()
        other.close()
        self.url = ""

    def __enter__(self) -> Self:
        assert self._own.poll(WAIT_S)
        self.url = self._own.recv()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.kill()

    @property
    def port(self) -> int:
        return int(self.url.rpartition(":")[2])

    def freeze(self) -> None:
        """Stop responding without closing a connection, like a machine that has lost power."""
        os.kill(self._process.pid, signal.SIGSTOP)

    def kill(self) -> None:
        self._process.kill()
        self._process.join(WAIT_S)


def _serve(connection: Connection, bootstrap: str, topic: str, session_s: float, port: int) -> None:
    with RegistryServer(bootstrap, topic=topic, session_s=session_s, port=port) as server:
        connection.send(server.url)
        # Until the test kills this process, or has ended itself.
        connection.poll(None)
