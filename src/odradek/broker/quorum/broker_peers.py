"""Sends requests to other brokers by id, using the addresses in the metadata.

A broker whose host has vanished closes no connection. Requests to a broker therefore fail as soon as it is fenced or registers again, and
their callers retry with the new leader or coordinator.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping
from typing import TypeVar, final

from odradek.base.errors import ProtocolViolation
from odradek.broker.quorum.metadata_publisher import MetadataPublisher
from odradek.broker.quorum.wait_log import Waits, address_text, failure_reason
from odradek.metadata.cluster import BrokerRegistration
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import MetadataImage
from odradek.net.peer_client import Address, PeerClient
from odradek.protocol.message import Message

log = logging.getLogger(__name__)

ResponseType = TypeVar("ResponseType", bound=Message)


@final
class BrokerPeers:
    """The other brokers, reached on the inter-broker listener (`inter.broker.listener.name`)."""

    __slots__ = ("_client", "_known_brokers", "_listener_name", "_metadata", "_waits")

    def __init__(self, client: PeerClient, metadata: MetadataPublisher, listener_name: str) -> None:
        self._client = client
        self._metadata = metadata
        self._listener_name = listener_name
        self._waits = Waits()
        # The registrations before the latest update. The delta of a snapshot does not have them.
        self._known_brokers: Mapping[int, BrokerRegistration] = {}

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
        address = self.address_of(broker_id)
        try:
            response = await self._client.request(address, api, make, response_type, timeout_s)
        except (OSError, ProtocolViolation) as error:
            waited_s = self._waits.due(broker_id, asyncio.get_running_loop().time())
            if waited_s is not None:
                extra = {"broker": broker_id, "address": address_text(address), "request": api.NAME, "waited_s": waited_s}
                log.warning("waiting for another broker", extra={**extra, "reason": failure_reason(error)})
            raise
        self._waits.end(broker_id)
        return response

    async def probe(self, broker_id: int, request: Message, response_type: type[ResponseType], timeout_s: float) -> ResponseType:
        """Like `request`, but a failure is not logged, because no work waits for the response."""
        return await self._client.request(self.address_of(broker_id), type(request), lambda _: request, response_type, timeout_s)

    def hosts(self) -> dict[int, str]:
        """The host of each registered broker that has the inter-broker listener."""
        brokers = self._metadata.image.cluster.brokers.values()
        return {broker.node_id: broker.listeners[self._listener_name].host for broker in brokers if self._listener_name in broker.listeners}

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """Abandon the connections to each broker that was fenced, was unregistered or has registered again."""
        known = self._known_brokers
        self._known_brokers = image.cluster.brokers
        for broker_id in sorted(delta.cluster.changed_brokers):
            before = known.get(broker_id)
            after = image.cluster.brokers.get(broker_id)
            if before is None or self._listener_name not in before.listeners:
                continue
            is_replaced = after is None or after.incarnation_id != before.incarnation_id
            is_newly_fenced = after is not None and after.is_fenced and not before.is_fenced
            if is_replaced or is_newly_fenced:
                endpoint = before.listeners[self._listener_name]
                self._client.abandon(Address(endpoint.host, endpoint.port))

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
