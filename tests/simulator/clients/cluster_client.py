"""A client of a whole cluster: it finds out who leads a partition or coordinates a group, and asks that node.

It has the face of a `SimulatedClient`, so whoever works with one node in a simulation works with a cluster too. A response that sends it
elsewhere, or asks for patience, is as good as none: whether the request was carried out nobody knows, and the next one looks anew.

What any client knows of leader epochs all know. So nobody believes in a leader that another has seen succeeded, and what a leader says can
be held to all that was known when it was asked.
"""

from __future__ import annotations

import random
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple, TypeVar, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import ZERO_UUID, Uuid
from odradek.protocol.message import Message
from odradek.protocol.messages.fetch import FetchRequest
from odradek.protocol.messages.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from odradek.protocol.messages.list_offsets import ListOffsetsRequest
from odradek.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic, MetadataResponse
from odradek.protocol.messages.produce import ProduceRequest
from odradek.wire.structure import Structure
from tests.simulator.clients.client import NoResponse, SimulatedClient
from tests.simulator.machine.network import SimulatedHost
from tests.simulator.machine.virtual_loop import VirtualLoop

ResponseType = TypeVar("ResponseType", bound=Message)

METADATA_VERSION = 12
FIND_COORDINATOR_VERSION = 4
# From here on a fetch says in which leader epoch it believes (KIP-320); an older one may be served by a leader that has been succeeded.
FETCH_VERSION_MIN = 9
GROUP, TRANSACTION = 0, 1
# Ask another node, or the same a moment later.
ELSEWHERE_OR_LATER = frozenset(
    {
        ErrorCode.NOT_LEADER_OR_FOLLOWER,
        ErrorCode.LEADER_NOT_AVAILABLE,
        ErrorCode.FENCED_LEADER_EPOCH,
        ErrorCode.UNKNOWN_LEADER_EPOCH,
        ErrorCode.OFFSET_NOT_AVAILABLE,
        ErrorCode.REPLICA_NOT_AVAILABLE,
        ErrorCode.NOT_ENOUGH_REPLICAS,
        ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND,
        ErrorCode.NOT_COORDINATOR,
        ErrorCode.COORDINATOR_NOT_AVAILABLE,
        ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
        ErrorCode.NOT_CONTROLLER,
        ErrorCode.KAFKA_STORAGE_ERROR,
        # A topic that this node has not heard of yet.
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode.UNKNOWN_TOPIC_ID,
    }
)


class LedPartition(NamedTuple):
    """A partition, by whichever name a request gives its topic."""

    topic: str
    topic_id: Uuid
    partition_index: int


class Coordinated(NamedTuple):
    """A group or a transactional id."""

    key_type: int
    key: str


class Leadership(NamedTuple):
    """Who leads a partition; -1 for nobody."""

    node_id: int
    epoch: int


@dataclass(slots=True)
class ClusterView:
    """What the clients of a cluster know of it. `addresses` are its nodes by id."""

    addresses: Mapping[int, tuple[str, int]]
    leaders: dict[LedPartition, Leadership] = field(default_factory=dict)
    coordinators: dict[Coordinated, int] = field(default_factory=dict)
    # Whoever asks next has to look first.
    doubted: set[LedPartition | Coordinated] = field(default_factory=set)

    def learn(self, partition: LedPartition, found: Leadership) -> Leadership:
        """Take in who leads `partition`, unless something newer is known; who leads then."""
        known = self.leaders.get(partition)
        if known is None or found.epoch >= known.epoch:
            self.leaders[partition] = found
        return self.leaders[partition]


@final
class ClusterClient(SimulatedClient):
    """A client at `host` that has one connection at a time, to whom it asked last."""

    def __init__(self, loop: VirtualLoop, host: SimulatedHost, view: ClusterView, rng: random.Random, *, timeout_ms: int) -> None:
        super().__init__(loop, host, next(iter(view.addresses.values())), timeout_ms=timeout_ms)
        self._view = view
        self._rng = rng

    async def request_many(
        self, requests: Sequence[Message], response_type: type[ResponseType], version: int, *, behind: tuple[Message, int] | None = None
    ) -> AsyncIterator[ResponseType]:
        whom = _whom(requests[0])
        if requests[0].API_KEY == FetchRequest.API_KEY:
            version = max(version, FETCH_VERSION_MIN)
        await self._turn_to(whom, requests)
        try:
            async for response in super().request_many(requests, response_type, version, behind=behind):
                code = next((code for code in _error_codes(response) if code in ELSEWHERE_OR_LATER), None)
                if code is not None and whom is not None:
                    if len(requests) > 1:
                        # The responses to the others are still to come.
                        self.close()
                    raise NoResponse(ErrorCode(code).name)
                yield response
        except NoResponse:
            if whom is not None:
                self._view.doubted.add(whom)
            raise

    async def tell(self, request: Message, version: int, *, sent_ratio: float = 1.0) -> None:
        await self._turn_to(_whom(request), [request])
        await super().tell(request, version, sent_ratio=sent_ratio)

    def _turn_to_node(self, node_id: int) -> None:
        """Requests that any node can serve go to this one, until others have been asked."""
        address = self._view.addresses[node_id]
        if address != self._address:
            self.close()
            self._address = address

    async def _turn_to(self, whom: LedPartition | Coordinated | None, requests: Sequence[Message]) -> None:
        match whom:
            case LedPartition():
                leadership = await self._leadership(whom)
                self._turn_to_node(leadership.node_id)
                for request in requests:
                    _believe_in(request, leadership.epoch)
            case Coordinated():
                self._turn_to_node(await self._coordinator(whom))
            case None:
                if self._socket is None:
                    self._turn_to_node(self._rng.choice(list(self._view.addresses)))

    async def _leadership(self, partition: LedPartition) -> Leadership:
        known = self._view.leaders.get(partition)
        if known is not None and known.node_id >= 0 and partition not in self._view.doubted:
            return known
        topic = MetadataRequestTopic(partition.topic_id, partition.topic or None)
        response = await self._ask_anybody(MetadataRequest(topics=[topic]), MetadataResponse, METADATA_VERSION)
        found = next((part for part in response.topics[0].partitions if part.partition_index == partition.partition_index), None)
        if found is None:
            raise NoResponse(f"{partition} is not known: {ErrorCode(response.topics[0].error_code).name}")
        leadership = self._view.learn(partition, Leadership(found.leader_id, found.leader_epoch))
        # A reader that alternates between topic names and ids must not take the new leader's offsets to the old one.
        described = response.topics[0]
        for alias in (_led(described.name, ZERO_UUID, found.partition_index), _led("", described.topic_id, found.partition_index)):
            self._view.learn(alias, leadership)
        if leadership.node_id < 0:
            raise NoResponse(f"nobody leads {partition}")
        self._view.doubted.discard(partition)
        return leadership

    async def _coordinator(self, whom: Coordinated) -> int:
        known = self._view.coordinators.get(whom)
        if known is not None and whom not in self._view.doubted:
            return known
        request = FindCoordinatorRequest(key_type=whom.key_type, coordinator_keys=[whom.key])
        response = await self._ask_anybody(request, FindCoordinatorResponse, FIND_COORDINATOR_VERSION)
        found = response.coordinators[0]
        if found.error_code != ErrorCode.NONE:
            raise NoResponse(ErrorCode(found.error_code).name)
        self._view.doubted.discard(whom)
        self._view.coordinators[whom] = found.node_id
        return found.node_id

    async def _ask_anybody(self, request: Message, response_type: type[ResponseType], version: int) -> ResponseType:
        return await self.ask_node(self._rng.choice(list(self._view.addresses)), request, response_type, version)

    async def ask_node(self, node_id: int, request: Message, response_type: type[ResponseType], version: int) -> ResponseType:
        """What this very node has to say.

        Raises:
            NoResponse: nothing.
        """
        self._turn_to_node(node_id)
        (response,) = [response async for response in super().request_many([request], response_type, version)]
        return response


def _whom(request: Any) -> LedPartition | Coordinated | None:
    """Who has to be asked; None if any node will do."""
    match request:
        case ProduceRequest():
            produced = request.topic_data[0]
            return _led(produced.name, produced.topic_id, produced.partition_data[0].index)
        case FetchRequest():
            fetched = request.topics[0]
            return _led(fetched.topic, fetched.topic_id, fetched.partitions[0].partition)
        case ListOffsetsRequest():
            return _led(request.topics[0].name, ZERO_UUID, request.topics[0].partitions[0].partition_index)
        case FindCoordinatorRequest():
            return None
    transactional_id = getattr(request, "transactional_id", None) or getattr(request, "v3_and_below_transactional_id", None)
    # An offset that is committed in a transaction is kept with its group.
    group_id = getattr(request, "group_id", None) if request.NAME != "AddOffsetsToTxnRequest" else None
    groups = getattr(request, "groups", None)
    if groups and not group_id:
        group_id = getattr(groups[0], "group_id", None)
    if group_id:
        return Coordinated(GROUP, group_id)
    return Coordinated(TRANSACTION, transactional_id) if transactional_id else None


def _led(topic: str, topic_id: Uuid, index: int) -> LedPartition:
    return LedPartition("" if topic_id != ZERO_UUID else topic, topic_id, index)


def _believe_in(request: Message, leader_epoch: int) -> None:
    """Have a request say whom its client takes for the leader."""
    if isinstance(request, FetchRequest | ListOffsetsRequest):
        for topic in request.topics:
            for partition in topic.partitions:
                partition.current_leader_epoch = leader_epoch


def _error_codes(part: Any) -> Iterator[int]:
    """Every error code in a response."""
    for name in part.__slots__:
        value = getattr(part, name)
        if name.endswith("error_code"):
            yield value
        elif isinstance(value, list):
            for item in value:
                if isinstance(item, Structure):
                    yield from _error_codes(item)
