"""Fetches broker and partition descriptions that are consistent with each other.

Each broker responds from the metadata that it has applied, and two requests can reach different brokers. While a broker fails or returns,
one response can show it as fenced and the other as live. Combining them would describe a state that never existed.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

from odradek.client.admin.core.cluster_calls import ClusterListing
from odradek.client.connection.core.cluster import Cluster

if TYPE_CHECKING:
    from odradek.client.admin.cluster_view import Describing

# Metadata propagates quickly. A lasting mismatch is real: a live broker has a failed disk.
ATTEMPTS_MAX: Final = 5
PAUSE_S: Final = 0.1


async def agreeing_view(admin: Describing, topics: Iterable[str] | None) -> tuple[ClusterListing, Cluster]:
    """The brokers, and the topics with these names or all of them."""
    names = None if topics is None else list(topics)
    for attempt in range(ATTEMPTS_MAX):
        if attempt:
            # A retry is rare, and importing asyncio takes longer than the responses.
            from asyncio import sleep

            await sleep(PAUSE_S)
        listing, cluster = await admin.describe_cluster(), await admin.describe_topics(names)
        if agree(listing, cluster):
            break
    return listing, cluster


def agree(listing: ClusterListing, cluster: Cluster) -> bool:
    """Whether both responses agree on which brokers are live."""
    serving = {broker_id for broker_id, broker in listing.brokers.items() if not broker.is_fenced}
    fenced = listing.brokers.keys() - serving
    partitions = [partition for topic in cluster.topics.values() for partition in topic.partitions.values()]
    return not any(serving.intersection(partition.offline_ids) or partition.leader_id in fenced for partition in partitions)
