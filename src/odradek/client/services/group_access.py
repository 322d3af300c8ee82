"""How a server reaches the group of its kind, as registries and workers of Connect have one: its way to the coordinator, and to whoever was
killed at its address.

Connections bear the address as their client id: members of a group that is sharing work out anew say nothing else of themselves.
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
from odradek.client.services.group_predecessor import Predecessor
from odradek.config.client.common_settings import BOOTSTRAP_SERVERS
from odradek.config.client.consumer_settings import CONSUMER_SETTINGS
from odradek.config.client.load import load_client_settings

TIMEOUT_S: Final = 30.0


@final
@dataclass(frozen=True, slots=True)
class GroupAccess:
    """What the server at `url` needs to be a member."""

    url: str
    coordinator: GroupCoordinator
    predecessor: Predecessor


@asynccontextmanager
async def group_access(
    group_id: str, client: Mapping[str, str], *, kind: str, url: str, url_in: Callable[[bytes], str]
) -> AsyncIterator[GroupAccess]:
    """`client` are settings of a consumer, `kind` names such servers, and `url_in` reads the address in what a member says of itself."""
    client_id = f"{kind}-{url.partition('://')[2]}"
    settings = load_client_settings(CONSUMER_SETTINGS, client)
    addresses, connector = parse_addresses(",".join(settings[BOOTSTRAP_SERVERS])), connector_for(settings)
    # A join waits for its response, and everything else behind it: whoever removes the predecessor meanwhile needs other connections.
    async with (
        NodePool(addresses, ClientIdentity(client_id, VERSION), connector=connector) as own,
        NodePool(addresses, ClientIdentity(client_id, VERSION), connector=connector) as beside,
    ):
        coordinator, other = (GroupCoordinator(Requester(pool), group_id, TIMEOUT_S) for pool in (own, beside))
        yield GroupAccess(url, coordinator, Predecessor(other, url_in, client_id=client_id))
