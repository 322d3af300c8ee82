"""Detects that the addresses of one cluster lead to two: a member has created a new cluster, or old members have missed a rebuild."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import final

from odradek.base.quick_dataclass import dataclass
from odradek.cli.doctor.finding import Finding
from odradek.cli.doctor.port_inspection import CLIENT_ID
from odradek.client.admin.admin_client import connected
from odradek.client.admin.requests import PROMPT_S_MAX
from odradek.client.connection.broker_connection import VERSION, ClientIdentity
from odradek.client.connection.connector import Connector
from odradek.client.connection.core.address import Address
from odradek.client.errors import ClientError
from odradek.raft.restores import is_later_history


@final
@dataclass(frozen=True, slots=True)
class _Identity:
    """What a client finds if it bootstraps from `address`. A value is None if the broker did not report it."""

    address: Address
    cluster_id: str | None
    quorum_epoch: int | None


async def check_split(addresses: Iterable[Address], connector: Connector, timeout_s: float) -> Finding | None:
    """Compare the clusters at `addresses`. An address that does not respond promptly is ignored."""
    distinct = list(dict.fromkeys(addresses))
    if len(distinct) < 2:
        return None
    identities = await asyncio.gather(*(_identify(address, connector, min(timeout_s, PROMPT_S_MAX)) for address in distinct))
    return _compare_ids(identities) or _compare_histories(identities)


async def _identify(address: Address, connector: Connector, timeout_s: float) -> _Identity:
    cluster_id = None
    quorum_epoch = None
    with suppress(ClientError):
        async with connected([address], ClientIdentity(CLIENT_ID, VERSION), timeout_s=timeout_s, connector=connector) as admin:
            cluster_id = (await admin.describe_cluster()).cluster_id
            quorum_epoch = (await admin.describe_quorum()).leader_epoch
    return _Identity(address, cluster_id, quorum_epoch)


def _compare_ids(identities: Sequence[_Identity]) -> Finding | None:
    ids = {identity.address: identity.cluster_id for identity in identities if identity.cluster_id}
    if len(set(ids.values())) < 2:
        return None
    listed = ", ".join(f"{address} is in {cluster_id}" for address, cluster_id in ids.items())
    return Finding(
        f"the brokers belong to different clusters: {listed}",
        "correct the addresses. If a replaced machine was started without --join, copy the records that it accepted, stop it, "
        "empty its data directory, and start it with --join",
    )


def _compare_histories(identities: Sequence[_Identity]) -> Finding | None:
    epochs = {identity.address: identity.quorum_epoch for identity in identities if identity.quorum_epoch is not None}
    latest = max(epochs.values(), default=0)
    outdated = [str(address) for address, epoch in epochs.items() if is_later_history(latest, epoch)]
    if not outdated:
        return None
    return Finding(
        f"brokers that missed a rebuild or restore run as a second cluster: {', '.join(outdated)}",
        "stop them now: the rebuilt cluster does not get the records that they accept",
    )
