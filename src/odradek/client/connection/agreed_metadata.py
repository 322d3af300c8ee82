"""Distinguishes a cluster that went back to an earlier state from a broker that is only out of date.

Both report leader epochs or topic ids that a client has seen superseded. A stale broker still lists brokers that know better or are gone.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Final

from odradek.client.connection.core.cluster import Cluster, TopicDescription, cluster_of
from odradek.client.connection.node_pool import NodePool
from odradek.client.connection.requester import REQUEST_TIMEOUT_S
from odradek.client.errors import ClientError
from odradek.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic, MetadataResponse

RESPONSE_S_MAX: Final = 5.0


async def agreed_topics(pool: NodePool, topics: Mapping[str, TopicDescription]) -> list[str]:
    """Return the names of the topics for which every live broker reports the given id and leader epochs."""
    request = MetadataRequest(topics=[MetadataRequestTopic(name=name) for name in topics], allow_auto_topic_creation=False)
    node_ids = pool.node_ids
    responses = await asyncio.gather(*(_metadata_of(pool, node_id, request) for node_id in node_ids))
    views = {node_id: view for node_id, view in zip(node_ids, responses, strict=True) if view is not None}
    if not views or not all(view.brokers.keys() <= views.keys() for view in views.values()):
        return []
    return [name for name, topic in topics.items() if all(_version(view.topics.get(name)) == _version(topic) for view in views.values())]


async def _metadata_of(pool: NodePool, node_id: int, request: MetadataRequest) -> Cluster | None:
    try:
        # The request's own timeout would close the connection, which other requests share.
        async with asyncio.timeout(RESPONSE_S_MAX):
            connection = await pool.to_node(node_id, REQUEST_TIMEOUT_S)
            return cluster_of(await connection.request(request, MetadataResponse, REQUEST_TIMEOUT_S))
    except ClientError, TimeoutError:
        return None


def _version(topic: TopicDescription | None) -> object:
    return None if topic is None else (topic.topic_id, {index: one.leader_epoch for index, one in topic.partitions.items()})
