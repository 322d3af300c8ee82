"""Waits for brokers that are joining, so that a plan made right after starting a node includes it.

A new broker replicates the metadata log before it is registered and unfenced, and the broker that describes the cluster learns of both
later still. DescribeQuorum is answered by the active controller, so it lists the node first.
"""

from __future__ import annotations

import asyncio
from typing import Final

from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.cluster_calls import QuorumDescription
from odradek.client.admin.replica_layout import ReplicaLayout, replica_layout
from odradek.client.errors import ClientError

# A controller that is not a voter looks like a joining broker forever, so the wait is short.
WAIT_S_MAX: Final = 5.0
PAUSE_S: Final = 0.2
# A running node fetches metadata at least twice a second. The controller keeps listing one that has stopped for minutes.
SILENT_MS_MAX: Final = 1_500


async def layout_after_joins(admin: AdminClient) -> ReplicaLayout:
    """Describe the cluster once no broker is joining, or after `WAIT_S_MAX`.

    Raises:
        ClientError: a request failed.
    """
    clock = asyncio.get_running_loop().time
    end_s = clock() + WAIT_S_MAX
    while True:
        layout = await replica_layout(admin)
        try:
            quorum = await admin.describe_quorum()
        except ClientError:
            # For example, the cluster runs with ZooKeeper.
            return layout
        if clock() >= end_s or not joining_ids(quorum, layout):
            return layout
        await asyncio.sleep(PAUSE_S)


def is_fetching(quorum: QuorumDescription, node_id: int) -> bool:
    """Whether the node has just replicated the metadata log, or leads the quorum."""
    silent_ms = quorum.silent_ms(node_id)
    return silent_ms is not None and silent_ms <= SILENT_MS_MAX


def joining_ids(quorum: QuorumDescription, layout: ReplicaLayout) -> set[int]:
    """The running nodes that have no replica and do not serve yet. A voter that is not registered is a dedicated controller."""
    waiting = (quorum.observers.keys() | layout.brokers.fenced) - layout.brokers.live
    running = {one for one in waiting if is_fetching(quorum, one)}
    return running and running.difference(*layout.replicas.values(), *(move.before for move in layout.ongoing))
