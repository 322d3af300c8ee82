"""The output of `kafka-topics --describe`: each topic with its settings, followed by its partitions.

Brokers since 3.7 report eligible leader replicas (ELR, KIP-966). For older brokers these columns are N/A.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import Uuid, uuid_from_text, uuid_to_text
from odradek.cli.kafka_scripts.common.cluster_access import ClusterAccess
from odradek.cli.kafka_scripts.common.script_options import Options
from odradek.client.admin.core.topic_calls import DescribeTopicSettings, TopicSetting
from odradek.client.connection.core.cluster import NO_LEADER
from odradek.client.errors import BrokerError, UnsupportedByBroker
from odradek.protocol.messages.describe_topic_partitions import (
    DescribeTopicPartitionsRequest,
    DescribeTopicPartitionsRequestCursor,
    DescribeTopicPartitionsResponse,
    TopicRequest,
)
from odradek.protocol.messages.list_partition_reassignments import ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse

MIN_IN_SYNC: Final = "min.insync.replicas"
_NOT_KNOWN: Final = "N/A"


@final
class Partition(NamedTuple):
    """One partition. The ELR fields are None if the broker does not report them."""

    number: int
    leader_id: int
    replicas: Sequence[int]
    in_sync: Sequence[int]
    eligible: Sequence[int] | None = None
    last_known: Sequence[int] | None = None


@final
class Move(NamedTuple):
    """An ongoing reassignment of a partition."""

    adding: Sequence[int]
    removing: Sequence[int]


async def topic_with_id(cluster: ClusterAccess, text: str) -> str | None:
    """Return the name of the topic with this id, or None. Raises ValueError if `text` is not a valid id."""
    wanted = uuid_from_text(text)
    return next((topic.name for topic in (await cluster.topics()).topics.values() if topic.topic_id == wanted), None)


async def description_lines(cluster: ClusterAccess, names: Sequence[str], options: Options) -> list[str]:
    """Return the output lines for these topics, filtered by the options."""
    topics = await _described(cluster, names)
    settings = (await cluster.ask(DescribeTopicSettings(), names)).all()
    live = set((await cluster.topics([])).brokers)
    moves = await _moves(cluster)
    lines: list[str] = []
    for name in names:
        topic_id, partitions = topics[name]
        lines += _lines(name, topic_id, partitions, settings[name], moves, live, options)
    return lines


def _lines(
    name: str,
    topic_id: Uuid,
    partitions: Sequence[Partition],
    settings: Mapping[str, TopicSetting],
    moves: Mapping[tuple[str, int], Move],
    live: set[int],
    options: Options,
) -> Iterator[str]:
    own = [f"{key}={setting.value}" for key, setting in settings.items() if not setting.is_default]
    is_report = any(map(options.has, ("under-replicated-partitions", "under-min-isr-partitions", "at-min-isr-partitions")))
    is_report = is_report or options.has("unavailable-partitions")
    if not is_report and (own or not options.has("topics-with-overrides")):
        factor = _factor(partitions[0], moves.get((name, partitions[0].number)))
        identity = f"Topic: {name}\tTopicId: {uuid_to_text(topic_id)}"
        yield f"{identity}\tPartitionCount: {len(partitions)}\tReplicationFactor: {factor}\tConfigs: {','.join(own)}"
    if options.has("topics-with-overrides"):
        return
    minimum = int(settings[MIN_IN_SYNC].value or 1) if MIN_IN_SYNC in settings else 1
    for one in partitions:
        move = moves.get((name, one.number))
        in_sync = len(one.in_sync)
        is_wanted = (
            not is_report
            or (options.has("under-replicated-partitions") and in_sync < _factor(one, move))
            or (options.has("unavailable-partitions") and one.leader_id not in live)
            or (options.has("under-min-isr-partitions") and (one.leader_id == NO_LEADER or in_sync < minimum))
            or (options.has("at-min-isr-partitions") and in_sync == minimum)
        )
        if is_wanted:
            yield _partition_line(name, one, move)


def _partition_line(name: str, one: Partition, move: Move | None) -> str:
    cells = [
        f"\tTopic: {name}",
        f"Partition: {one.number}",
        f"Leader: {'none' if one.leader_id == NO_LEADER else one.leader_id}",
        f"Replicas: {_listed(one.replicas)}",
        f"Isr: {_listed(one.in_sync)}",
    ]
    if move is not None:
        cells += [f"Adding Replicas: {_listed(move.adding)}", f"Removing Replicas: {_listed(move.removing)}"]
    return "\t".join([*cells, f"Elr: {_listed(one.eligible)}", f"LastKnownElr: {_listed(one.last_known)}"])


def _factor(partition: Partition, move: Move | None) -> int:
    """Return the replication factor, not counting replicas that a reassignment is adding."""
    return len(partition.replicas) - (0 if move is None else len(move.adding))


def _listed(broker_ids: Sequence[int] | None) -> str:
    return _NOT_KNOWN if broker_ids is None else ",".join(map(str, broker_ids))


async def _described(cluster: ClusterAccess, names: Sequence[str]) -> dict[str, tuple[Uuid, list[Partition]]]:
    """Describe the topics and their partitions, following the broker's pagination."""
    found: dict[str, tuple[Uuid, list[Partition]]] = {}
    request = DescribeTopicPartitionsRequest(topics=[TopicRequest(name) for name in names])
    while True:
        try:
            response = await cluster.request(request, DescribeTopicPartitionsResponse)
        except UnsupportedByBroker:
            return await _described_by_older(cluster, names)
        for topic in response.topics:
            if topic.error_code != ErrorCode.NONE:
                raise BrokerError(topic.error_code)
            found.setdefault(topic.name or "", (topic.topic_id, []))[1].extend(
                Partition(
                    one.partition_index,
                    one.leader_id,
                    one.replica_nodes,
                    one.isr_nodes,
                    one.eligible_leader_replicas or [],
                    one.last_known_elr or [],
                )
                for one in topic.partitions
            )
        if response.next_cursor is None:
            return found
        cursor = DescribeTopicPartitionsRequestCursor(response.next_cursor.topic_name, response.next_cursor.partition_index)
        rest = [name for name in names if name >= cursor.topic_name]
        request = DescribeTopicPartitionsRequest(topics=[TopicRequest(name) for name in rest], cursor=cursor)


async def _described_by_older(cluster: ClusterAccess, names: Sequence[str]) -> dict[str, tuple[Uuid, list[Partition]]]:
    topics = (await cluster.topics(names)).topics.values()
    return {
        topic.name: (
            topic.topic_id,
            [Partition(one.index, one.leader_id, one.replica_ids, one.in_sync_ids) for one in topic.partitions.values()],
        )
        for topic in topics
    }


async def _moves(cluster: ClusterAccess) -> dict[tuple[str, int], Move]:
    try:
        response = await cluster.request(ListPartitionReassignmentsRequest(), ListPartitionReassignmentsResponse)
    except BrokerError, UnsupportedByBroker:
        # A principal that may not list reassignments can still describe topics.
        return {}
    return {
        (topic.name, one.partition_index): Move(one.adding_replicas, one.removing_replicas)
        for topic in response.topics
        for one in topic.partitions
    }
