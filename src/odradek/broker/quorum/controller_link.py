"""Routes requests to the active controller, which may run on this node or on another.

Client requests are forwarded in envelopes (`requests.envelopes`); the node's own requests are sent directly.

A request waits while there is no active controller, because elections are short and clients should not see them. It also waits if the
connection failed before it was sent. A request that was sent and got no response is not retried, because its change may have been applied.
DescribeQuorum changes nothing and is retried.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from typing import TYPE_CHECKING, Final, TypeVar, final

from odradek.base.clock import Clock
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import ProtocolViolation, RequestRefused
from odradek.broker.quorum.controller_driver import ControllerDriver
from odradek.broker.quorum.voters import controller_address
from odradek.broker.quorum.wait_log import address_text, failure_reason
from odradek.broker.requests.envelopes import opened_response, seal
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import MetadataImage
from odradek.net.peer_client import Address, PeerClient
from odradek.protocol import api_keys, apis
from odradek.protocol.message import Message
from odradek.protocol.messages.envelope import EnvelopeRequest, EnvelopeResponse
from odradek.raft.messages import KnownLeader

if TYPE_CHECKING:
    from odradek.broker.requests.context import RequestContext

ResponseType = TypeVar("ResponseType", bound=Message)

# How long a request waits for an active controller: Kafka's `controller.socket.timeout.ms` and `request.timeout.ms`.
SEARCH_MS: Final = 30_000
# These requests change nothing, so they can be sent again if their outcome is unknown.
_READS: Final = (api_keys.DESCRIBE_QUORUM, api_keys.LIST_PARTITION_REASSIGNMENTS)
RESPONSE_TIMEOUT_S: Final = 30.0
# A heartbeat waits for this part of `broker.session.timeout.ms`, so that the next one can still renew the session on a new connection.
HEARTBEAT_SESSION_PART: Final = 0.4
HEARTBEAT_TIMEOUT_S_MIN: Final = 3.0
PAUSE_S: Final = 0.05
# How often a pending request checks whether another controller was elected.
LOOK_AGAIN_S: Final = 0.25


@final
class ControllerLink:
    """Sends requests to the active controller."""

    __slots__ = ("_client", "_clock", "_driver", "_heartbeat_timeout_s", "_known_addresses", "_listener_names")

    def __init__(
        self,
        driver: ControllerDriver,
        client: PeerClient,
        clock: Clock,
        listener_names: tuple[str, ...],
        known_addresses: Mapping[int, Address],
        session_timeout_ms: int,
    ) -> None:
        """`listener_names` are the controller listeners. Requests received on them go to the local controller and are never forwarded."""
        self._driver = driver
        self._client = client
        self._clock = clock
        self._listener_names = listener_names
        self._known_addresses = known_addresses
        self._heartbeat_timeout_s = max(session_timeout_ms / 1000 * HEARTBEAT_SESSION_PART, HEARTBEAT_TIMEOUT_S_MIN)

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """Drop the idle connections when a controller has registered again, because its name may now have another address."""
        for node_id, before in delta.cluster.before.controllers.items():
            after = image.cluster.controllers.get(node_id)
            if after is not None and after.incarnation_id != before.incarnation_id:
                self._client.close_idle_connections()

    async def request(self, message: Message, context: RequestContext) -> Message:
        """Return the controller's response to a client request.

        Raises:
            RequestRefused: the whole request failed.
        """
        # A broker also sends its own requests on a client's behalf, such as to auto-create a topic.
        api_version = context.api_version if context.api_key == message.API_KEY else message.VERSION_MAX
        if context.listener_name in self._listener_names:
            return await self._driver.decide(message, api_version, context.principal)

        async def forward(leader: KnownLeader) -> Message:
            envelope = await self._ask(leader, seal(message, context, api_version), EnvelopeResponse, EnvelopeRequest.VERSION_MAX)
            return opened_response(envelope, message.API_KEY, api_version)

        return await self._find_controller(message, api_version, forward, context.principal)

    async def decide(self, message: Message, api_version: int) -> Message:
        """Like `request`, for the node's own requests. A top-level error is raised whether the controller is local or remote."""

        async def forward(leader: KnownLeader) -> Message:
            response = await self._ask(leader, message, apis.response_type(message.API_KEY), api_version)
            if getattr(response, "error_code", ErrorCode.NONE) == ErrorCode.NOT_CONTROLLER:
                raise RequestRefused(ErrorCode.NOT_CONTROLLER)
            return response

        response = await self._find_controller(message, api_version, forward)
        code = getattr(response, "error_code", ErrorCode.NONE)
        if code != ErrorCode.NONE:
            raise RequestRefused(ErrorCode(code), getattr(response, "error_message", None))
        return response

    def active_address(self) -> str:
        """Return the address of the quorum's leader, for log lines."""
        leader = self._driver.raft.node.leader
        if not leader.endpoints:
            return "unknown"
        return address_text(controller_address(leader.leader_id, leader.endpoints, self._listener_names, self._known_addresses))

    async def _find_controller(
        self, message: Message, api_version: int, forward: Callable[[KnownLeader], Awaitable[Message]], principal: str = ""
    ) -> Message:
        """Wait for an active controller, then call it directly if it is local, or through `forward`."""
        deadline_ms = self._clock.monotonic_ms() + SEARCH_MS
        while True:
            try:
                if self._driver.is_active or self._driver.raft.node.is_whole_quorum:
                    return await self._driver.decide(message, api_version, principal)
                leader = self._driver.raft.node.leader
                if leader.endpoints and not self._driver.raft.node.is_leader:
                    return await forward(leader)
            except ConnectionRefusedError:
                pass
            except RequestRefused as refusal:
                is_unanswered_read = refusal.code is ErrorCode.REQUEST_TIMED_OUT and message.API_KEY in _READS
                if not (refusal.code is ErrorCode.NOT_CONTROLLER or is_unanswered_read) or self._driver.raft.node.is_whole_quorum:
                    raise
            if self._clock.monotonic_ms() >= deadline_ms:
                raise RequestRefused(ErrorCode.REQUEST_TIMED_OUT, "No controller is active.")
            await asyncio.sleep(PAUSE_S)

    async def _ask(self, leader: KnownLeader, message: Message, response_type: type[ResponseType], version_max: int) -> ResponseType:
        """Send a request to a remote controller.

        Raises:
            ConnectionRefusedError: the connection was refused, so nothing was sent.
            RequestRefused: the outcome of the request is unknown.
        """
        # Coordinator requests are driven manually until they first suspend (`requests.same_turn`), and the code below needs a task.
        await asyncio.sleep(0)
        address = controller_address(leader.leader_id, leader.endpoints, self._listener_names, self._known_addresses)
        timeout_s = self._heartbeat_timeout_s if message.API_KEY == api_keys.BROKER_HEARTBEAT else RESPONSE_TIMEOUT_S
        request = self._client.request(address, type(message), lambda _: message, response_type, timeout_s, version_max=version_max)
        asking = asyncio.ensure_future(request)
        try:
            await self._until_done_or_deposed(asking)
            return await asking
        except ConnectionRefusedError:
            raise
        except (OSError, ProtocolViolation) as error:
            raise RequestRefused(ErrorCode.REQUEST_TIMED_OUT, f"The controller did not respond: {failure_reason(error)}") from error
        finally:
            asking.cancel()

    async def _until_done_or_deposed(self, asking: asyncio.Future[ResponseType]) -> None:
        """Wait for the response, but only until another controller is elected.

        A controller that is paused or partitioned may not respond for a long time. Its successor would fence a broker whose heartbeat kept
        waiting.

        Raises:
            RequestRefused: another controller was elected; the outcome of the request is unknown.
        """
        raft = self._driver.raft.node
        epoch = raft.epoch
        while not asking.done():
            await asyncio.wait({asking}, timeout=LOOK_AGAIN_S)
            if not asking.done() and raft.epoch > epoch and raft.leader_id >= 0:
                raise RequestRefused(ErrorCode.REQUEST_TIMED_OUT, "Another controller was elected before this one responded.")
