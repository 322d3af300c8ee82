"""A node's connections to the other cluster, as a client with the settings of the standby's link."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, TypeVar, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import ProtocolViolation, RequestRefused
from odradek.broker.standby.link_protection import opened
from odradek.broker.standby.parts import StandbyParts
from odradek.config.broker.listeners import SecurityProtocol, security_protocols
from odradek.config.broker.standby_link import LISTENER, StandbyLink, addresses_in
from odradek.net.network import Network
from odradek.net.peer_client import Address, PeerClient
from odradek.protocol import standby
from odradek.protocol.message import Message
from odradek.protocol.messages.describe_configs import DescribeConfigsResponse
from odradek.protocol.messages.incremental_alter_configs import IncrementalAlterConfigsResponse
from odradek.protocol.standby import Json

ResponseType = TypeVar("ResponseType", bound=Message)
Result = TypeVar("Result")

CLIENT_ID: Final = "odradek-standby"
TIMEOUT_S: Final = 10.0
# For requests that are small and wait for nothing. A lost broker delays a fetcher's search for the new leaders by this much.
QUICK_TIMEOUT_S: Final = 3.0


@final
class PrimaryClient:
    """Every method raises one of `CALL_ERRORS`. After a failure, the next request goes to the next server."""

    def __init__(self, parts: StandbyParts, link: StandbyLink, known_servers: Callable[[], str] = str) -> None:
        """`known_servers` returns the primary's brokers, in case those of the link are gone. Raises SettingError if it is unusable."""
        link = self._link = opened(link, parts.configuration.static, parts.link_keys)
        self._known_servers = known_servers
        self._client = PeerClient(_network_of(parts, link), CLIENT_ID)
        self._turn = parts.node_id

    def close(self) -> None:
        self._client.close()

    def try_next_server(self) -> None:
        self._turn += 1

    @property
    def servers(self) -> list[Address]:
        known = self._known_servers()
        entries = addresses_in(self._link.servers) + (addresses_in(known) if known else [])
        return [Address(*entry) for entry in dict.fromkeys(entries)]

    async def query(self, query: Json, timeout_s: float = TIMEOUT_S) -> Json:
        return await self.request_any(standby.query_request(query), DescribeConfigsResponse, standby.query_result, timeout_s)

    async def fork(self) -> Json:
        fork = await self.query({"op": standby.FORK}, QUICK_TIMEOUT_S)
        standby.require_supported(fork, "has_taken_over", "one of its brokers")
        return fork

    async def command(self, command: Json) -> None:
        await self.request_any(standby.command_request(command), IncrementalAlterConfigsResponse, standby.command_offset, TIMEOUT_S)

    async def request_any(
        self, request: Message, response_type: type[ResponseType], result_of: Callable[[ResponseType], Result], timeout_s: float
    ) -> Result:
        servers = self.servers
        address = servers[self._turn % len(servers)]
        try:
            return result_of(await self.request(address, request, response_type, timeout_s))
        except RequestRefused as error:
            # This broker may be isolated, or the address may now lead to another cluster.
            if error.code is not ErrorCode.LEADER_NOT_AVAILABLE:
                self._turn += 1
            raise
        except OSError, ProtocolViolation:
            self._turn += 1
            raise

    async def request(self, address: Address, request: Message, response_type: type[ResponseType], timeout_s: float) -> ResponseType:
        return await self._client.request(address, type(request), lambda _: request, response_type, timeout_s)


def _network_of(parts: StandbyParts, link: StandbyLink) -> Network:
    settings = link.node_settings()
    if security_protocols(settings)[LISTENER] is SecurityProtocol.PLAINTEXT:
        return parts.network
    from odradek.broker.authentication.node_network import SecuredNetwork

    return SecuredNetwork(parts.network, parts.readiness, lambda: settings, lambda _: (LISTENER, link.mechanism), parts.clock)
