"""Gives a cluster that has grown to three brokers the replication that `odradek up --nodes 3` starts with.

New topics get it through `odradek.automatic.replication.settings`. This module changes what already exists: the replicas of the internal
topics, and the minimum ISR that is stored in the metadata. A value that the user set replaces the default, and none is lowered.

A standby starts to copy with its first node, so all its topics are expanded. Its default minimum ISR is its own, and is raised too.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping, Sequence
from typing import Final

from odradek.balancer.moves import Move
from odradek.balancer.replication_factor import highest_replication_factor, place_replicas
from odradek.base.identifiers import TopicPartition
from odradek.cli.node.growth_marker import growth_marker
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.config_calls import Resource
from odradek.client.admin.replica_layout import described_brokers, ongoing_moves
from odradek.client.admin.replica_mover import move_replicas
from odradek.client.connection.core.cluster import TopicDescription
from odradek.client.errors import ClientError
from odradek.config.broker.automatic_replication import (
    AUTOMATIC_NAMES,
    FULL_REPLICATION_FACTOR,
    INTERNAL_TOPIC_SETTINGS,
    MIN_ISR_NAME,
    SERVICE_TOPICS,
    automatic_limits,
)
from odradek.config.broker.own_settings import AUTOMATIC_REPLICATION_SETTINGS
from odradek.config.resource_type import CLUSTER_DEFAULT, ResourceType
from odradek.config.settings import Settings

log = logging.getLogger("odradek.cli")

CHECK_INTERVAL_S: Final = 0.5
# The quorum gets new voters at the same time, so single requests can fail.
ATTEMPTS_MAX: Final = 5
RETRY_PAUSE_S: Final = 2.0
_EXPANDED_TOPICS: Final = {**INTERNAL_TOPIC_SETTINGS, **dict.fromkeys(SERVICE_TOPICS, ("default.replication.factor", None))}


async def raise_replication(admin: AdminClient, settings: Settings) -> None:
    """Expand the internal topics and raise the minimum ISR, for the node with `settings`.

    If the node stops first, its next start resumes the work. A failure is logged, and `cluster status` reports it.
    """
    marker = growth_marker(settings)
    marker.touch()
    for attempt in range(1, ATTEMPTS_MAX + 1):
        try:
            await _raise(admin, settings)
            break
        except ClientError as error:
            if attempt == ATTEMPTS_MAX:
                extra = {"reason": str(error)}
                log.warning("could not raise the replication of the grown cluster; see odradek cluster status", extra=extra)
                return
        await asyncio.sleep(RETRY_PAUSE_S)
    marker.unlink(missing_ok=True)


async def prepare_for_third_node(admin: AdminClient, settings: Settings) -> None:
    """Raise the minimum ISR just before a third node starts, so that it applies as soon as clients see three brokers.

    If internal topics exist, they are expanded first, and `raise_replication` does this afterwards.

    Raises:
        ClientError: a request failed.
    """
    serving = await _serving_brokers(admin)
    if len(serving) != FULL_REPLICATION_FACTOR - 1 or await _is_standby(admin):
        return
    is_small = len((await admin.describe_quorum()).voters) < FULL_REPLICATION_FACTOR
    if is_small and _EXPANDED_TOPICS.keys().isdisjoint((await admin.describe_topics(None)).topics):
        min_isr = (await _targets(admin, settings))[MIN_ISR_NAME]
        if min_isr <= len(serving):
            await _raise_min_isr(admin, {Resource(ResourceType.BROKER, CLUSTER_DEFAULT): min_isr})


def growth_targets(settings: Settings, automatic_lists: Sequence[Sequence[str]]) -> dict[str, int]:
    """The value that each of `AUTOMATIC_NAMES` is raised to, at most three. A target of 1 changes nothing.

    `automatic_lists` has `odradek.automatic.replication.settings` of each broker. A value that is set on this node wins; otherwise the
    lowest limit does. A broker without a list runs from a `server.properties`, so the operator manages the cluster's replication.
    """
    own = automatic_limits(settings[AUTOMATIC_REPLICATION_SETTINGS])
    limits = [own, *map(automatic_limits, automatic_lists)]
    targets = {}
    for name in AUTOMATIC_NAMES:
        if name not in own:
            target = int(settings.given.get(name, "1"))
        else:
            target = min(one[name] for one in limits if name in one) if all(automatic_lists) else 1
        targets[name] = min(target, FULL_REPLICATION_FACTOR)
    return targets


async def _raise(admin: AdminClient, settings: Settings) -> None:
    await _await_brokers(admin)
    targets = await _targets(admin, settings)
    described = (await admin.describe_topics(None)).topics
    min_isr = {Resource(ResourceType.BROKER, CLUSTER_DEFAULT): targets[MIN_ISR_NAME]}
    if await _is_standby(admin):
        for name, topic in described.items():
            factor_name, _ = _EXPANDED_TOPICS.get(name, ("default.replication.factor", None))
            await _replicate(admin, topic, targets[factor_name])
        # The settings of its topics are the primary's.
        await _raise_min_isr(admin, min_isr)
        return
    for name, (factor_name, min_isr_name) in _EXPANDED_TOPICS.items():
        if name in described:
            await _replicate(admin, described[name], targets[factor_name])
            if min_isr_name is not None:
                min_isr[Resource(ResourceType.TOPIC, name)] = targets[min_isr_name]
    # Only now, because a partition rejects acks=all writes while its new replicas are needed for the minimum ISR.
    await _raise_min_isr(admin, min_isr)


async def _is_standby(admin: AdminClient) -> bool:
    status = await admin.standby.status()
    return status is not None and status.role == "standby"


async def _targets(admin: AdminClient, settings: Settings) -> dict[str, int]:
    name = AUTOMATIC_REPLICATION_SETTINGS.name
    brokers = [Resource(ResourceType.BROKER, str(one)) for one in await _serving_brokers(admin)]
    described = (await admin.settings.describe(brokers, [name])).all().values()
    texts = [found[name].value if name in found else None for found in described]
    return growth_targets(settings, [text.split(",") if text else [] for text in texts])


async def _serving_brokers(admin: AdminClient) -> list[int]:
    return [broker_id for broker_id, broker in (await admin.describe_cluster()).brokers.items() if not broker.is_fenced]


async def _await_brokers(admin: AdminClient) -> None:
    """Wait until three brokers serve, however long their log recovery takes."""
    while len(await _serving_brokers(admin)) < FULL_REPLICATION_FACTOR:
        await asyncio.sleep(CHECK_INTERVAL_S)


async def _replicate(admin: AdminClient, topic: TopicDescription, factor: int) -> None:
    partitions = {TopicPartition(topic.name, index): state for index, state in topic.partitions.items() if len(state.replica_ids) < factor}
    moves = [move for move in ongoing_moves(await admin.reassignments()) if move.partition.topic == topic.name]
    # An earlier attempt or another node has started these. They have to finish before the minimum ISR is raised.
    moves = [move for move in moves if move.partition not in partitions]
    if partitions:
        brokers = await described_brokers(admin, await admin.describe_cluster())
        if highest_replication_factor(partitions, brokers) < factor:
            raise ClientError(f"fewer than {factor} brokers can take replicas")
        for partition, placed in place_replicas(partitions, brokers, factor).items():
            before = partitions[partition].replica_ids
            # New replicas go last, so that the coordinators stay where they are.
            moves.append(Move(partition, before, tuple(sorted(placed, key=(*before, *placed).index))))
    if not moves:
        return
    refused = await move_replicas(admin, moves, {}, lambda _: None, waits_for_brokers=True)
    if refused:
        # Another node that joined at the same time may have chosen other replicas.
        current = await admin.describe_topics([topic.name])
        for partition, error in refused.items():
            state = current.partition(partition)
            if state is not None and len(state.replica_ids) < factor:
                raise error
    log.info("internal topic was expanded", extra={"topic": topic.name, "replication_factor": factor})


async def _raise_min_isr(admin: AdminClient, targets: Mapping[Resource, int]) -> None:
    described = (await admin.settings.describe(list(targets), [MIN_ISR_NAME])).all()
    current = {resource: int(found[MIN_ISR_NAME].value or 1) if MIN_ISR_NAME in found else 1 for resource, found in described.items()}
    changes = {resource: {MIN_ISR_NAME: str(targets[resource])} for resource, value in current.items() if value < targets[resource]}
    if changes:
        (await admin.settings.alter(changes)).all()
        log.info("min.insync.replicas was raised")
