"""The network transport of KRaft: sends requests to other controllers and encodes the responses to theirs."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import cache, partial
from typing import TYPE_CHECKING, Final, Protocol, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import ProtocolViolation
from odradek.broker.quorum.quorum_waits import QuorumWaits
from odradek.broker.quorum.voters import controller_address
from odradek.broker.quorum.wait_log import address_text, failure_reason
from odradek.net.hedging import hedged, raced
from odradek.net.peer_client import Address, PeerClient
from odradek.protocol.message import Message
from odradek.protocol.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from odradek.raft import messages
from odradek.raft.effects import SendRequest
from odradek.raft.events import RequestFailed, ResponseReceived
from odradek.raft.log_outline import OffsetAndEpoch
from odradek.raft.messages import PeerRequest, PeerResponse
from odradek.raft.voters import Voter, VoterKey
from odradek.raft.wire.common import Dialect

if TYPE_CHECKING:
    from odradek.raft.wire.codecs import Codec

log = logging.getLogger(__name__)

Outcome = ResponseReceived | RequestFailed

# A command waits three seconds for the result of a probe.
PROBE_TIMEOUT_S: Final = 2.0


class Replica(Protocol):
    """The local replica, as the request handlers see it."""

    @property
    def dialect(self) -> Dialect: ...

    async def respond(self, request: PeerRequest) -> PeerResponse: ...


async def respond(replica: Replica, message: Message, version: int) -> Message:
    """Return the local replica's response to a Raft request.

    Raises:
        RequestRefused: the request is for another cluster or another partition.
    """
    codec = _codecs()[type(message)]
    response = await replica.respond(codec.decode_request(message, replica.dialect))
    return codec.encode_response(response, version, replica.dialect)


@final
class RaftPeers:
    """The client for the other controllers. `request_timeout_ms` is `controller.quorum.request.timeout.ms`.

    A voter repeats an overdue fetch on a new connection, before a dead one uses up `fetch_timeout_ms` and causes an election.
    """

    __slots__ = (
        "_fetch_timeout_ms",
        "_known_addresses",
        "_request_timeout_ms",
        "_tasks",
        "_waits",
        "client",
        "dialect",
        "is_leader",
        "is_voter",
    )

    def __init__(
        self,
        client: PeerClient,
        dialect: Dialect,
        request_timeout_ms: int,
        known_addresses: Mapping[int, Address],
        *,
        fetch_timeout_ms: int,
    ) -> None:
        self.client = client
        self.dialect = dialect
        self._request_timeout_ms = request_timeout_ms
        self._fetch_timeout_ms = fetch_timeout_ms
        self._known_addresses = known_addresses
        self._tasks: set[asyncio.Task[None]] = set()
        self._waits = QuorumWaits()
        # Whether the local replica is the leader, and whether it is a voter. Its driver sets these.
        self.is_leader: Callable[[], bool] = lambda: False
        self.is_voter: Callable[[], bool] = lambda: False

    def send(self, effect: SendRequest, on_outcome: Callable[[Outcome], None]) -> None:
        """Send a request. `on_outcome` is called once with its outcome, unless `close` is called first."""
        task = asyncio.create_task(self._send(effect, on_outcome))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def probe(self, voter: Voter, own_key: VoterKey, epoch: int) -> str | None:
        """Return the address of `voter` and the reason why it cannot be reached there, or None if it can.

        The probe is a pre-vote for an empty log. It changes nothing, and any other node rejects it.
        """
        address = controller_address(voter.key.node_id, voter.endpoints, (self.dialect.listener_name,), self._known_addresses)
        request = messages.VoteRequest(candidate=own_key, voter=voter.key, epoch=epoch, log_end=OffsetAndEpoch(0, 0), is_pre_vote=True)
        try:
            response = await self._request(address, request, PROBE_TIMEOUT_S)
        except (OSError, ProtocolViolation) as error:
            return f"{address_text(address)}: {failure_reason(error)}"
        if isinstance(response, messages.VoteResponse) and response.error is ErrorCode.INVALID_VOTER_KEY:
            return f"{address_text(address)}: another node or disk has this address"
        return None

    def close(self) -> None:
        """Cancel all requests."""
        for task in self._tasks:
            task.cancel()
        self.client.close()

    async def _send(self, effect: SendRequest, on_outcome: Callable[[Outcome], None]) -> None:
        on_outcome(await self._exchange(effect))

    async def _exchange(self, effect: SendRequest) -> Outcome:
        address = controller_address(effect.node_id, effect.endpoints, (self.dialect.listener_name,), self._known_addresses)
        timeout_s = self._request_timeout_ms / 1000
        try:
            if isinstance(effect.request, messages.VersionsRequest):
                from odradek.raft.wire import voter_changes

                versions = await self.client.request(
                    address, ApiVersionsRequest, lambda _: voter_changes.encode_versions_request(), ApiVersionsResponse, timeout_s
                )
                return ResponseReceived(effect.node_id, effect.request, voter_changes.decode_versions_response(versions))
            if isinstance(effect.request, messages.FetchRequest) and self.is_voter():
                response = await self._fetch(address, effect.request, timeout_s)
            elif effect.alternatives and effect.node_id not in self._known_addresses:
                addresses = [address, *(Address(endpoint.host, endpoint.port) for endpoint in effect.alternatives)]
                response = await raced([partial(self._request, tried, effect.request, timeout_s) for tried in addresses], _is_useful_vote)
            else:
                response = await self._request(address, effect.request, timeout_s)
        except (OSError, ProtocolViolation) as error:
            reason = failure_reason(error)
            extra = {"node": effect.node_id, "address": address_text(address), "reason": reason}
            log.debug("request to another controller failed", extra=extra)
            # A VersionsRequest probes a new voter for an operator, who gets the error.
            if not isinstance(effect.request, messages.VersionsRequest):
                self._note(address, reason, is_from_leader=False)
            return RequestFailed(effect.node_id, effect.request, is_refused=isinstance(error, ConnectionRefusedError))
        assert not isinstance(response, messages.VersionsResponse)
        if response.error == ErrorCode.NONE:
            self._note(address, None, is_from_leader=response.leader.leader_id == effect.node_id)
        elif response.error == ErrorCode.INVALID_VOTER_KEY:
            reason = f"it was the address of node {effect.node_id}, but another node or data directory responds there (INVALID_VOTER_KEY)"
            self._note(address, reason, is_from_leader=False)
        else:
            self._note(address, f"responds with {response.error.name}", is_from_leader=False)
        return ResponseReceived(effect.node_id, effect.request, response)

    async def _request(self, address: Address, request: PeerRequest, timeout_s: float, *, avoids_pool: bool = False) -> PeerResponse:
        codec = _codecs()[type(request)]
        message = await self.client.request(
            address,
            codec.request_type,
            lambda version: codec.encode_request(request, version, self.dialect),
            codec.response_type,
            timeout_s,
            avoids_pool=avoids_pool,
        )
        response: PeerResponse = codec.decode_response(message, self.dialect)
        return response

    async def _fetch(self, address: Address, request: messages.FetchRequest, timeout_s: float) -> PeerResponse:
        """The first request keeps running after its repetition, because the leader may only be slow."""
        overdue_s = (request.wait_max_ms + self._fetch_timeout_ms) / 2 / 1000
        if overdue_s >= timeout_s or request.wait_max_ms >= self._fetch_timeout_ms:
            return await self._request(address, request, timeout_s)

        async def repeat() -> PeerResponse:
            # The idle connections may have died too.
            return await self._request(address, replace(request, wait_max_ms=0), timeout_s - overdue_s, avoids_pool=True)

        return await hedged(partial(self._request, address, request, timeout_s), repeat, overdue_s)

    def _note(self, address: Address, error: str | None, *, is_from_leader: bool) -> None:
        has_leader = is_from_leader or self.is_leader()
        self._waits.note(address_text(address), error, asyncio.get_running_loop().time(), has_leader=has_leader)


@cache
def _codecs() -> Mapping[type, Codec]:
    """Imports the codecs on first use, because a single-node quorum never needs them."""
    from odradek.raft.wire.codecs import CODECS

    return CODECS


def is_from_another_node(response: PeerResponse) -> bool:
    """Whether the address of the request now belongs to another node or cluster, as after a move."""
    if isinstance(response, messages.VersionsResponse):
        return False
    return response.error in (ErrorCode.INVALID_VOTER_KEY, ErrorCode.INCONSISTENT_CLUSTER_ID)


def _is_useful_vote(response: PeerResponse) -> bool:
    """Only the voter that a request names responds without an error. Any node can report a newer epoch."""
    return isinstance(response, messages.VoteResponse) and response.error in (ErrorCode.NONE, ErrorCode.FENCED_LEADER_EPOCH)
