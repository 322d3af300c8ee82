"""Brokers and partitions from responses that agree.

Every broker answers from the metadata that it has applied, and two requests may reach two brokers. While a broker dies or comes back, one
of them may still take it for gone when the other says that it serves; a conclusion from both would be about a cluster that never was.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

from odradek.client.admin.core.cluster_calls import ClusterListing
from odradek.client.connection.core.cluster import Cluster

if TYPE_CHECKING:
    from odradek.client.admin.cluster_view import Describing

# Metadata is everywhere within moments. What still disagrees then is so: a broker that serves without one of its disks.
ATTEMPTS_MAX: Final = 5
PAUSE_S: Final = 0.1


async def agreeing_view(admin: Describing, topics: Iterable[str] | None) -> tuple[ClusterListing, Cluster]:
    """The brokers, and the topics with these names or all of them."""
    names = None if topics is None else list(topics)
    for attempt in range(ATTEMPTS_MAX):
        if attempt:
            # Hardly anybody waits, and loading it takes longer than the responses.
            from asyncio import sleep

            await sleep(PAUSE_S)
        listing, cluster = await admin.describe_cluster(), await admin.describe_topics(names)
        if agree(listing, cluster):
            break
    return listing, cluster


def agree(listing: ClusterListing, cluster: Cluster) -> bool:
    """Whether no broker is gone for one and serves for the other."""
    serving = {broker_id for broker_id, broker in listing.brokers.items() if not broker.is_fenced}
    fenced = listing.brokers.keys() - serving
    partitions = [partition for topic in cluster.topics.values() for partition in topic.partitions.values()]
    return not any(serving.intersection(partition.offline_ids) or partition.leader_id in fenced for partition in partitions)
