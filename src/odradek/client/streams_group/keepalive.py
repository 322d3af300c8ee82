"""Reports when a member's last heartbeat was accepted, and sends one over a separate connection while the member itself cannot."""

from __future__ import annotations

import random
from math import inf

from odradek.client.connection.broker_connection import VERSION, ClientIdentity
from odradek.client.connection.connector import Connector, TokenSource, connector_for
from odradek.client.connection.core.address import parse_addresses
from odradek.client.connection.node_pool import NodePool
from odradek.client.connection.requester import Requester
from odradek.client.consumer.classic_member import ClassicMember
from odradek.client.consumer.consumer import Consumer
from odradek.client.consumer.core.group_membership import GroupMembership
from odradek.client.consumer.group_coordinator import GroupCoordinator
from odradek.client.membership.classic_driver import heartbeat_request
from odradek.client.membership.core.epoch_state import EpochState
from odradek.client.streams_group.member import StreamsGroupMember
from odradek.config.client.common_settings import BOOTSTRAP_SERVERS, CLIENT_ID
from odradek.config.client.consumer_settings import CONSUMER_SETTINGS, SESSION_TIMEOUT_MS
from odradek.config.client.load import Given, load_client_settings
from odradek.protocol.message import Message
from odradek.protocol.messages.heartbeat import HeartbeatRequest, HeartbeatResponse
from odradek.protocol.messages.streams_group_heartbeat import StreamsGroupHeartbeatResponse


def classic_heartbeat(member: GroupMembership) -> Message | None:
    """None unless the member is in its group."""
    return None if member.is_lost or not member.member_id else heartbeat_request(member)


def streams_heartbeat(member: StreamsGroupMember) -> Message | None:
    """None unless the member is in its group."""
    return member._spare_heartbeat()


def classic_confirmed_s(consumer: Consumer) -> float:
    """The event loop's time at which the consumer sent the latest request that its coordinator has accepted from it as a member."""
    member = consumer._member
    return member._state.confirmed_s if isinstance(member, ClassicMember) else -inf


def streams_state(member: StreamsGroupMember) -> EpochState:
    """The caller must not modify it."""
    return member._heartbeats._state


async def send_heartbeat(
    group_id: str, request: Message, settings: Given, connector: Connector | None, token: TokenSource | None, rng: random.Random
) -> int:
    """Return the error code. The rest of the response is ignored, because the member's next heartbeat repeats it. Raises ClientError."""
    values = load_client_settings(CONSUMER_SETTINGS, settings)
    addresses, identity = parse_addresses(",".join(values[BOOTSTRAP_SERVERS])), ClientIdentity(values[CLIENT_ID], VERSION)
    timeout_s = values[SESSION_TIMEOUT_MS] / 3_000
    connector = connector or connector_for(values, token)
    async with NodePool(addresses, identity, connector=connector, rng=rng, connect_timeout_s=timeout_s) as pool:
        coordinator = GroupCoordinator(Requester(pool, request_timeout_s=timeout_s), group_id, timeout_s)
        if isinstance(request, HeartbeatRequest):
            return (await coordinator.ask(request, HeartbeatResponse)).error_code
        return (await coordinator.ask(request, StreamsGroupHeartbeatResponse)).error_code
