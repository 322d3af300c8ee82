"""Includes a cluster's standbys, or its primary, in the checks of a rotation.

Suppose `west` was started with `--standby-of east --secret cluster.secret`. If only east rotated, west could no longer copy, and would
still accept the retired password. So the brokers of both count as one cluster, and east retires a secret only after west has.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

from odradek.base.error_codes import ErrorCode
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.standby_calls import StandbyQuery
from odradek.client.connection.core.lookups import each_broker
from odradek.client.connection.requester import Deadline
from odradek.client.errors import BrokerError
from odradek.protocol import standby
from odradek.toolkit.tracing.calls import BROKER_TIMEOUT_S, BrokerCredentials


class OtherClusters(NamedTuple):
    """What a rotation needs to know about a cluster's peers."""

    # By cluster id and broker id: the report of each standby's broker that shares the secret, or the reason why there is none.
    standby_brokers: dict[tuple[str, int], BrokerCredentials | str]
    # The standbys that have sent no report, and those that have a separate secret.
    silent_ids: list[str]
    separate_ids: list[str]
    # The primary's addresses, if this cluster is a standby that authenticates there with the shared secret.
    primary_servers: str
    # Whether the stored credentials for the other cluster still need a previous secret.
    has_outdated_link: bool


async def other_clusters(admin: AdminClient, broker_ids: Collection[int], secret_ids: Collection[str]) -> OtherClusters:
    """Query these brokers, of which one must respond. `secret_ids` are all secrets that this machine has or had. Raises ClientError."""
    query = StandbyQuery({"op": standby.SECRETS}, each_broker())
    outcomes = await admin.requester.ask(query, sorted(broker_ids), Deadline.after(BROKER_TIMEOUT_S))
    if not outcomes.done:
        for error in outcomes.refused.values():
            if isinstance(error, BrokerError) and error.code == ErrorCode.INVALID_CONFIG:
                raise BrokerError(ErrorCode.UNSUPPORTED_VERSION, standby.outdated_peer("a broker")) from error
            raise error
        return OtherClusters({}, [], [], "", has_outdated_link=False)
    result = outcomes.done[min(outcomes.done)]
    others = OtherClusters({}, [], [], result["primary_servers"], result["has_outdated_link"])
    for cluster_id, report in sorted(result["standbys"].items()):
        accepted = {secret_id for ids in (report or {}).values() if ids is not None for secret_id in ids[1]}
        if not any((report or {}).values()):
            others.silent_ids.append(cluster_id)
        elif accepted.isdisjoint(secret_ids):
            others.separate_ids.append(cluster_id)
        else:
            for broker_id, ids in report.items():
                others.standby_brokers[cluster_id, int(broker_id)] = "does not respond" if ids is None else BrokerCredentials([], *ids)
    return others
