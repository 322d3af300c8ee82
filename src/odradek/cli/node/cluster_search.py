"""Finds the cluster behind the addresses of `--join`. Each address is queried separately, because one may belong to another cluster."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from typing import Final

from odradek.cli.common.chosen_cluster import connector_with
from odradek.cli.common.cluster_command import CLIENT_ID
from odradek.cli.problems import CommandFailed
from odradek.client.admin.admin_client import AdminClient, connected
from odradek.client.connection.broker_connection import VERSION, ClientIdentity
from odradek.client.connection.core.address import Address
from odradek.client.errors import ClientError

JOIN_TIMEOUT_S: Final = 15.0
# How long the remaining addresses may take once one has responded.
STRAGGLER_WAIT_S: Final = 2.0
# A member with its data can start without a response, and the quorum may be waiting for it.
MEMBER_TIMEOUT_S: Final = 5.0
_CHECK_OPTIONS: Final = (
    "check that a node runs there with this name as its --host, and that --secret comes from that cluster if it is secured"
)


class ClusterUnreachable(CommandFailed):
    """A request to the cluster failed."""

    def __init__(self, addresses: Sequence[Address], reason: object, help_line: str = _CHECK_OPTIONS) -> None:
        super().__init__(f"the cluster at {', '.join(map(str, addresses))} cannot be joined: {reason}", help_line=help_line)


@dataclass(frozen=True, slots=True)
class FoundCluster:
    """A cluster, and the addresses at which it has responded."""

    cluster_id: str
    addresses: Sequence[Address]


def admin_of(addresses: Sequence[Address], login: Mapping[str, str]) -> AbstractAsyncContextManager[AdminClient]:
    """An admin client with the security settings in `login`."""
    return connected(addresses, ClientIdentity(CLIENT_ID, VERSION), timeout_s=JOIN_TIMEOUT_S, connector=connector_with(login))


async def find_active_cluster(addresses: Sequence[Address], login: Mapping[str, str], preferred_id: str | None) -> FoundCluster:
    """Like `find_cluster`, but raises ClusterUnreachable unless an active controller responds within `MEMBER_TIMEOUT_S`."""
    try:
        async with asyncio.timeout(MEMBER_TIMEOUT_S):
            found = await find_cluster(addresses, login, preferred_id)
            async with admin_of(found.addresses, login) as admin:
                await admin.describe_quorum()
    except (TimeoutError, ClientError) as error:
        raise ClusterUnreachable(addresses, str(error) or "no active controller has responded") from error
    return found


async def find_cluster(addresses: Sequence[Address], login: Mapping[str, str], preferred_id: str | None = None) -> FoundCluster:
    """Return the cluster that responds, which is `preferred_id` if that one does. A caller with a preference must check the result.

    Raises:
        ClusterUnreachable: no address responds.
        CommandFailed: several clusters respond, and none is preferred.
    """
    found: dict[str, list[Address]] = {}
    errors: list[str] = []

    async def query(address: Address) -> None:
        try:
            async with admin_of([address], login) as admin:
                listing = await admin.describe_cluster()
        except ClientError as error:
            errors.append(str(error))
        else:
            found.setdefault(listing.cluster_id, []).append(address)

    pending = {asyncio.create_task(query(address)) for address in addresses}
    try:
        while pending and preferred_id not in found:
            timeout_s = STRAGGLER_WAIT_S if found and preferred_id is None else None
            done, pending = await asyncio.wait(pending, timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)
            if not done:
                break
            await asyncio.gather(*done)
    finally:
        for task in pending:
            task.cancel()
    if not found:
        raise ClusterUnreachable(addresses, "; ".join(dict.fromkeys(errors)))
    if preferred_id is not None and preferred_id in found:
        return FoundCluster(preferred_id, found[preferred_id])
    if preferred_id is None and len(found) > 1:
        described = "; ".join(f"{cluster_id} at {responding[0]}" for cluster_id, responding in found.items())
        raise CommandFailed(f"the addresses of --join belong to different clusters: {described}", help_line="list the nodes of only one")
    return FoundCluster(*found.popitem())
