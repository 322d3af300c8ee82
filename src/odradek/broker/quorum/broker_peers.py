"""Sends requests to other brokers by id, using the addresses in the metadata."""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar, final

from odradek.broker.quorum.metadata_publisher import MetadataPublisher
from odradek.net.peer_client import Address, PeerClient
from odradek.protocol.message import Message

ResponseType = TypeVar("ResponseType", bound=Message)


@final
class BrokerPeers:
    """The other brokers, reached on the inter-broker listener (`inter.broker.listener.name`)."""

    __slots__ = ("_client", "_listener_name", "_metadata")

    def __init__(self, client: PeerClient, metadata: MetadataPublisher, listener_name: str) -> None:
        self._client = client
        self._metadata = metadata
        self._listener_name = listener_name

    async def request(
        self,
        broker_id: int,
        api: type[Message],
        make: Callable[[int], Message],
        response_type: type[ResponseType],
        timeout_s: float,
    ) -> ResponseType:
        """Send a request to a broker, as `PeerClient.request` does.

        Raises:
            ConnectionRefusedError: the broker refused the connection, or is not registered.
            OSError: the connection failed or closed, or the request timed out.
            ProtocolViolation: the response is malformed, or the broker does not support the API.
        """
        return await self._client.request(self.address_of(broker_id), api, make, response_type, timeout_s)

    def address_of(self, broker_id: int) -> Address:
        """Return the address of a broker's inter-broker listener.

        Raises:
            ConnectionRefusedError: no such broker is registered.
        """
        broker = self._metadata.image.cluster.brokers.get(broker_id)
        endpoint = None if broker is None else broker.listeners.get(self._listener_name)
        if endpoint is None:
            raise ConnectionRefusedError(f"broker {broker_id} is not registered with a listener {self._listener_name}")
        return Address(endpoint.host, endpoint.port)
