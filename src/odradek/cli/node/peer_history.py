"""Checks, before a cluster member starts, whether its peers have begun a new history without it.

After `odradek cluster rebuild`, none of the voters that an old member knows may be left to report that. Its peers' brokers still can.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from odradek.broker.authentication.own_clients import own_client_settings
from odradek.cli.node.advertise import has_advertised_listener
from odradek.cli.node.cluster_search import admin_of
from odradek.cli.node.member_file import KnownCluster
from odradek.client.connection.core.address import Address
from odradek.client.errors import ClientError
from odradek.config.broker.precedence import metadata_log_directory
from odradek.config.settings import Settings
from odradek.raft import metadata_log
from odradek.raft.restore_file import note_leader_epoch
from odradek.storage.files.filesystem import RealFileSystem
from odradek.supervisor.node_defaults import internal_port

# The quorum may be waiting for this node, so the check must be short.
CHECK_TIMEOUT_S: Final = 2.0


def check_peer_history(known: KnownCluster, listed: Sequence[Address], settings: Sequence[Settings]) -> None:
    """If a peer reports a later history, record that in the directories of this machine's nodes, which then refuse to start."""
    if has_advertised_listener(settings[0]):
        listed = [Address(host, internal_port(port)) for host, port in listed]
    addresses = {*listed, *known.addresses()}
    login = own_client_settings(settings[0])

    async def leader_epoch(address: Address) -> int:
        with suppress(ClientError, TimeoutError):
            async with asyncio.timeout(CHECK_TIMEOUT_S), admin_of([address], login) as admin:
                if (await admin.describe_cluster()).cluster_id == known.cluster_id:
                    return (await admin.describe_quorum()).leader_epoch
        return 0

    async def highest_epoch() -> int:
        return max(await asyncio.gather(*map(leader_epoch, addresses)), default=0)

    epoch = asyncio.run(highest_epoch())
    for node_settings in settings:
        note_leader_epoch(RealFileSystem(), metadata_log.metadata_log_directory(metadata_log_directory(node_settings)), epoch)
