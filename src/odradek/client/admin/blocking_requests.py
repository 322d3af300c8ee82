"""Sends admin requests over blocking sockets, to one broker at a time, without an event loop.

Importing asyncio takes longer than most responses, so read-only commands try this first. It supports neither TLS, SASL nor retries.
Anything but a prompt, ordinary response raises `NotAnswered`, and the caller repeats the requests through `Questions`. Only read-only
requests may therefore be sent here.

The methods are coroutines to match those of `Questions`. They never suspend, and `finished` runs them.
"""

from __future__ import annotations

import socket
from collections.abc import Coroutine, Iterable, Sequence
from itertools import count
from types import TracebackType
from typing import Final, Self, TypeVar, cast, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import Misuse, ProtocolViolation
from odradek.client.connection.core.address import Address
from odradek.client.connection.core.cluster import Broker, Cluster, cluster_of
from odradek.client.connection.core.keyed_call import Ask, Call, K, Outcomes, Progress, V
from odradek.client.connection.core.negotiation import UNCHECKED_VERSION_MAX, VERSION, BrokerVersions
from odradek.protocol import apis
from odradek.protocol.field_versions import METADATA_ALLOW_AUTO_TOPIC_CREATION_SINCE
from odradek.protocol.headers import RequestHeader, decode_response_header, encode_request_header
from odradek.protocol.message import Message
from odradek.protocol.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from odradek.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic, MetadataResponse

Result = TypeVar("Result")

# A slower request is left to the asyncio client, which can try another broker meanwhile.
CONNECT_S_MAX: Final = 0.5
RESPONSE_S_MAX: Final = 2.0
# Requests to more brokers are faster when they are sent concurrently.
BROKERS_MAX: Final = 5
RESPONSE_BYTES_MAX: Final = 16 << 20
_SIZE_BYTES: Final = 4


class NotAnswered(Exception):
    """There was no prompt, ordinary response. The exception has no reason, because the retry reports it."""


def finished(work: Coroutine[object, object, Result]) -> Result:
    """Run a coroutine that never suspends, and return its result.

    Raises:
        NotAnswered: the coroutine tried to suspend.
    """
    try:
        work.send(None)
    except StopIteration as done:
        result: Result = done.value
        return result
    except RuntimeError as error:
        # asyncio raises this when no event loop is running.
        raise NotAnswered from error
    work.close()
    raise NotAnswered


@final
class DirectQuestions:
    """A context manager. Every method can raise NotAnswered, and raises the same errors as `Questions` for a rejected key."""

    def __init__(self, bootstrap: Sequence[Address], client_id: str) -> None:
        self._bootstrap = bootstrap
        self._client_id = client_id
        self._brokers: dict[int, Broker] = {}
        self._sockets: dict[Address, _BrokerSocket] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        for one in self._sockets.values():
            one.close()

    def broker(self, node_id: int) -> Broker | None:
        """A broker that a response has named."""
        return self._brokers.get(node_id)

    async def cluster(self, topics: Iterable[str] | None) -> Cluster:
        """The brokers and these topics; all topics where None is given."""
        wanted = None if topics is None else [MetadataRequestTopic(name=name) for name in topics]
        request = MetadataRequest(topics=wanted, allow_auto_topic_creation=False)
        ask: Ask[str] = Ask(request, MetadataResponse, (), version_min=METADATA_ALLOW_AUTO_TOPIC_CREATION_SINCE)
        response = self._ask(self._bootstrap[0], ask)
        assert isinstance(response, MetadataResponse)
        cluster = cluster_of(response)
        self._learn(cluster.brokers.values())
        return cluster

    async def each(self, call: Call[K, V], keys: Iterable[K]) -> Outcomes[K, V]:
        """The outcome for each key."""
        progress: Progress[K, V] = Progress(keys, call.lookup)
        unfound = progress.unfound()
        for ask in call.lookup.asks(unfound) if unfound else ():
            findings = call.lookup.read(ask, self._ask(self._bootstrap[0], ask))
            self._learn(findings.brokers)
            progress.take_findings(findings)
        while not progress.is_finished:
            by_node = progress.by_node()
            if progress.unfound() or len(by_node) > BROKERS_MAX:
                raise NotAnswered
            if any(node_id not in self._brokers for node_id in by_node):
                await self.cluster(())
            for node_id, those in by_node.items():
                if node_id not in self._brokers:
                    raise NotAnswered
                for ask in call.asks(those):
                    result = call.read(node_id, ask, self._ask(self._brokers[node_id].address, ask))
                    if result.pending or result.moved:
                        raise NotAnswered
                    progress.take_result(result)
        return progress.outcomes

    async def each_prompt(self, call: Call[K, V], keys: Iterable[K]) -> Outcomes[K, V]:
        """The same as `each`, which never waits long here."""
        return await self.each(call, keys)

    async def one(self, call: Call[K, V], key: K) -> V:
        """The result for one key. Raises the key's error."""
        return (await self.each(call, [key])).single()

    def _ask(self, address: Address, ask: Ask[K]) -> Message:
        try:
            if address not in self._sockets:
                self._sockets[address] = _BrokerSocket(address, self._client_id)
                self._sockets[address].negotiate()
            return self._sockets[address].response_to(ask)
        except (OSError, Misuse, ProtocolViolation) as error:
            raise NotAnswered from error

    def _learn(self, brokers: Iterable[Broker]) -> None:
        self._brokers.update({broker.node_id: broker for broker in brokers if broker.node_id >= 0})


@final
class _BrokerSocket:
    """A connection with at most one request in flight."""

    def __init__(self, address: Address, client_id: str) -> None:
        self._socket = socket.create_connection((_resolvable(address.host), address.port), timeout=CONNECT_S_MAX)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._socket.settimeout(RESPONSE_S_MAX)
        self._client_id = client_id
        self._correlation_ids = count()
        self._versions = BrokerVersions(())

    def close(self) -> None:
        self._socket.close()

    def negotiate(self) -> None:
        """Fetch the broker's API versions. There is no fallback for a broker that is too old for this request (KIP-511)."""
        request = ApiVersionsRequest(client_software_name="odradek", client_software_version=VERSION)
        response = self._exchange(request, ApiVersionsResponse, UNCHECKED_VERSION_MAX)
        assert isinstance(response, ApiVersionsResponse)
        if response.error_code != ErrorCode.NONE:
            raise NotAnswered
        self._versions = BrokerVersions(response.api_keys)

    def response_to(self, ask: Ask[K]) -> Message:
        version = self._versions.greatest_common(type(ask.request), version_min=ask.version_min, version_max=ask.version_max)
        if version is None:
            raise NotAnswered
        return self._exchange(ask.request, ask.response_type, version)

    def _exchange(self, request: Message, response_type: type[Message], version: int) -> Message:
        correlation_id = next(self._correlation_ids)
        out = bytearray(_SIZE_BYTES)
        encode_request_header(out, RequestHeader(request.API_KEY, version, correlation_id, self._client_id))
        request.encode(out, version)
        out[:_SIZE_BYTES] = (len(out) - _SIZE_BYTES).to_bytes(_SIZE_BYTES, "big")
        self._socket.sendall(out)
        size = int.from_bytes(self._received(_SIZE_BYTES), "big")
        if size > RESPONSE_BYTES_MAX:
            # This also happens when the listener uses TLS.
            raise NotAnswered
        frame = self._received(size)
        received_id, position = decode_response_header(frame, 0, apis.response_header_version(request.API_KEY, version))
        if received_id != correlation_id:
            raise NotAnswered
        if response_type is ApiVersionsResponse and frame[position : position + 2] != b"\0\0":
            # An error response can be encoded in another version.
            raise NotAnswered
        response, _ = response_type.decode(frame, position, version)
        return response

    def _received(self, size: int) -> bytes:
        found = bytearray()
        while len(found) < size:
            piece = self._socket.recv(min(size - len(found), 1 << 20))
            if not piece:
                raise ConnectionResetError
            found += piece
        return bytes(found)


def _resolvable(host: str) -> str:
    """Pass the host as bytes, because Python imports the IDNA tables for a str. The `socket` type stubs accept only str."""
    return cast("str", host.encode()) if host.isascii() else host
