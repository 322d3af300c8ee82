"""Executes calls: finds the brokers, sends the requests, and retries with backoff until all keys are resolved or the deadline passes.

The retry rules are in `core.keyed_call` and the individual calls. This module adds four rules about connections:

- The keys of a broken connection are looked up again.
- On request, a key that names its broker fails once the cluster no longer lists that broker, as after its fencing.
- A cluster that was never reached fails fast, because a wrong address is more common than a broker that starts late.
- A request that any broker can answer is also sent to another broker if the first is silent, since it may have died without closing the
  connection.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import Final, Generic, TypeVar, final

from odradek.base.error_codes import ErrorCode, error_entry
from odradek.base.quick_dataclass import dataclass
from odradek.client.connection.broker_connection import IN_FLIGHT_MAX, Connection
from odradek.client.connection.core.backoff import retry_backoff_ms
from odradek.client.connection.core.cluster import Cluster, cluster_of
from odradek.client.connection.core.failover import DIRECT, FENCING_CODES, Route, route_of
from odradek.client.connection.core.keyed_call import ApiResult, Ask, Call, Findings, K, Lookup, Outcomes, Progress, V
from odradek.client.connection.node_pool import NodePool
from odradek.client.errors import (
    BrokerError,
    ClientError,
    ConnectionLost,
    NoBrokersAvailable,
    OperationTimedOut,
    UnknownBroker,
    UnsupportedByBroker,
)
from odradek.protocol.field_versions import METADATA_ALLOW_AUTO_TOPIC_CREATION_SINCE
from odradek.protocol.message import Message
from odradek.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic, MetadataResponse

Result = TypeVar("Result")

# `request.timeout.ms` of Kafka's clients.
REQUEST_TIMEOUT_S: Final = 30.0
# After this much silence, a request that any broker can answer also goes to another, up to `ASKED_AT_ONCE_MAX` brokers.
SILENCE_S_MAX: Final = 2.0
ASKED_AT_ONCE_MAX: Final = 3
# A broker that disconnects this often before ever returning metadata will keep doing so: it requires TLS or SASL.
HANG_UPS_MAX: Final = 4
# A broker that has just started gets this many retries to appear in the metadata, which take about 1.5 seconds.
UNLISTED_RETRIES_MAX: Final = 4


@final
@dataclass(frozen=True, slots=True)
class Deadline:
    """An operation's deadline, in event loop time (`default.api.timeout.ms`)."""

    at_s: float
    timeout_s: float

    @classmethod
    def after(cls, timeout_s: float) -> Deadline:
        return cls(asyncio.get_running_loop().time() + timeout_s, timeout_s)

    def remaining_s(self) -> float:
        return max(self.at_s - asyncio.get_running_loop().time(), 0.0)


@dataclass(slots=True)
class _Sent(Generic[K]):
    """A request that was sent, and its outcome."""

    node_id: int
    ask: Ask[K]
    outcome: Message | ClientError


@final
class Requester:
    """Sends requests to the cluster through `pool`."""

    def __init__(self, pool: NodePool, *, request_timeout_s: float = REQUEST_TIMEOUT_S) -> None:
        self.pool = pool
        self._request_timeout_s = request_timeout_s

    async def cluster(self, topics: Iterable[str] | None, deadline: Deadline, *, may_create: bool = False) -> Cluster:
        """Fetch the metadata of the brokers and these topics (None means all). Missing topics are auto-created only with `may_create`.

        Raises:
            ClientError: no broker responded in time.
        """
        wanted = None if topics is None else [MetadataRequestTopic(name=name) for name in topics]
        request = MetadataRequest(topics=wanted, allow_auto_topic_creation=may_create)
        ask: Ask[str] = Ask(request, MetadataResponse, (), version_min=METADATA_ALLOW_AUTO_TOPIC_CREATION_SINCE)
        attempt = 0
        while True:
            try:
                ((_, response),) = await self._ask_any(ask, deadline)
            except ConnectionLost as error:
                await self._pause(attempt, deadline, str(error))
                attempt += 1
                continue
            assert isinstance(response, MetadataResponse)
            cluster = cluster_of(response)
            self.pool.learn(cluster.brokers.values())
            return cluster

    async def find(self, lookup: Lookup[K], key: K, deadline: Deadline) -> int:
        """Return the id of the broker that serves a key, for callers that send their own requests.

        Raises:
            ClientError: the lookup timed out or failed permanently.
        """
        attempt = 0
        while True:
            heard = ""
            for ask in lookup.asks([key]):
                try:
                    responses = await self._ask_any(ask, deadline)
                except ConnectionLost as error:
                    heard = str(error)
                    continue
                for asked, response in responses:
                    findings = lookup.read(asked, response)
                    self.pool.learn(findings.brokers)
                    if key in findings.refused:
                        raise findings.refused[key]
                    if key in findings.node_by_key:
                        return findings.node_by_key[key]
            await self._pause(attempt, deadline, heard)
            attempt += 1

    async def ask(
        self, call: Call[K, V], keys: Iterable[K], deadline: Deadline, *, is_serial: bool = False, waits_for_brokers: bool = True
    ) -> Outcomes[K, V]:
        """Run a call and return the outcome for each key. `is_serial` is for requests that conflict if they run concurrently.

        Without `waits_for_brokers`, a key that names a broker which is down fails with `UnknownBroker`.

        Raises:
            NoBrokersAvailable: the cluster was never reached.
            OperationTimedOut: a key was still unresolved at the deadline. The message includes the last error.
        """
        progress: Progress[K, V] = Progress(keys, call.lookup)
        send = self._send_serially if is_serial else self._send_all
        attempt = 0
        heard = ""
        while not progress.is_finished:
            earlier = heard
            heard = await self._look_up(call, progress, deadline) or heard
            is_next_at_once = False
            unreached: set[int] = set()
            if any(self.pool.broker(node_id) is None for node_id in progress.by_node()):
                # A key that names its broker needs no lookup, so the broker's address may still be unknown.
                await self.cluster((), deadline)
            for sent in await send(call, progress, deadline):
                if isinstance(sent.outcome, ConnectionLost):
                    heard = str(sent.outcome)
                    unreached.add(sent.node_id)
                    progress.lose(sent.ask.keys)
                    continue
                api_result = self._read(call, sent)
                if any(isinstance(error, BrokerError) and error.code in FENCING_CODES for error in api_result.refused.values()):
                    try:
                        await self.pool.check_not_replaced(sent.node_id, route_of(call.lookup, sent.ask.keys))
                    except ConnectionLost as error:
                        heard = str(error)
                        progress.lose(sent.ask.keys)
                        continue
                is_next_at_once = is_next_at_once or api_result.is_next_at_once
                progress.take_result(api_result)
            if not waits_for_brokers and attempt >= UNLISTED_RETRIES_MAX:
                await self._fail_unlisted(progress, unreached, deadline)
            if progress.is_finished or is_next_at_once:
                continue
            if progress.last_code != ErrorCode.NONE:
                heard = f"the last error was {error_entry(progress.last_code).name} {progress.last_code}"
            elif earlier and heard != earlier and deadline.remaining_s() == 0:
                # The deadline has cut this attempt short, so its timeout must not hide why the previous one failed.
                heard = f"{earlier}; then {heard}"
            await self._pause(attempt, deadline, heard)
            attempt += 1
            if self.pool.suggests_failover(attempt):
                for located in progress.by_node().values():
                    if route_of(call.lookup, located) is not DIRECT:
                        progress.lose(located)
        return progress.outcomes

    async def _fail_unlisted(self, progress: Progress[K, V], unreached: set[int], deadline: Deadline) -> None:
        """Fail the keys that only an unreached broker can serve, if the cluster does not list that broker."""
        stuck = {node_id: keys for node_id, keys in progress.by_node().items() if node_id in unreached}
        if not stuck or deadline.remaining_s() == 0:
            return
        listed = (await self.cluster((), deadline)).brokers
        for node_id, keys in stuck.items():
            if node_id not in listed:
                progress.take_findings(Findings(refused=dict.fromkeys(keys, UnknownBroker(node_id, listed))))

    def _read(self, call: Call[K, V], sent: _Sent[K]) -> ApiResult[K, V]:
        if isinstance(sent.outcome, ClientError):
            error = sent.outcome
            return ApiResult(refused=dict.fromkeys(sent.ask.keys, error))
        return call.read(sent.node_id, sent.ask, sent.outcome)

    async def _look_up(self, call: Call[K, V], progress: Progress[K, V], deadline: Deadline) -> str:
        """Look up the brokers of unlocated keys. Returns the text of a connection error, or an empty string."""
        unfound = progress.unfound()
        for ask in call.lookup.asks(unfound) if unfound else ():
            try:
                responses = await self._ask_any(ask, deadline)
            except ConnectionLost as error:
                return str(error)
            except UnsupportedByBroker as error:
                progress.take_findings(Findings(refused=dict.fromkeys(ask.keys, error)))
                continue
            for asked, response in responses:
                findings = call.lookup.read(asked, response)
                self.pool.learn(findings.brokers)
                progress.take_findings(findings)
        return ""

    async def _send_all(self, call: Call[K, V], progress: Progress[K, V], deadline: Deadline) -> list[_Sent[K]]:
        """Send to all brokers concurrently, with one request at a time per broker."""
        queues = [(node_id, list(call.asks(keys))) for node_id, keys in progress.by_node().items()]
        return await self._send_queues(queues, call.lookup, deadline)

    async def _send_serially(self, call: Call[K, V], progress: Progress[K, V], deadline: Deadline) -> list[_Sent[K]]:
        """Send to one broker at a time. Its requests are pipelined, because it handles those of a connection in order."""
        sent: list[_Sent[K]] = []
        for node_id, keys in progress.by_node().items():
            asks = list(call.asks(keys))
            queues = [(node_id, asks[first::IN_FLIGHT_MAX]) for first in range(min(IN_FLIGHT_MAX, len(asks)))]
            sent += await self._send_queues(queues, call.lookup, deadline)
        return sent

    async def _send_queues(self, queues: list[tuple[int, list[Ask[K]]]], lookup: Lookup[K], deadline: Deadline) -> list[_Sent[K]]:
        """Each queue is a broker with requests that are sent one at a time. The queues run concurrently."""
        if len(queues) == 1:
            # A task would take three more iterations of the event loop.
            node_id, asks = queues[0]
            return await self._ask_node(node_id, asks, lookup, deadline)
        async with asyncio.TaskGroup() as tasks:
            senders = [tasks.create_task(self._ask_node(node_id, asks, lookup, deadline)) for node_id, asks in queues]
        return [sent for sender in senders for sent in sender.result()]

    async def _ask_node(self, node_id: int, asks: list[Ask[K]], lookup: Lookup[K], deadline: Deadline) -> list[_Sent[K]]:
        sent: list[_Sent[K]] = []
        for ask in asks:
            try:
                connection = await self.pool.to_node(node_id, self._timeout_s(deadline))
                responses = await self._ask_on(connection, ask, deadline, route_of(lookup, ask.keys))
                sent += [_Sent(node_id, asked, response) for asked, response in responses]
            except ClientError as error:
                sent.append(_Sent(node_id, ask, error))
        return sent

    async def _ask_any(self, ask: Ask[K], deadline: Deadline) -> list[tuple[Ask[K], Message]]:
        """Send to any broker. Raises ConnectionLost if a retry may help, and NoBrokersAvailable if the cluster was never reached."""
        asked: dict[Connection, asyncio.Task[list[tuple[Ask[K], Message]]]] = {}
        try:
            while True:
                if len(asked) < ASKED_AT_ONCE_MAX:
                    try:
                        connection = await self._to_any(deadline)
                    except ClientError:
                        if not asked:
                            raise
                    else:
                        if connection not in asked:
                            asked[connection] = self._begin_asking(connection, ask, deadline)
                await asyncio.wait(asked.values(), timeout=SILENCE_S_MAX, return_when=asyncio.FIRST_COMPLETED)
                for connection in [connection for connection, asking in asked.items() if asking.done()]:
                    asking = asked[connection]
                    if len(asked) > 1 and isinstance(asking.exception(), ConnectionLost):
                        # Another broker may still respond.
                        del asked[connection]
                        continue
                    return asking.result()
                self.pool.ask_another()
        finally:
            for asking in asked.values():
                asking.cancel()

    def _begin_asking(self, connection: Connection, ask: Ask[K], deadline: Deadline) -> asyncio.Task[list[tuple[Ask[K], Message]]]:
        asking = asyncio.create_task(self._ask_on(connection, ask, deadline), name=f"ask {connection.address}")
        # If another broker responds first, nothing else retrieves this task's exception.
        asking.add_done_callback(lambda done: done.cancelled() or done.exception())
        return asking

    async def _to_any(self, deadline: Deadline) -> Connection:
        """Return a connection to any broker. Raises the same errors as `_ask_any`."""
        try:
            return await self.pool.to_any(self._timeout_s(deadline))
        except NoBrokersAvailable as error:
            if deadline.remaining_s() == 0:
                raise OperationTimedOut(f"no broker was reached within {deadline.timeout_s:.3g} s: {error}") from error
            if not self.pool.has_reached_cluster:
                raise
            raise ConnectionLost(str(error)) from error

    async def _ask_on(self, connection: Connection, ask: Ask[K], deadline: Deadline, route: Route = DIRECT) -> list[tuple[Ask[K], Message]]:
        """Return the requests actually sent and their responses. There are several if an older broker does not support batching."""
        try:
            response = await connection.request(
                ask.request,
                ask.response_type,
                self._timeout_s(deadline),
                version_min=ask.version_min,
                version_max=ask.version_max,
                route=route,
            )
        except UnsupportedByBroker:
            if ask.instead is None:
                raise
            return [response for one in ask.instead() for response in await self._ask_on(connection, one, deadline, route)]
        return [(ask, response)]

    def _timeout_s(self, deadline: Deadline) -> float:
        return min(self._request_timeout_s, deadline.remaining_s())

    async def _pause(self, attempt: int, deadline: Deadline, heard: str) -> None:
        if attempt >= HANG_UPS_MAX and heard and not self.pool.has_reached_cluster:
            raise NoBrokersAvailable(dict.fromkeys(self.pool.bootstrap, heard.rpartition(": ")[2]), was_disconnected=True)
        pause_s = retry_backoff_ms(attempt, self.pool.rng) / 1000
        if pause_s >= deadline.remaining_s():
            raise OperationTimedOut(f"not completed within {deadline.timeout_s:.3g} s" + (f"; {heard}" if heard else ""))
        await asyncio.sleep(pause_s)
        self.pool.ask_another()
