"""A client's connections: at most one per address, opened on first use and reopened after a failure.

The pool starts with the bootstrap addresses. Once it has metadata, it reaches each broker by id at its advertised address. The bootstrap
addresses remain the last resort, in case all brokers have moved (KIP-899).

A broker may die without closing its connections, or be partitioned from the cluster and serve stale metadata. The pool therefore never
waits for a single address while others exist, and `ask_another` switches to a different broker, opening a new connection if necessary.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections import deque
from collections.abc import Coroutine, Iterable, Sequence
from contextlib import suppress
from types import TracebackType
from typing import Final, Self, final

from odradek.base.errors import Misuse
from odradek.base.structured_log import show_fields_of
from odradek.client.connection.broker_connection import ClientIdentity, Connection, reason_of
from odradek.client.connection.connector import Connector, connect_plaintext
from odradek.client.connection.core.address import Address
from odradek.client.connection.core.cluster import Broker
from odradek.client.errors import ClientError, ConnectionLost, CredentialsRejected, NoBrokersAvailable
from odradek.client.runtime.loop_time import TIMER_S

log = logging.getLogger("odradek.client")
# Every client imports this module. The package itself does not import `logging`, so that commands start quickly.
show_fields_of("odradek.client", "odradek.health")

# `socket.connection.setup.timeout.ms`. An operation's deadline may be earlier.
CONNECT_TIMEOUT_S: Final = 10.0
# If an address has not responded after this delay, the next one is tried in parallel.
HEAD_START_S: Final = 0.5
# How long to try for another broker while a connection to a suspect one is still open.
ANOTHER_S_MAX: Final = 1.0


@final
class NodePool:
    """Use it with `async with`. Leaving the block closes every connection."""

    def __init__(
        self,
        bootstrap: Sequence[Address],
        identity: ClientIdentity,
        *,
        connector: Connector = connect_plaintext,
        rng: random.Random | None = None,
        connect_timeout_s: float = CONNECT_TIMEOUT_S,
    ) -> None:
        assert bootstrap, "a client needs a bootstrap address"
        self._bootstrap = list(bootstrap)
        self._identity = identity
        self._connector = connector
        self.rng = rng or random.Random()
        self._connect_timeout_s = connect_timeout_s
        self._brokers: dict[int, Broker] = {}
        self._connections: dict[Address, Connection] = {}
        self._opening: dict[Address, asyncio.Future[Connection]] = {}
        # Addresses that accepted the connection but have not answered ApiVersions yet.
        self._silent: set[Address] = set()
        # Addresses whose last connection attempt failed. Each outage is logged once.
        self._unreachable: set[Address] = set()
        self._is_another_wanted = False
        self.is_open = False
        self._tasks = asyncio.TaskGroup()
        # The tasks that open and read connections, in start order.
        self._running: dict[asyncio.Task[None], None] = {}

    async def __aenter__(self) -> Self:
        await self._tasks.__aenter__()
        self.is_open = True
        return self

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.is_open = False
        for connection in list(self._connections.values()):
            await connection.close()
        for task in list(self._running):
            task.cancel()
        # These tasks never fail, so the block's exception is not passed on. It propagates without being wrapped in an ExceptionGroup.
        await self._tasks.__aexit__(None, None, None)

    @property
    def has_reached_cluster(self) -> bool:
        """Whether any broker has ever returned metadata."""
        return bool(self._brokers)

    @property
    def bootstrap(self) -> Sequence[Address]:
        return self._bootstrap

    @property
    def node_ids(self) -> list[int]:
        """Every broker that any metadata has listed."""
        return list(self._brokers)

    def broker(self, node_id: int) -> Broker | None:
        """Return a broker from the latest metadata."""
        return self._brokers.get(node_id)

    def learn(self, brokers: Iterable[Broker]) -> None:
        """Record the addresses of these brokers."""
        self._brokers.update({broker.node_id: broker for broker in brokers if broker.node_id >= 0})

    async def to_node(self, node_id: int, timeout_s: float) -> Connection:
        """Return the connection to a broker.

        Raises:
            ConnectionLost: the broker is unreachable, or its address is unknown.
        """
        broker = self._brokers.get(node_id)
        if broker is None:
            raise ConnectionLost(f"the address of broker {node_id} is unknown")
        try:
            return await self._to_address(broker.address, timeout_s)
        except ConnectionLost as error:
            raise ConnectionLost(f"broker {node_id} cannot be reached at the address that it advertises, {error}") from error

    def ask_another(self) -> None:
        """Make the next `to_any` prefer a different broker, because the last one may be partitioned and serve stale metadata."""
        usable = self._usable()
        if len(usable) > 1:
            self._put_last(usable[0])
        else:
            self._is_another_wanted = True

    async def to_any(self, timeout_s: float) -> Connection:
        """Return a connection to any broker, preferring an open one.

        Raises:
            NoBrokersAvailable: no address is reachable.
        """
        usable = self._usable()
        is_another_wanted, self._is_another_wanted = self._is_another_wanted, False
        if not usable:
            return await self._to_first(self._addresses(), timeout_s)
        if is_another_wanted and len(usable) == 1:
            # Skip addresses with a pending connection attempt, since they have already had time to respond.
            others = [address for address in self._addresses() if address != usable[0].address and address not in self._opening]
            with suppress(ClientError):
                another = await self._to_first(others, min(timeout_s, ANOTHER_S_MAX))
                self._put_last(usable[0])
                return another
        return usable[0]

    def _usable(self) -> list[Connection]:
        return [connection for connection in self._connections.values() if connection.is_usable]

    def _put_last(self, connection: Connection) -> None:
        if self._connections.get(connection.address) is connection:
            self._connections[connection.address] = self._connections.pop(connection.address)

    def _addresses(self) -> list[Address]:
        """Return the addresses to try: the known brokers in random order, then the bootstrap addresses."""
        known = [broker.address for broker in self._brokers.values()]
        self.rng.shuffle(known)
        return list(dict.fromkeys([*known, *self._bootstrap]))

    async def _to_first(self, addresses: Sequence[Address], timeout_s: float) -> Connection:
        """Return a connection to the first address that responds. Each attempt gets a head start over the next.

        Raises:
            NoBrokersAvailable: no address responds in time. If a broker has rejected the credentials, that is its `__cause__`.
        """
        clock = asyncio.get_running_loop().time
        end_s = clock() + timeout_s
        waiting = deque(addresses)
        reasons: dict[Address, str] = {}
        rejection: CredentialsRejected | None = None
        opening: dict[Address, asyncio.Future[Connection]] = {}
        while waiting or opening:
            if waiting:
                address = waiting.popleft()
                opening[address] = self._begin_opening(address)
            left_s = end_s - clock()
            if left_s < TIMER_S:
                break
            wait_s = min(left_s, HEAD_START_S) if waiting else left_s
            await asyncio.wait(opening.values(), timeout=wait_s, return_when=asyncio.FIRST_COMPLETED)
            for address in [address for address, one in opening.items() if one.done()]:
                try:
                    return opening.pop(address).result()
                except ClientError as error:
                    reasons[address] = str(error).removeprefix(f"{address}: ")
                    if isinstance(error, CredentialsRejected):
                        rejection = error
        raise NoBrokersAvailable(
            {address: reasons.get(address) or self._lateness(address, timeout_s) for address in addresses}
        ) from rejection

    async def _to_address(self, address: Address, timeout_s: float) -> Connection:
        existing = self._connections.get(address)
        if existing is not None and existing.is_usable:
            return existing
        opening = self._begin_opening(address)
        await asyncio.wait([opening], timeout=timeout_s)
        if not opening.done():
            raise ConnectionLost(f"{address}: {self._lateness(address, timeout_s)}")
        return opening.result()

    def _lateness(self, address: Address, timeout_s: float) -> str:
        return f"no {'response' if address in self._silent else 'connection'} within {timeout_s:.3g} s"

    def _begin_opening(self, address: Address) -> asyncio.Future[Connection]:
        """Start or join the connection attempt to an address. The attempt outlives its callers, because others may need it now or later."""
        if not self.is_open:
            raise Misuse("the client is closed or was not started: use `async with`, or await `start()`")
        opening = self._opening.get(address)
        if opening is None:
            opening = self._opening[address] = asyncio.get_running_loop().create_future()
            # All callers may have stopped waiting. Retrieve the exception so that asyncio does not log it as unhandled.
            opening.add_done_callback(lambda done: done.cancelled() or done.exception())
            self._begin(self._open_for(address, opening), f"connection to {address}")
        return opening

    def _begin(self, work: Coroutine[object, object, None], name: str) -> None:
        task = self._tasks.create_task(work, name=name)
        self._running[task] = None
        task.add_done_callback(lambda done: self._running.pop(done, None))

    async def _open_for(self, address: Address, opening: asyncio.Future[Connection]) -> None:
        try:
            connection = await self._open(address)
        except asyncio.CancelledError:
            opening.set_exception(ConnectionLost(f"{address}: the client was closed"))
            raise
        except Exception as error:  # includes errors from the user's token source
            if address not in self._unreachable:
                self._unreachable.add(address)
                log.info("cannot connect to a broker", extra={"address": str(address), "reason": str(error)})
            opening.set_exception(error)
        else:
            if address in self._connections or address in self._unreachable:
                log.info("reconnected to a broker", extra={"address": str(address)})
            self._unreachable.discard(address)
            self._connections[address] = connection
            opening.set_result(connection)
        finally:
            del self._opening[address]

    async def _open(self, address: Address) -> Connection:
        timeout_s = self._connect_timeout_s
        try:
            async with asyncio.timeout(timeout_s):
                reader, writer = await self._connector(address)
        except TimeoutError as error:
            raise ConnectionLost(f"{address}: no connection within {timeout_s:.3g} s") from error
        except OSError as error:
            raise ConnectionLost(f"{address}: {reason_of(error)}") from error
        connection = Connection(address, reader, writer, self._identity)
        self._begin(connection.run(), f"responses of {address}")
        self._silent.add(address)
        try:
            await connection.negotiate(timeout_s)
        except BaseException:
            await connection.close()
            raise
        finally:
            self._silent.discard(address)
        return connection
