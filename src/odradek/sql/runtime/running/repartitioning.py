"""Prepares a query for REPARTITION. Every server does this before it joins the query's group, and each step can be repeated."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping

from odradek.client import NewTopic, OffsetAndMetadata, TopicPartition
from odradek.sql.engines.streaming.realignment import Realignment
from odradek.sql.errors import SqlError
from odradek.sql.runtime.server.cluster import Cluster
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.state import Deployment
from odradek.streams import Streams
from odradek.streams.runtime.checks.input_placement import adopted_partitioner
from odradek.streams.runtime.group.topology_topics import subtopology_topics
from odradek.streams.runtime.positions.position_reader import offsets_of_application
from odradek.streams.settings import REPLICATION_FACTOR, StreamsSettings
from odradek.streams.topology.keyed_inputs import keyed_inputs
from odradek.streams.topology.realignment import realigned_labels
from odradek.streams.topology.topology import Topology


async def find_realignments(services: Services, deployment: Deployment, original: Topology) -> dict[str, Realignment]:
    """Find the source topics that feed a store without a repartition. The changelogs still have their original partition count."""
    sources, found = [services.state.catalog.sources[name] for name in deployment.query.sources], {}
    topics = [source.topic for source in sources]
    # A topic that Streams has realigned already has a repartition topic.
    realigned = realigned_labels(deployment.application_id, topics, await services.cluster.topic_names())
    committed = (await services.cluster.committed_values(deployment.application_id)).values()
    adopted = {label: adopted_partitioner(group.labels, committed) for group in keyed_inputs(original) for label in group.labels}
    for part in (one for one in original.sub_topologies() if one.changelogs):
        counts = Counter(one.topic for one in await services.cluster.partitions([*part.source_topics, *part.changelogs.values()]))
        # A query that has never run has no changelogs.
        state_count = max(counts[name] for name in part.changelogs.values()) or max(counts.values(), default=1)
        for source in (one for one in sources if one.topic in part.source_topics and one.topic not in realigned):
            partitioner = adopted.get(source.topic) or source.partitioner
            if part.repartition_sources and partitioner != "murmur2":
                raise SqlError(f"A join cannot repartition both sides with {partitioner}. DROP the query and create it again.")
            found[source.topic] = Realignment(state_count, counts[source.topic], partitioner)
    return found


async def carry_over_progress(cluster: Cluster, app: Streams, realignments: Mapping[str, Realignment]) -> None:
    """Copy what the tasks have committed with their source offsets, such as the windows that they have closed, to their new inputs.

    Kafka rejects this while the group has members, and the query's next start then retries.
    """
    settings = StreamsSettings(app.application_id, app.settings)
    parts = subtopology_topics(app.topology(), settings)
    internal = {name: topic for part in parts for name, topic in part.repartition_sources.items()}
    committed, offsets = await offsets_of_application(cluster.admin, app.application_id), {}
    for source, name in [
        (one, name) for part in parts for one in part.source_topics & realignments.keys() for name in part.repartition_sinks
    ]:
        if not any(one.topic == name for one in committed):
            count = realignments[source].state_partitions
            await cluster.create_topic(name, NewTopic(count, settings[REPLICATION_FACTOR], internal[name].settings))
            for (topic, index), old in committed.items():
                if topic == source and index < count:
                    offsets[TopicPartition(name, index)] = OffsetAndMetadata(0, old.metadata)
    if offsets:
        async with cluster.new_consumer(extra={"group.id": app.application_id, "enable.auto.commit": False}) as consumer:
            await consumer.assign(offsets)
            await consumer.commit(offsets)
