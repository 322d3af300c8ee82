"""Sends the rows of a source that has gained partitions back to the partitions that have their state."""

from __future__ import annotations

from typing import Any, NamedTuple

from odradek.sql.engines.streaming.flow import Assembly, StreamFlow
from odradek.sql.engines.streaming.serdes import StateSerde
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.plan import Read
from odradek.sql.language.syntax.formatting import quoted_if_needed
from odradek.streams import Stream
from odradek.streams.dsl.graph import RepartitionStep
from odradek.streams.records import RawRecord
from odradek.streams.topology.key_partitioners import key_partitioner


class Realignment(NamedTuple):
    """The partition counts of a query's state and of its source topic, and how the topic's producers place keys."""

    state_partitions: int
    source_partitions: int
    partitioner: str


def realigned(assembly: Assembly, step: Read, flow: StreamFlow, realignment: Realignment) -> StreamFlow:
    """Add a repartition topic. It takes no generated names, because those of the query's stores must stay the same."""
    count, place, chosen = realignment.state_partitions, key_partitioner(realignment.partitioner), 0
    key_serde = assembly.key_serde(step.shape)

    def choose(record: RawRecord) -> None:
        """The key's original bytes decide, since serializing it again may give others."""
        nonlocal chosen
        if record.key is None:
            chosen = record.partition % count
            return
        key = record.key[: len(record.key) - key_serde.window_suffix_bytes]
        if count > 1 and not any(place(key, one) == record.partition for one in range(realignment.source_partitions, count - 1, -1)):
            raise SqlError(
                f"The partitioner {realignment.partitioner} does not put the key {key[:100]!r} into partition {record.partition}, so its "
                "state cannot be found. Declare the producers' PARTITIONER with "
                f"CREATE OR REPLACE {step.source.kind} {quoted_if_needed(step.source.name)}."
            )
        chosen = place(key, count)

    flow.chain.add(line := f"{flow.chain.bind(choose)}(context.record)")
    flow.chain.add_for_null(line)
    stream, topic = assembly.stream(flow, f"{step.id}-Realign"), f"{step.id}-Realign-repartition"
    through = RepartitionStep(
        f"{topic}-source", topic, f"{topic}-sink", None, key_serde, StateSerde(flow.layout), count, lambda *_: chosen, is_optimizable=False
    )
    stream.graph.add(stream.step, through)
    return StreamFlow(Stream[Any, Any](stream.graph, through, None, None, frozenset([through.name])), flow.layout)
