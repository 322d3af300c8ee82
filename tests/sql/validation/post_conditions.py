"""Checks the `post` section of a case: the catalog, and the topics with their formats and schemas."""

import re

from odradek.sql.engines.streaming.serdes import FormatSerde
from odradek.sql.language.catalog.model import WindowInfo
from odradek.sql.language.syntax.parser import parse_statement
from odradek.sql.runtime.ddl.declarations import declared_schema
from odradek.streams.serdes.windowed import SessionWindowedSerde, TimeWindowedSerde
from odradek.streams.topology.nodes import SinkNode
from tests.sql.validation import schemas


def differences(engine, post):
    """Yield what was compared, the expected value and the actual one, wherever they differ."""
    compared = [each for source in post.get("sources", []) for each in _source(engine, source)]
    topics, known = post.get("topics", {}), _known_topics(engine)
    if "blacklist" in topics:
        compared.append(("forbidden topics", [], [name for name in known if re.search(topics["blacklist"], name)]))
    for topic in topics.get("topics", []):
        compared += _topic(engine, topic, known)
    return [each for each in compared if each[1] != each[2]]


def _features(spec):
    return ["UNWRAP_SINGLES"] if spec.unwrap and spec.name in ("JSON", "JSON_SR", "AVRO") else []


def _source(engine, expected):
    name, source = expected["name"], engine.catalog.sources.get(expected["name"])
    if source is None:
        yield "source", name, None
        return
    yield f"type of {name}", expected["type"].upper(), source.kind
    if "schema" in expected:
        columns = parse_statement(f"CREATE STREAM S ({expected['schema'].replace('PRIMARY KEY', 'KEY')});").columns
        yield f"schema of {name}", str(declared_schema(columns, "STREAM")), str(source.schema)
    if key := expected.get("keyFormat"):
        yield f"key format of {name}", key.get("format", source.key_format.name), source.key_format.name
        yield f"window of {name}", WindowInfo(key["windowType"], key.get("windowSize")) if key.get("windowType") else None, source.window
    actual = {
        "valueFormat": source.value_format.name,
        "keyFeatures": _features(source.key_format),
        "valueFeatures": _features(source.value_format),
        "isSource": source.is_read_only,
    }
    yield from ((f"{what} of {name}", expected[what], value) for what, value in actual.items() if expected.get(what) is not None)


def _known_topics(engine):
    """Return the key format, window and value format of each topic. A format is None if it is not one of the SQL formats."""
    known = {source.topic: (source.key_format, source.window, source.value_format) for source in engine.catalog.sources.values()}
    for query in engine.queries.values():
        topology = query.runnable.app.topology()
        sinks = [node for node in topology.nodes.values() if isinstance(node, SinkNode) and node.topic in topology.internal_topics]
        holders = {topology.topic_name(sink.topic): sink for sink in sinks}
        holders |= {topology.changelog_topic(name): store for name, store in topology.stores.items()}
        for topic, holder in holders.items():
            key, window = holder.key_serde, None
            if isinstance(key, TimeWindowedSerde | SessionWindowedSerde):
                key, window = (
                    key.inner,
                    WindowInfo("TUMBLING", key.size_ms) if isinstance(key, TimeWindowedSerde) else WindowInfo("SESSION"),
                )
            known[topic] = key.spec, window, holder.value_serde.spec if isinstance(holder.value_serde, FormatSerde) else None
    return known


def _described(spec):
    return spec and {"format": spec.name, "properties": dict(spec.properties), "features": _features(spec)}


def _expected(node):
    # Protobuf wrappers are always read as nullable values, so there is no property for it.
    properties = {name: value for name, value in node.get("properties", {}).items() if name != "unwrapPrimitives"}
    return {"format": node["format"], "properties": properties, "features": node.get("features", [])}


def _topic(engine, expected, known):
    name = expected["name"]
    if name not in known:
        yield "topic", name, sorted(known)
        return
    key, window, value = known[name]
    yield f"key format of {name}", _expected(expected["keyFormat"]), _described(key)
    yield f"value format of {name}", _expected(expected["valueFormat"]), _described(value)
    info = expected["keyFormat"].get("windowInfo")
    size = info and info.get("size")
    size_ms = None if size is None else int(size * 1000)
    yield f"window of {name}", info and (info["type"] == "SESSION", size_ms), window and (window.type == "SESSION", window.size_ms)
    if "partitions" in expected and name in engine.topics:
        yield f"partitions of {name}", expected["partitions"], engine.topics[name].info.partitions
    for part in ("key", "value"):
        if (schema := expected.get(f"{part}Schema")) is not None:
            yield f"{part} schema of {name}", schema, schemas.latest_schema(engine, f"{name}-{part}")
