"""The operator that serializes results and appends them to the task's output."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import lru_cache
from typing import Any

from odradek.client import partition_of_key
from odradek.streams.errors import SerializationError
from odradek.streams.processors.node import NodeContext, Process
from odradek.streams.serdes.serde import SerdeUse
from odradek.streams.topology.nodes import SinkNode

_DYNAMIC_TOPICS_CACHED = 1024


def sink(spec: SinkNode, node: NodeContext) -> Process:
    """A sink has no children, so it passes its failures to the error handlers itself."""
    choose_topic: Any = spec.topic
    if isinstance(choose_topic, str):
        return _topic_sink(spec, node, node.topic_name(choose_topic))
    sink_for = lru_cache(_DYNAMIC_TOPICS_CACHED)(lambda topic: _topic_sink(spec, node, topic))
    metadata = node.context.metadata

    def process(key: Any, value: Any) -> None:
        try:
            topic = choose_topic(key, value, metadata())
            if not isinstance(topic, str):
                raise TypeError(f"the topic function must return a str, not {topic!r:.60}")
            sink_for(topic)(key, value)
        except Exception as error:
            node.handle(error)

    return process


def _topic_sink(spec: SinkNode, node: NodeContext, topic: str) -> Process:
    context = node.context
    # A custom serde may return any buffer, which compiled code would reject as `bytes`.
    output: list[Any] = context.output
    encode_key: Any = spec.key_serde.encoder(SerdeUse(topic, True, context))
    encode_value: Any = spec.value_serde.encoder(SerdeUse(topic, False, context))
    choose_partitions = _partitioner(spec, node, topic)

    def process(key: Any, value: Any) -> None:
        # A serde may add headers, which belong to this output only.
        headers = context.headers
        try:
            key_bytes = None if key is None else encode_key(key)
            value_bytes = None if value is None else encode_value(value)
        except Exception as error:
            node.handle(error, SerializationError, node.environment.on_serialization_error)
        else:
            if choose_partitions is None:
                output.append((topic, None, key_bytes, value_bytes, context.timestamp, context.headers, context.record))
            else:
                try:
                    for partition in choose_partitions(key, value, key_bytes):
                        output.append((topic, partition, key_bytes, value_bytes, context.timestamp, context.headers, context.record))  # noqa: PERF401
                except Exception as error:
                    node.handle(error)
        context.headers = headers

    return process


def _partitioner(spec: SinkNode, node: NodeContext, topic: str) -> Callable[[Any, Any, Any], Iterable[Any]] | None:
    custom: Any = spec.partitioner
    partition_count = node.environment.partition_count
    # As in Java, a repartition topic is partitioned by the whole windowed key.
    suffix_bytes = spec.key_serde.window_suffix_bytes if node.topic_name(str(spec.topic)) == str(spec.topic) else 0

    by_key: Any = spec.key_partitioner

    def by_inner_key(key: Any, value: Any, key_bytes: Any) -> Iterable[Any]:
        if key_bytes is None:
            return (None,)
        data: bytes = key_bytes if type(key_bytes) is bytes else bytes(key_bytes)
        inner, count = data[: len(data) - suffix_bytes], partition_count(topic)
        return (partition_of_key(inner, count) if by_key is None else by_key(inner, count),)

    if custom is None:
        return by_inner_key if suffix_bytes or spec.key_partitioner else None

    def by_function(key: Any, value: Any, key_bytes: Any) -> Iterable[Any]:
        count = partition_count(topic)
        chosen = custom(topic, key, value, count)
        if chosen is None:
            return (None,)
        partitions = [chosen] if isinstance(chosen, int) else sorted(set(chosen))
        if not partitions:
            node.drop("no-partition")
        elif partitions[0] < 0 or partitions[-1] >= count:
            raise ValueError(f"the partitioner returned {chosen!r}, but topic {topic} has {count} partitions")
        return partitions

    return by_function
