"""Gives votes to controllers that have joined, so that the quorum grows with its cluster: from one to three, then to five.

Two voters are worse than one, because both have to be there. So a controller waits without a vote until another one has come, and both get
theirs. Every member looks when it starts; whatever fails is left to the next one, or to `odradek quorum add-voter`.
"""

from __future__ import annotations

import asyncio
import logging
import threading
from collections.abc import Collection, Sequence
from typing import Final

from odradek.broker.authentication.own_clients import controller_client_settings, own_client_settings
from odradek.cli.cluster.status import SILENT_MS_MIN
from odradek.cli.common.chosen_cluster import connector_with
from odradek.cli.common.cluster_command import CLIENT_ID
from odradek.client.admin.admin_client import AdminClient, connected
from odradek.client.admin.core.voter_calls import NewVoter
from odradek.client.admin.registered_controllers import registered_controllers
from odradek.client.connection.broker_connection import VERSION, ClientIdentity
from odradek.client.connection.connector import Connector
from odradek.client.connection.core.address import parse_addresses
from odradek.client.errors import ClientError
from odradek.config.broker.node_settings import NODE_ID
from odradek.config.settings import Settings

log = logging.getLogger("odradek.cli")

# More make every change slower and the cluster hardly safer.
VOTERS_MAX: Final = 5
TIMEOUT_S: Final = 30.0
# A controller registers a moment after its node serves.
ATTEMPTS_MAX: Final = 10
PAUSE_S: Final = 1.0


def grow_quorum_beside(settings: Settings, address: str) -> None:
    """See to the votes in a thread of its own, while the node with `settings` serves at `address`."""
    threading.Thread(target=_grow, args=(settings, address), name="odradek-quorum", daemon=True).start()


def new_voters(voters_count: int, candidates: Collection[int]) -> list[int]:
    """Which controllers get a vote: as many as lead to an odd number of voters."""
    room = min(len(candidates), VOTERS_MAX - voters_count)
    if (voters_count + room) % 2 == 0:
        room -= 1
    return sorted(candidates)[: max(room, 0)]


def _grow(settings: Settings, address: str) -> None:
    node_id = settings[NODE_ID]
    to_brokers, to_controllers = (connector_with(found(settings)) for found in (own_client_settings, controller_client_settings))

    async def grow() -> Sequence[int]:
        identity = ClientIdentity(CLIENT_ID, VERSION)
        async with connected(parse_addresses(address), identity, timeout_s=TIMEOUT_S, connector=to_brokers) as admin:
            return await _give_votes(admin, identity, to_controllers, node_id)

    try:
        added = asyncio.run(grow())
    except ClientError as error:
        log.warning("controller has no vote yet", extra={"node": node_id, "reason": str(error)})
        return
    if added:
        log.info("controllers have a vote now", extra={"nodes": ",".join(map(str, added))})


async def _give_votes(admin: AdminClient, identity: ClientIdentity, to_controllers: Connector, node_id: int) -> Sequence[int]:
    for attempt in range(ATTEMPTS_MAX):
        if attempt:
            await asyncio.sleep(PAUSE_S)
        quorum = await admin.describe_quorum()
        if node_id in quorum.voters:
            if node_id not in quorum.observers:
                return []
            # The vote is that of a directory that is lost; this one has taken its place.
            await admin.remove_voter(node_id, quorum.voters[node_id].directory_id)
            continue
        endpoints = list(quorum.endpoints.values())
        controllers = await registered_controllers(endpoints, identity, timeout_s=TIMEOUT_S, connector=to_controllers)
        if node_id in controllers and node_id in quorum.observers:
            break
    else:
        return []
    alive = [one for one in quorum.observers if one in controllers and (quorum.silent_ms(one) or 0) < SILENT_MS_MIN]
    added = new_voters(len(quorum.voters), alive)
    for one in added:
        listener = quorum.listener_name or "CONTROLLER"
        await admin.add_voter(one, NewVoter(quorum.observers[one].directory_id, listener, controllers[one]))
    return added
