"""A client's connections: at most one per address, opened on first use and reopened after a failure.

The pool starts with the bootstrap addresses. Once it has metadata, it reaches each broker by id at its advertised address. The bootstrap
addresses remain the last resort, in case all brokers have moved (KIP-899).

A broker may die without closing its connections, or be partitioned from the cluster and serve stale metadata. The pool therefore never
waits for a single address while others exist, and `ask_another` switches to a different broker, opening a new connection if necessary.

While a response or a connection attempt is overdue, the pool checks with other brokers whether the cluster has failed over
(`failover_check`). If it has, the pool abandons the connection, and the callers retry as after any lost connection.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections import deque
from collections.abc import Coroutine, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from types import TracebackType
from typing import Final, Self, final

from odradek.base.errors import Misuse
from odradek.base.structured_log import show_fields_of
from odradek.client.connection.avoided_brokers import avoided_brokers
from odradek.client.connection.broker_connection import ClientIdentity, Connection, reason_of
from odradek.client.connection.connector import Connector, connect_plaintext
from odradek.client.connection.core.address import Address
from odradek.client.connection.core.cluster import Broker
from odradek.client.connection.core.failover import DIRECT, Route
from odradek.client.connection.failover_check import FailoverCheck
from odradek.client.errors import AuthenticationFailed, ClientError, ConnectionLost, CredentialsRejected, NoBrokersAvailable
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
# A response or a connection that is this late is overdue.
OVERDUE_S: Final = 1.0
# The pause between two failover checks. It is longer after `LONG_WAIT_S`, because a rebalance can hold a request for minutes.
CHECK_INTERVAL_S: Final = 0.5
LONG_WAIT_S: Final = 15.0
LONG_WAIT_CHECK_INTERVAL_S: Final = 1.5
# The pause after abandoning a connection. It is shorter than the retry backoff, so that a retry is checked without delay.
ABANDONED_PAUSE_S: Final = 0.05
# By this attempt, the retry backoff has reached its maximum, which limits the rate of the additional lookups.
SUSPECT_ATTEMPTS_MIN: Final = 5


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
        # The broker that last advertised each address. Unlike `_brokers`, it keeps a broker's former address.
        self._advertised: dict[Address, Broker] = {}
        # The brokers that another pool of the same client knows.
        self._shared_brokers: Mapping[int, Broker] = {}
        self._connections: dict[Address, Connection] = {}
        self._opening: dict[Address, asyncio.Future[Connection]] = {}
        # When each connection attempt is expected to complete, and the timeout that abandons it.
        self._attempts: dict[Address, tuple[float, asyncio.Timeout]] = {}
        self._watched: set[Address] = set()
        self._avoided = avoided_brokers()
        self._failover_check = FailoverCheck(self._open)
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

    def suggests_failover(self, attempts_count: int) -> bool:
        """Whether a request has failed so often that its broker should be looked up again, whatever the error.

        A partitioned broker does not know that it was replaced, and can return errors such as NOT_ENOUGH_REPLICAS forever.
        """
        return attempts_count >= SUSPECT_ATTEMPTS_MIN and self._may_have_other_brokers()

    def broker(self, node_id: int) -> Broker | None:
        """Return a broker from the latest metadata."""
        return self._brokers.get(node_id)

    def learn(self, brokers: Iterable[Broker]) -> None:
        """Record the addresses of these brokers."""
        for broker in brokers:
            if broker.node_id >= 0:
                self._brokers[broker.node_id] = broker
                self._advertised[broker.address] = broker

    def fall_back_on(self, other: NodePool) -> None:
        """Also try the brokers that `other` knows. A pool that only looks up a coordinator would otherwise know no other broker."""
        self._shared_brokers = other._brokers
        self._avoided = other._avoided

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
            others = [address for address in others if not self._is_avoided(address)]
            with suppress(ClientError):
                another = await self._to_first(others, min(timeout_s, ANOTHER_S_MAX))
                self._put_last(usable[0])
                return another
        return usable[0]

    def _usable(self) -> list[Connection]:
        return [
            connection for connection in self._connections.values() if connection.is_usable and not self._is_avoided(connection.address)
        ]

    def _is_avoided(self, address: Address) -> bool:
        return address in self._avoided

    def _put_last(self, connection: Connection) -> None:
        if self._connections.get(connection.address) is connection:
            self._connections[connection.address] = self._connections.pop(connection.address)

    def _addresses(self) -> list[Address]:
        """Return the addresses to try: the known brokers in random order, the bootstrap addresses, and another pool's brokers.

        Avoided addresses come last.
        """
        known = [broker.address for broker in self._brokers.values()]
        self.rng.shuffle(known)
        shared = [broker.address for broker in self._shared_brokers.values()]
        return sorted(dict.fromkeys([*known, *self._bootstrap, *shared]), key=self._is_avoided)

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
        was_disconnected = False
        authentication_failed = False
        opening: dict[Address, asyncio.Future[Connection]] = {}
        while waiting or opening:
            if waiting:
                address = waiting.popleft()
                existing = self._connections.get(address)
                if existing is not None and existing.is_usable:
                    return existing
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
                    was_disconnected |= isinstance(error, ConnectionLost) and error.is_by_peer
                    authentication_failed |= isinstance(error, AuthenticationFailed)
                    if isinstance(error, CredentialsRejected):
                        rejection = error
        raise NoBrokersAvailable(
            {address: reasons.get(address) or self._lateness(address, timeout_s) for address in addresses},
            was_disconnected=was_disconnected,
            authentication_failed=authentication_failed,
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
            connection = await self._open_watched(address)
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

    async def _open_watched(self, address: Address) -> Connection:
        expected_s = asyncio.get_running_loop().time()
        if self._is_avoided(address):
            # A retry often precedes the metadata refresh, and would wait for the same broker again. It is overdue from the start.
            expected_s -= OVERDUE_S
        try:
            async with asyncio.timeout(None) as abandonment:
                self._attempts[address] = (expected_s, abandonment)
                self._start_watching(address)
                connection = await self._open(address)
        except TimeoutError:
            raise ConnectionLost(f"{address}: no connection, and the cluster no longer lists a broker at this address") from None
        finally:
            del self._attempts[address]
        connection.on_request = partial(self._start_watching, address)
        return connection

    async def _open(self, address: Address) -> Connection:
        timeout_s = self._connect_timeout_s
        try:
            async with asyncio.timeout(timeout_s):
                reader, writer = await self._connector(address)
        except TimeoutError as error:
            raise ConnectionLost(f"{address}: no connection within {timeout_s:.3g} s") from error
        except OSError as error:
            lost = ConnectionLost(f"{address}: {reason_of(error)}")
            lost.is_by_peer = isinstance(error, ConnectionResetError)
            raise lost from error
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

    # Failover

    async def check_not_replaced(self, node_id: int, route: Route) -> None:
        """Confirm with other brokers that a broker still serves `route`, before its response is taken as final.

        Raises:
            ConnectionLost: the cluster has failed over, so the request should be retried as if it had no response.
        """
        suspect = self._brokers[node_id]
        if not self._may_have_other_brokers():
            return
        reason = await self._failover_check.reason_to_abandon(suspect, route, self._others_than(suspect))
        if reason is not None:
            self._avoided.add(suspect.address)
            raise ConnectionLost(f"{suspect.address}: the response is outdated, because {reason}")

    def _may_have_other_brokers(self) -> bool:
        return len(self._brokers) > 1 or len(self._shared_brokers) > 1 or len(self._bootstrap) > 1

    def _start_watching(self, address: Address) -> None:
        if address in self._watched or address not in self._advertised or not self.is_open:
            return
        if self._may_have_other_brokers():
            self._watched.add(address)
            self._begin(self._watch(address), f"failover watch of {address}")

    async def _watch(self, address: Address) -> None:
        """Check for a failover whenever the broker at `address` is overdue. Returns once nothing waits for that broker."""
        clock = asyncio.get_running_loop().time
        try:
            while (waiting := self._oldest_wait(address)) is not None:
                expected_s, route = waiting
                late_s = clock() - expected_s
                if late_s < OVERDUE_S - TIMER_S:
                    # A later request may be overdue sooner than this one, but not within `OVERDUE_S`.
                    await asyncio.sleep(min(OVERDUE_S - late_s, OVERDUE_S))
                    continue
                suspect = self._advertised[address]
                reason = await self._failover_check.reason_to_abandon(suspect, route, self._others_than(suspect))
                if reason is not None and self._oldest_wait(address) == waiting:
                    self._abandon(address, reason)
                    await asyncio.sleep(ABANDONED_PAUSE_S)
                    continue
                await asyncio.sleep(CHECK_INTERVAL_S if late_s < LONG_WAIT_S else LONG_WAIT_CHECK_INTERVAL_S)
        finally:
            self._watched.discard(address)

    def _oldest_wait(self, address: Address) -> tuple[float, Route] | None:
        """Like `Connection.oldest_request`, but includes a connection attempt."""
        connection = self._connections.get(address)
        if connection is not None and connection.is_usable:
            return connection.oldest_request()
        if address in self._attempts:
            expected_s, _ = self._attempts[address]
            return expected_s, DIRECT
        return None

    def _others_than(self, suspect: Broker) -> list[Address]:
        """Return the other brokers' addresses in random order, or the bootstrap addresses if no other broker is known."""
        known = {**self._shared_brokers, **self._brokers}
        others = [broker.address for broker in known.values() if broker.node_id != suspect.node_id]
        self.rng.shuffle(others)
        return [address for address in others or self._bootstrap if address != suspect.address]

    def _abandon(self, address: Address, reason: str) -> None:
        self._avoided.add(address)
        connection = self._connections.get(address)
        if connection is not None and connection.is_usable:
            log.info("abandoned the connection to a silent broker", extra={"address": str(address), "reason": reason})
            connection.abandon(f"no response, and {reason}")
            return
        _, abandonment = self._attempts[address]
        if not abandonment.expired():
            abandonment.reschedule(asyncio.get_running_loop().time())
