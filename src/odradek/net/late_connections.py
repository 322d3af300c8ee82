"""Lets a connection attempt outlive the request that started it.

TLS and SASL take about seven round trips. On a slow link or an overloaded node, that can exceed a request's timeout every time, although
the request itself would be quick. A node that discarded each such attempt would never reach its peer again.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Hashable
from typing import Final, Generic, TypeVar, final

Address = TypeVar("Address", bound=Hashable)
Connection = TypeVar("Connection")

# Kafka's `socket.connection.setup.timeout.ms`. An older attempt is replaced by a newer one.
ATTEMPT_S_MAX: Final = 10.0


@final
class _Attempt(Generic[Connection]):
    """`waiter` is the future of the request that gets the connection."""

    task: asyncio.Task[None]

    def __init__(self, waiter: asyncio.Future[Connection]) -> None:
        self.waiter = waiter
        self.started_s = asyncio.get_running_loop().time()


@final
class LateConnections(Generic[Address, Connection]):
    """Keeps at most one attempt per address after its request has ended. `on_unclaimed` gets the connections that no request waits for."""

    def __init__(
        self, connect: Callable[[Address], Coroutine[object, object, Connection]], on_unclaimed: Callable[[Address, Connection], None]
    ) -> None:
        self._connect = connect
        self._on_unclaimed = on_unclaimed
        self._late: dict[Address, _Attempt[Connection]] = {}

    async def open(self, address: Address) -> Connection:
        """Return a new connection, or an earlier request's if that is ready first. The earlier attempt may be stuck, so both run."""
        waiter: asyncio.Future[Connection] = asyncio.get_running_loop().create_future()
        late = self._late.get(address)
        if late is not None and late.waiter.done():
            late.waiter = waiter
        attempt = _Attempt(waiter)
        attempt.task = asyncio.create_task(self._run(address, attempt))
        try:
            return await waiter
        except asyncio.CancelledError:
            if waiter.done() and not waiter.cancelled() and waiter.exception() is None:
                self._on_unclaimed(address, waiter.result())
            raise
        finally:
            if not attempt.task.done():
                self._keep(address, attempt)

    def cancel(self, address: Address) -> None:
        late = self._late.pop(address, None)
        if late is not None:
            late.task.cancel()

    def cancel_all(self) -> None:
        for address in list(self._late):
            self.cancel(address)

    def _keep(self, address: Address, attempt: _Attempt[Connection]) -> None:
        late = self._late.get(address)
        if late is not None and attempt.task.get_loop().time() - late.started_s < ATTEMPT_S_MAX:
            attempt.task.cancel()
        else:
            self.cancel(address)
            self._late[address] = attempt

    async def _run(self, address: Address, attempt: _Attempt[Connection]) -> None:
        own_waiter = attempt.waiter
        try:
            connection = await self._connect(address)
        except Exception as error:  # a later request has its own attempt, and gets the error of that one
            if not own_waiter.done():
                own_waiter.set_exception(error)
        else:
            if attempt.waiter.done():
                self._on_unclaimed(address, connection)
            else:
                attempt.waiter.set_result(connection)
        finally:
            if self._late.get(address) is attempt:
                del self._late[address]
