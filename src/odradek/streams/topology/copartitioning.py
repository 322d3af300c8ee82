"""Makes the repartition topics of a join place keys as its input topics do, and detects input whose keys are elsewhere."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from odradek.client import partition_of_key
from odradek.streams.errors import TopologyError
from odradek.streams.records import RawRecord
from odradek.streams.serdes.inference import TEXT_KEY, UNKNOWN
from odradek.streams.topology.key_partitioners import KEY_PARTITIONERS, KeyPartitioner
from odradek.streams.topology.nodes import ProcessorNode, SinkNode, SourceNode
from odradek.streams.topology.topology import SubTopology, Topology, merged_groups

# With fewer keys, another partitioner could fit by chance.
_KEYS_TO_IDENTIFY: Final = 5


def align_partitioners(topology: Topology) -> None:
    """Raises TopologyError if joined input topics have different partitioners."""
    for names in merged_groups(topology.copartitioned_sources):
        sources = [node for name, node in topology.nodes.items() if name in names and isinstance(node, SourceNode)]
        inputs = [node for node in sources if topology.internal_topics.keys().isdisjoint(node.topics)]
        if other := next((node for node in inputs if node.partitioner is not inputs[0].partitioner), None):
            raise TopologyError(
                f"the topics {', '.join((*inputs[0].topics, *other.topics))} ({other.location}) are joined but have different "
                "partitioners; declare the same one for both if that is true, or else repartition one of them first"
            )
        for source in (node for node in sources if node not in inputs):
            for sink in _writers(topology, source):
                if inputs and inputs[0].partitioner is not partition_of_key:
                    sink.key_partitioner = source.partitioner = inputs[0].partitioner
                if sink.key_serde is UNKNOWN and any(node.key_serde is not UNKNOWN for node in sources):
                    # Only a string has the same bytes, and so the same partition, with and without a declared type.
                    sink.key_serde = TEXT_KEY


def align_query_keys(topology: Topology) -> None:
    """A query finds its partition from the store's bytes of a key, so the repartition topic must have the same bytes."""
    for part in topology.sub_topologies():
        for name in (name for name, spec in part.stores.items() if spec.is_queryable and spec.key_serde is not UNKNOWN):
            for sink in _writers(topology, store_source(topology, name)):
                if sink.key_serde is UNKNOWN:
                    sink.key_serde = TEXT_KEY


def _writers(topology: Topology, source: SourceNode) -> list[SinkNode]:
    return [node for node in topology.nodes.values() if isinstance(node, SinkNode) and node.topic in source.topics]


def store_source(topology: Topology, store: str) -> SourceNode:
    """The source that feeds a store."""
    users = (node for node in topology.nodes.values() if isinstance(node, ProcessorNode) and store in node.stores)
    node = topology.nodes[next(users).name]
    while not isinstance(node, SourceNode):
        node = topology.nodes[node.parents[0]]
    return node


def depends_on_partitioner(part: SubTopology, topic: str) -> bool:
    """Whether joins or queries look for the keys of an input topic in a particular partition."""
    is_joined = any(topic in group and len(group) > 1 for group in part.copartition_groups)
    return topic not in part.repartition_sources and (is_joined or any(spec.is_queryable for spec in part.stores.values()))


def merged_inputs(topology: Topology, part: SubTopology, topics: Iterable[str]) -> dict[tuple[str, ...], ProcessorNode]:
    """For each set of several topics whose records reach an operator with local state, the first such operator."""
    sources = {topic: part.source_for(topic, topology) for topic in topics}
    upstream: dict[str, set[str]] = {}
    found: dict[tuple[str, ...], ProcessorNode] = {}
    for node in part.nodes:
        own = {topic for topic, source in sources.items() if source is node}
        upstream[node.name] = own.union(*(upstream[parent] for parent in node.parents))
        if isinstance(node, ProcessorNode) and node.stores and len(upstream[node.name]) > 1:
            found.setdefault(tuple(sorted(upstream[node.name])), node)
    return found


def merge_problem(topology: Topology, part: SubTopology, partition_counts: Mapping[str, int]) -> str | None:
    """Why these topics may put one key into different partitions. That is not an error, because their keys may be disjoint."""
    if len(set(partition_counts.values())) > 1:
        return "their partition counts differ: " + ", ".join(f"{topic} has {count}" for topic, count in partition_counts.items())
    sources = filter(None, (part.source_for(topic, topology) for topic in partition_counts))
    writers = [_writers(topology, one)[0] if topology.internal_topics.keys() & one.topics else None for one in sources]
    if max(partition_counts.values()) > 1 and len({sink and sink.partitioner for sink in writers}) > 1:
        custom = next(sink for sink in writers if sink and sink.partitioner)
        return f"only some of them use the partitioner that is set at {custom.location}"
    return None


def partitioner_problem(source: SourceNode, records: Iterable[RawRecord], partition_count: int) -> tuple[RawRecord, str] | None:
    """Return a record that the source's partitioner would have put elsewhere, and the fix."""
    keyed = {record.key[: -source.key_serde.window_suffix_bytes or None]: record for record in records if record.key}

    def misplaced(partitioner: KeyPartitioner) -> RawRecord | None:
        return next((record for key, record in keyed.items() if partitioner(key, partition_count) != record.partition), None)

    if (record := misplaced(source.partitioner)) is None:
        return None
    if (name := next((name for name, each in KEY_PARTITIONERS.items() if misplaced(each) is None), None)) is None:
        in_sql = "In SQL, run the query with CREATE ... AS SELECT, and read its result"
        return record, f"Pass the producer's function as partitioner= to the source, or repartition the records. {in_sql}"
    fit = "fit" if len(keyed) >= _KEYS_TO_IDENTIFY else "may fit"
    origin = ", the default of librdkafka and confluent-kafka" if name == "crc32" else ""
    return record, f"""The keys {fit} {name}{origin}: pass partitioner="{name}" to the source, or in SQL set PARTITIONER='{name}'"""
