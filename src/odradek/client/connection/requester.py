"""Carries calls out: finds the brokers, sends the requests, and retries with growing pauses until all keys are settled or time is up.

The rules for retries are in `core.keyed_call` and its calls. Added here is what only a driver sees: the keys of a connection that breaks
are looked up anew, and a cluster that was never reached is not waited for, because an address is wrong more often than a broker is late.
What any broker can say is asked of another one as well when the first is silent: it may be gone, and its connection does not know.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import Final, Generic, TypeVar, final

from odradek.base.error_codes import ErrorCode, error_entry
from odradek.base.quick_dataclass import dataclass
from odradek.client.connection.broker_connection import Connection
from odradek.client.connection.core.backoff import retry_backoff_ms
from odradek.client.connection.core.cluster import Cluster, cluster_of
from odradek.client.connection.core.keyed_call import ApiResult, Ask, Call, Findings, K, Lookup, Outcomes, Progress, V
from odradek.client.connection.node_pool import NodePool
from odradek.client.errors import ClientError, ConnectionLost, NoBrokersAvailable, OperationTimedOut, UnsupportedByBroker
from odradek.protocol.field_versions import METADATA_ALLOW_AUTO_TOPIC_CREATION_SINCE
from odradek.protocol.message import Message
from odradek.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic, MetadataResponse

Result = TypeVar("Result")

# `request.timeout.ms` of Kafka's clients.
REQUEST_TIMEOUT_S: Final = 30.0
# A broker that says nothing for so long is not waited for alone, where others know the same; so many are asked at a time.
SILENCE_S_MAX: Final = 2.0
ASKED_AT_ONCE_MAX: Final = 3
# Who hangs up so often, before it has ever described the cluster, will go on: it wants TLS or a login.
HANG_UPS_MAX: Final = 4


@final
@dataclass(frozen=True, slots=True)
class Deadline:
    """When an operation is given up, in the time of the running loop (`default.api.timeout.ms`)."""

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
    """Asks the cluster behind `pool`."""

    def __init__(self, pool: NodePool, *, request_timeout_s: float = REQUEST_TIMEOUT_S) -> None:
        self.pool = pool
        self._request_timeout_s = request_timeout_s

    async def cluster(self, topics: Iterable[str] | None, deadline: Deadline, *, may_create: bool = False) -> Cluster:
        """The brokers and these topics; all topics where None is given. A topic that does not exist is created only where `may_create`.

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
        """The broker that a key belongs to, for whoever speaks with it directly.

        Raises:
            ClientError: there is none in time, or the key is refused.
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

    async def ask(self, call: Call[K, V], keys: Iterable[K], deadline: Deadline) -> Outcomes[K, V]:
        """The outcome for each key.

        Raises:
            NoBrokersAvailable: the cluster was never reached.
            OperationTimedOut: a key was still unsettled at the deadline; the message has the last error.
        """
        progress: Progress[K, V] = Progress(keys, call.lookup)
        attempt = 0
        heard = ""
        while not progress.is_finished:
            heard = await self._look_up(call, progress, deadline) or heard
            is_next_at_once = False
            if any(self.pool.broker(node_id) is None for node_id in progress.by_node()):
                # Where a key names its broker, nothing has been looked up that would have told the address.
                await self.cluster((), deadline)
            for sent in await self._send_all(call, progress, deadline):
                if isinstance(sent.outcome, ConnectionLost):
                    heard = str(sent.outcome)
                    progress.lose(sent.ask.keys)
                    continue
                api_result = self._read(call, sent)
                is_next_at_once = is_next_at_once or api_result.is_next_at_once
                progress.take_result(api_result)
            if progress.is_finished or is_next_at_once:
                continue
            if progress.last_code != ErrorCode.NONE:
                heard = f"the last error was {error_entry(progress.last_code).name} {progress.last_code}"
            await self._pause(attempt, deadline, heard)
            attempt += 1
        return progress.outcomes

    def _read(self, call: Call[K, V], sent: _Sent[K]) -> ApiResult[K, V]:
        if isinstance(sent.outcome, ClientError):
            error = sent.outcome
            return ApiResult(refused=dict.fromkeys(sent.ask.keys, error))
        return call.read(sent.node_id, sent.ask, sent.outcome)

    async def _look_up(self, call: Call[K, V], progress: Progress[K, V], deadline: Deadline) -> str:
        """Find brokers for the keys that have none; what went wrong, if something did."""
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
        """Ask all brokers at the same time; each of them one thing after the other."""
        async with asyncio.TaskGroup() as tasks:
            rounds = [
                tasks.create_task(self._ask_node(node_id, list(call.asks(keys)), deadline)) for node_id, keys in progress.by_node().items()
            ]
        return [sent for one in rounds for sent in one.result()]

    async def _ask_node(self, node_id: int, asks: list[Ask[K]], deadline: Deadline) -> list[_Sent[K]]:
        sent: list[_Sent[K]] = []
        for ask in asks:
            try:
                connection = await self.pool.to_node(node_id, self._timeout_s(deadline))
                sent += [_Sent(node_id, asked, response) for asked, response in await self._ask_on(connection, ask, deadline)]
            except ClientError as error:
                sent.append(_Sent(node_id, ask, error))
        return sent

    async def _ask_any(self, ask: Ask[K], deadline: Deadline) -> list[tuple[Ask[K], Message]]:
        """Raises ConnectionLost where another try may help, NoBrokersAvailable where the cluster was never reached."""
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
                        # Another may still respond.
                        del asked[connection]
                        continue
                    return asking.result()
                self.pool.ask_another()
        finally:
            for asking in asked.values():
                asking.cancel()

    def _begin_asking(self, connection: Connection, ask: Ask[K], deadline: Deadline) -> asyncio.Task[list[tuple[Ask[K], Message]]]:
        asking = asyncio.create_task(self._ask_on(connection, ask, deadline), name=f"ask {connection.address}")
        # Another may have responded before, and nobody hears of the error.
        asking.add_done_callback(lambda done: done.cancelled() or done.exception())
        return asking

    async def _to_any(self, deadline: Deadline) -> Connection:
        """Raises what `_ask_any` does."""
        try:
            return await self.pool.to_any(self._timeout_s(deadline))
        except NoBrokersAvailable as error:
            if deadline.remaining_s() == 0:
                raise OperationTimedOut(f"no broker was reached within {deadline.timeout_s:.3g} s: {error}") from error
            if not self.pool.has_reached_cluster:
                raise
            raise ConnectionLost(str(error)) from error

    async def _ask_on(self, connection: Connection, ask: Ask[K], deadline: Deadline) -> list[tuple[Ask[K], Message]]:
        """What was asked in the end, and the responses: several, where an older broker has to be asked one thing at a time."""
        try:
            response = await connection.request(
                ask.request, ask.response_type, self._timeout_s(deadline), version_min=ask.version_min, version_max=ask.version_max
            )
        except UnsupportedByBroker:
            if ask.instead is None:
                raise
            return [response for one in ask.instead() for response in await self._ask_on(connection, one, deadline)]
        return [(ask, response)]

    def _timeout_s(self, deadline: Deadline) -> float:
        return min(self._request_timeout_s, deadline.remaining_s())

    async def _pause(self, attempt: int, deadline: Deadline, heard: str) -> None:
        if attempt >= HANG_UPS_MAX and heard and not self.pool.has_reached_cluster:
            raise NoBrokersAvailable(dict.fromkeys(self.pool.bootstrap, heard.rpartition(": ")[2]))
        pause_s = retry_backoff_ms(attempt, self.pool.rng) / 1000
        if pause_s >= deadline.remaining_s():
            raise OperationTimedOut(f"not done within {deadline.timeout_s:.3g} s" + (f"; {heard}" if heard else ""))
        await asyncio.sleep(pause_s)
        self.pool.ask_another()
