"""Runs one case as ksqlDB's test executor does: all statements first, and then each query over all of its input."""

import base64
import re
import traceback
from dataclasses import replace
from typing import NamedTuple

from odradek.client import Header
from odradek.sql.engines.streaming.environment import TopicInfo
from odradek.sql.errors import SqlError, SqlSyntaxError
from odradek.sql.language.formats.registry import MemoryRegistry
from odradek.sql.language.syntax.parser import parse_statement, split_statements
from odradek.sql.testing.engine import MemoryEngine, MemoryTopic
from odradek.streams import StreamsError
from tests.sql.validation import post_conditions, schemas
from tests.sql.validation.comparing import matches
from tests.sql.validation.records import Codec, split_window, with_window

# The functions that exist only in ksqlDB's test sources.
_JAVA_FUNCTIONS = re.compile(
    r"\b(test_udaf|test_udf|test_udtf|throwing_udtf|bad_udf|toStruct|whenCondition|whenResult|e2econ\w+|(generic_|mid_)?var_args?"
    r"|multi_arg|obj_col_arg|four_arg|five_arg)\s*\(",
    re.IGNORECASE,
)
_DEFAULT_PARTITIONS = 4


class Failure(NamedTuple):
    cause: str
    detail: str


class _Mismatch(Exception):
    pass


class _Engine(MemoryEngine):
    query_defaults = None

    @property
    def environment(self):
        return replace(super().environment, query_defaults=self.query_defaults)

    def produce(self, topic, key, value, timestamp, headers=()):
        """INSERT VALUES only writes to the topic, because the queries run afterwards."""
        self.append(topic, key, value, timestamp, headers)


def needs_java_function(case):
    return any(_JAVA_FUNCTIONS.search(statement) for statement in case.spec["statements"])


def differing_default(case, failure):
    """Name the listed default of persistent queries that explains a failure, if the case passes with ksqlDB's defaults."""
    if run_case(case, query_defaults=()) is not None:
        return None
    statements = " ".join(case.spec["statements"]).upper()
    if failure.cause == "post condition" and " JOIN " in statements and "_confluent-ksql-" in failure.detail:
        return "a join has other internal topics"
    if "EMIT FINAL needs a GRACE PERIOD" in failure.detail:
        return "EMIT FINAL needs a grace period"
    if failure.cause == "number of records" and " WINDOW " in statements:
        return "a window accepts a later record"
    return None


def run_case(case, query_defaults=None):
    """Return None if the case passes."""
    spec, expected = case.spec, case.spec.get("expectedException")
    try:
        # The mock registry of ksqlDB's tests accepts every schema.
        settings = {"ksql.service.id": "some.ksql.service.id", "ksql.arithmetic": "ksqldb", **spec.get("properties", {})}
        engine = _Engine(settings, registry=MemoryRegistry(checks_compatibility=False))
        engine.query_defaults = query_defaults
        _run(engine, spec)
        if expected is not None:
            return Failure("no error", f"expected: {expected.get('message')}")
        _check_outputs(engine, spec)
    except _Mismatch as mismatch:
        logged = [f"processing log: {each.message} {each.causes}" for each in engine.failures[:2]]
        return Failure(mismatch.args[0], "\n".join([mismatch.args[1], *logged]))
    except (SqlError, StreamsError) as error:
        if expected is None:
            return Failure("unexpected error", str(error))
        if expected.get("message", "") not in str(error):
            return Failure("another error message", f"expected: {expected['message']}\nactual:   {error}")
        return None
    except Exception:
        return Failure("crash", "".join(reversed(traceback.format_exc(-3).splitlines(keepends=True))))
    if different := post_conditions.differences(engine, spec.get("post", {})):
        return Failure("post condition", "\n".join(f"{what}: expected {wanted}, actual {actual}" for what, wanted, actual in different))
    return None


def _run(engine, spec):
    for topic in spec.get("topics", []):
        # An entry without a partition count only supplies schemas, and the statements create its topic.
        if "partitions" in topic:
            engine.topics[topic["name"]] = MemoryTopic(TopicInfo(topic["partitions"], topic.get("replicas", 1)))
        schemas.register(engine, topic)
    # Positions in the expected messages count one line for each statement.
    for piece in split_statements("\n".join(spec["statements"])):
        try:
            statement = parse_statement(piece, types=engine.catalog.types)
        except SqlSyntaxError as error:
            raise SqlSyntaxError(f"Failed to prepare statement: {error.message}\nStatement: {piece.text}") from error
        properties = getattr(statement, "properties", {})
        if not hasattr(statement, "query") and "KAFKA_TOPIC" in properties and "PARTITIONS" not in properties:
            engine.topics.setdefault(properties["KAFKA_TOPIC"].value, MemoryTopic(TopicInfo(_DEFAULT_PARTITIONS, 1)))
        engine.execute(statement)
    inputs = [_append(engine, record) for record in spec.get("inputs", [])]
    input_topics = {record.topic for record in inputs}
    for query in engine.queries.values():
        stored = [record for topic in query.inputs if topic not in input_topics for record in engine.topics[topic].records]
        for record in [record for record in inputs if record.topic in query.inputs] + stored:
            engine.pipe(query, record)


def _source(engine, topic):
    source = next((source for source in engine.catalog.sources.values() if source.topic == topic), None)
    if source is None:
        raise _Mismatch("unknown topic", topic)
    return source


def _headers(record):
    return [Header(each["KEY"], None if each["VALUE"] is None else base64.b64decode(each["VALUE"])) for each in record.get("headers", [])]


def _append(engine, record):
    source = _source(engine, record["topic"])
    key = with_window(Codec(engine, source, True).encode(record.get("key")), record.get("window"))
    value = Codec(engine, source, False).encode(record.get("value"))
    return engine.append(source.topic, key, value, record.get("timestamp", 0), _headers(record))


def _check_outputs(engine, spec):
    outputs = spec.get("outputs", [])
    for topic in dict.fromkeys(record["topic"] for record in outputs):
        source, expected = _source(engine, topic), [record for record in outputs if record["topic"] == topic]
        keys, values, actual = Codec(engine, source, True), Codec(engine, source, False), []
        for record in engine.topics[topic].records:
            key, window = split_window(record.key, source.window)
            actual.append((keys.decode(key), window, values.decode(record.value), record.timestamp_ms, list(record.headers)))
        if len(actual) != len(expected):
            raise _Mismatch(
                "number of records", f"{topic}: expected {len(expected)}, actual {len(actual)}: {[each[:4] for each in actual]}"
            )
        for number, ((key, window, value, timestamp, headers), wanted) in enumerate(zip(actual, expected, strict=True)):
            wanted_window = wanted.get("window") and (wanted["window"]["start"], wanted["window"]["end"], wanted["window"]["type"].upper())
            compared = [
                ("key", matches(key, wanted.get("key")), wanted.get("key"), key),
                ("window", window == wanted_window, wanted_window, window),
                ("value", matches(value, wanted.get("value")), wanted.get("value"), value),
                ("timestamp", wanted.get("timestamp", timestamp) == timestamp, wanted.get("timestamp"), timestamp),
                ("headers", "headers" not in wanted or headers == _headers(wanted), wanted.get("headers"), headers),
            ]
            for what, is_equal, first, second in compared:
                if not is_equal:
                    raise _Mismatch(f"record {what}", f"{topic}[{number}]: expected {first!r}\nactual {second!r}")
