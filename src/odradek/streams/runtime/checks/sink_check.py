"""Prepares the output topics at a worker's start: it creates those of tables, and warns of others that do not exist."""

from __future__ import annotations

import logging
from functools import partial

from odradek.base.error_codes import ErrorCode
from odradek.client import AdminClient, BrokerError, NewTopic
from odradek.streams.processors import stateless, tables
from odradek.streams.runtime.error_handling import ensure_dead_letter_topic
from odradek.streams.settings import DEAD_LETTER_TOPIC, LATE_TOPIC, REPLICATION_FACTOR, StreamsSettings
from odradek.streams.topology.nodes import Node, ProcessorNode, SinkNode
from odradek.streams.topology.topology import Topology

log = logging.getLogger("odradek.streams")


async def check_sinks(admin: AdminClient, settings: StreamsSettings, topology: Topology) -> None:
    """A missing topic is not an error, because the broker may create it on the first write."""
    await ensure_dead_letter_topic(admin, settings)
    if names := sorted(output_topics(topology, settings)):
        for name, topic in (await admin.describe_topics(names)).topics.items():
            if not topic.partitions:
                log.warning("an output topic does not exist; create it unless the broker does so automatically", extra={"topic": name})


async def create_table_outputs(admin: AdminClient, settings: StreamsSettings, topology: Topology) -> None:
    """Create these topics before the broker does so with its default retention, which would delete rows. Raises ClientError."""
    if not (policies := table_outputs(topology)):
        return
    for name, topic in (await admin.describe_topics(sorted(policies))).topics.items():
        if topic.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            compacted = NewTopic(replication_factor=settings[REPLICATION_FACTOR], settings={"cleanup.policy": policies[name]})
            error = (await admin.create_topics({name: compacted})).refused.get(name)
            if error is None:
                log.info("created the output topic of a table", extra={"topic": name})
            elif not (isinstance(error, BrokerError) and error.code == ErrorCode.TOPIC_ALREADY_EXISTS):
                raise error


def output_topics(topology: Topology, settings: StreamsSettings) -> set[str]:
    """The topics that the program names, without the internal ones."""
    return {str(sink.topic) for sink in _named_sinks(topology)}.union(filter(None, [settings[DEAD_LETTER_TOPIC], settings[LATE_TOPIC]]))


def table_outputs(topology: Topology) -> dict[str, str]:
    """The `cleanup.policy` of each topic that receives only a table's updates. Windows also expire, because their keys never recur."""
    sinks = _named_sinks(topology)
    of_streams = {sink.topic for sink in sinks if not _has_table_updates(topology, sink)}
    of_tables = [sink for sink in sinks if sink.topic not in of_streams]
    return {str(sink.topic): "compact,delete" if sink.key_serde.window_suffix_bytes else "compact" for sink in of_tables}


def _named_sinks(topology: Topology) -> list[SinkNode]:
    sinks = [node for node in topology.nodes.values() if isinstance(node, SinkNode)]
    return [sink for sink in sinks if isinstance(sink.topic, str) and sink.topic not in topology.internal_topics]


def _has_table_updates(topology: Topology, node: Node) -> bool:
    """After a filter or a new key, the latest record of a key no longer replaces the earlier ones."""
    parent = topology.nodes[node.parents[0]]
    if len(node.parents) > 1 or not isinstance(parent, ProcessorNode):
        return False
    function = parent.operator.func if isinstance(parent.operator, partial) else parent.operator
    return function is tables.to_stream or (function in (stateless.map_values, stateless.peek) and _has_table_updates(topology, parent))
