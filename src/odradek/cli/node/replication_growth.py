"""Gives a cluster that has grown to three brokers the replication that `odradek up --nodes 3` starts with.

New topics get it through `odradek.automatic.replication.settings`. This module changes what already exists: the replicas of the internal
topics, and the minimum ISR that is stored in the metadata. It changes only values that the user did not set, and never lowers one.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection, Mapping
from typing import Final

from odradek.balancer.moves import Move
from odradek.balancer.replication_factor import highest_replication_factor, place_replicas
from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.config_calls import Resource
from odradek.client.admin.replica_layout import described_brokers
from odradek.client.admin.replica_mover import move_replicas
from odradek.client.connection.core.cluster import TopicDescription
from odradek.client.errors import ClientError
from odradek.config.broker.automatic_replication import FULL_MIN_ISR, FULL_REPLICATION_FACTOR, INTERNAL_TOPIC_SETTINGS, MIN_ISR_NAME
from odradek.config.resource_type import CLUSTER_DEFAULT, ResourceType

log = logging.getLogger("odradek.cli")

CHECK_INTERVAL_S: Final = 0.5


async def raise_replication(admin: AdminClient, automatic_names: Collection[str]) -> None:
    """Replicate the internal topics three times and raise the minimum ISR to two. A failure is logged, and `cluster status` reports it."""
    try:
        await _await_brokers(admin)
        described = (await admin.describe_topics(None)).topics
        internal = {name: topic for name, topic in described.items() if name in INTERNAL_TOPIC_SETTINGS}
        await _replicate(admin, {name: topic for name, topic in internal.items() if INTERNAL_TOPIC_SETTINGS[name][0] in automatic_names})
        # Only now, because a partition rejects acks=all writes while its new replicas are needed for the minimum ISR.
        resources = [Resource(ResourceType.TOPIC, name) for name in internal if INTERNAL_TOPIC_SETTINGS[name][1] in automatic_names]
        if MIN_ISR_NAME in automatic_names:
            resources.append(Resource(ResourceType.BROKER, CLUSTER_DEFAULT))
        await _raise_min_isr(admin, resources)
    except ClientError as error:
        log.warning("could not raise the replication of the grown cluster; see odradek cluster status", extra={"reason": str(error)})


async def prepare_for_third_node(admin: AdminClient, automatic_names: Collection[str]) -> None:
    """Raise the minimum ISR just before a third node starts, so that it applies as soon as clients see three brokers.

    If internal topics exist, they are expanded first, and `raise_replication` does this afterwards.

    Raises:
        ClientError: a request failed.
    """
    serving = [broker for broker in (await admin.describe_cluster()).brokers.values() if not broker.is_fenced]
    if MIN_ISR_NAME not in automatic_names or len(serving) != FULL_REPLICATION_FACTOR - 1:
        return
    is_small = len((await admin.describe_quorum()).voters) < FULL_REPLICATION_FACTOR
    if is_small and INTERNAL_TOPIC_SETTINGS.keys().isdisjoint((await admin.describe_topics(None)).topics):
        await _raise_min_isr(admin, [Resource(ResourceType.BROKER, CLUSTER_DEFAULT)])


async def _await_brokers(admin: AdminClient) -> None:
    """Wait until three brokers serve, however long their log recovery takes."""
    while sum(not broker.is_fenced for broker in (await admin.describe_cluster()).brokers.values()) < FULL_REPLICATION_FACTOR:
        await asyncio.sleep(CHECK_INTERVAL_S)


async def _replicate(admin: AdminClient, topics: Mapping[str, TopicDescription]) -> None:
    partitions = {
        TopicPartition(name, index): state
        for name, topic in topics.items()
        for index, state in topic.partitions.items()
        if len(state.replica_ids) < FULL_REPLICATION_FACTOR
    }
    if not partitions:
        return
    brokers = await described_brokers(admin, await admin.describe_cluster())
    if highest_replication_factor(partitions, brokers) < FULL_REPLICATION_FACTOR:
        raise ClientError(f"fewer than {FULL_REPLICATION_FACTOR} brokers can take replicas")
    moves = []
    for partition, placed in place_replicas(partitions, brokers, FULL_REPLICATION_FACTOR).items():
        before = partitions[partition].replica_ids
        # New replicas go last, so that the coordinators stay where they are.
        moves.append(Move(partition, before, (*before, *(one for one in placed if one not in before))))
    refused = await move_replicas(admin, moves, {}, lambda _: None)
    if refused:
        # Another node that joined at the same time may have chosen other replicas.
        current = await admin.describe_topics(topics)
        for partition, error in refused.items():
            state = current.partition(partition)
            if state is not None and len(state.replica_ids) < FULL_REPLICATION_FACTOR:
                raise error
    log.info("internal topics now have three replicas", extra={"topics": ",".join(sorted({one.topic for one in partitions}))})


async def _raise_min_isr(admin: AdminClient, resources: Collection[Resource]) -> None:
    described = (await admin.settings.describe(resources, [MIN_ISR_NAME])).all()
    low = [
        resource
        for resource, settings in described.items()
        if MIN_ISR_NAME not in settings or int(settings[MIN_ISR_NAME].value or 1) < FULL_MIN_ISR
    ]
    if low:
        (await admin.settings.alter({resource: {MIN_ISR_NAME: str(FULL_MIN_ISR)} for resource in low})).all()
        log.info("min.insync.replicas raised to 2")
