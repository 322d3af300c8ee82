"""Connects a service, such as a schema registry or a Connect worker, to its group coordinator, and sets up the removal of its predecessor.

The client id contains the server's address, because DescribeGroups returns no member metadata during a rebalance.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Final, final

from odradek.client.connection.broker_connection import VERSION, ClientIdentity
from odradek.client.connection.connector import connector_for
from odradek.client.connection.core.address import parse_addresses
from odradek.client.connection.node_pool import NodePool
from odradek.client.connection.requester import Requester
from odradek.client.consumer.group_coordinator import GroupCoordinator
from odradek.config.client.common_settings import BOOTSTRAP_SERVERS
from odradek.config.client.consumer_settings import CONSUMER_SETTINGS
from odradek.config.client.load import load_client_settings
from odradek.services.group_predecessor import Predecessor

TIMEOUT_S: Final = 30.0


@final
@dataclass(frozen=True, slots=True)
class GroupAccess:
    """The connections that the server at `url` needs to join its group."""

    url: str
    coordinator: GroupCoordinator
    predecessor: Predecessor


@asynccontextmanager
async def group_access(
    group_id: str, client: Mapping[str, str], *, kind: str, url: str, url_in: Callable[[bytes], str]
) -> AsyncIterator[GroupAccess]:
    """`client` has consumer settings, `kind` names the type of service, and `url_in` extracts the address from a member's metadata."""
    client_id = f"{kind}-{url.partition('://')[2]}"
    settings = load_client_settings(CONSUMER_SETTINGS, client)
    addresses, connector = parse_addresses(",".join(settings[BOOTSTRAP_SERVERS])), connector_for(settings)
    # A pending JoinGroup blocks later requests on its connection, so removing the predecessor during the join needs a second pool.
    async with (
        NodePool(addresses, ClientIdentity(client_id, VERSION), connector=connector) as own,
        NodePool(addresses, ClientIdentity(client_id, VERSION), connector=connector) as beside,
    ):
        beside.fall_back_on(own)
        coordinator = GroupCoordinator(Requester(own), group_id, TIMEOUT_S, lists_brokers=True)
        other = GroupCoordinator(Requester(beside), group_id, TIMEOUT_S)
        yield GroupAccess(url, coordinator, Predecessor(other, url_in, client_id=client_id))
