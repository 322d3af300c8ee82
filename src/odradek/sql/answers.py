"""Presents ksqlDB's JSON answers as a message and a table. The engine and the HTTP client share this, so both show the same."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final, TypeAlias

from odradek.base.sql_labels import sql_label
from odradek.base.units import duration_text
from odradek.sql.json_values import type_text
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import STRING
from odradek.sql.results import Answer

Entity: TypeAlias = dict[str, Any]
_Table: TypeAlias = tuple[str, Iterable[Sequence[object]]]

# Programs unpack whole rows, so a released statement keeps its columns. Further ones appear with EXTENDED.
_PLAIN_COLUMN_COUNTS: Final = {"views": 5, "database_sources": 7, "database_source": 5, "sinks": 6}
# A plain listing also has this column. It follows the released ones, so that they keep their positions in both forms.
_PLAIN_LAST_COLUMN: Final = "LAST_CHECK"
# The standard dialect adds this key. The JSON has the stored names in both dialects, but its table shows them as the dialect does.
DIALECT_KEY: Final = "dialect"
# The kinds of JSON that describe SQL's own objects, and their keys that hold names.
_KINDS_WITH_NAMES: Final = frozenset(
    {"streams", "tables", "views", "database_sources", "database_source", "sinks", "sink", "plain_view", "indexes", "queries"}
    | {"sourceDescription", "source_descriptions", "queryDescription", "query_descriptions"}
)
_NAME_KEYS: Final = frozenset({"name", "view", "columns", "relation", "sources", "sinks", "plainViews", "sourceConstraints", "timestamp"})


def answer_of(tag: str, entity: Entity | None) -> Answer:
    if entity is None:
        return Answer(tag=tag)
    kind, warnings = entity["@type"], [one["message"] for one in entity.get("warnings", ())]
    if kind not in _TABLES:
        return Answer(tag=tag, entity=entity, message=_message(entity), warnings=warnings)
    names, rows = _TABLES[kind](with_shown_names(entity))
    columns = tuple(Column(name, STRING) for name in names.split())
    count = len(columns) if entity.get("extended") else _PLAIN_COLUMN_COUNTS.get(kind, len(columns))
    positions = [position for position, column in enumerate(columns) if position < count or column.name == _PLAIN_LAST_COLUMN]
    columns = tuple(columns[position] for position in positions)
    texts = [tuple(_text(row[position]) for position in positions if position < len(row)) for row in rows]
    return Answer(tag=tag, entity=entity, columns=columns, rows=texts, warnings=warnings)


def with_shown_names(entity: Entity) -> Entity:
    """Return the JSON with the names of its dialect, for display."""
    if DIALECT_KEY not in entity or entity["@type"] not in _KINDS_WITH_NAMES:
        return entity
    return {key: _shown(value, is_name=key in _NAME_KEYS) for key, value in entity.items()}


def _shown(value: Any, *, is_name: bool) -> Any:
    if isinstance(value, dict):
        return {key: _shown(member, is_name=key in _NAME_KEYS) for key, member in value.items()}
    if isinstance(value, list):
        return [_shown(item, is_name=is_name) for item in value]
    return sql_label(value) if is_name and isinstance(value, str) else value


def _text(value: object) -> str | None:
    if isinstance(value, list):
        return ", ".join(map(str, value))
    return None if value is None else str(value).lower() if isinstance(value, bool) else str(value)


def _message(entity: Entity) -> str:
    match entity["@type"]:
        case "currentStatus":
            return str(entity["commandStatus"]["message"])
        case "terminate_query":
            return "Query terminated."
        case "connector_info":
            return f"Created connector {entity['info']['name']}"
        case "drop_connector":
            return f"Dropped connector {entity['connectorName']}"
        case "assert_topic" | "assert_schema":
            return "The assertion holds."
    return str(entity.get("message", ""))


def _listed(key: str, names: str, *fields: str) -> Callable[[Entity], _Table]:
    return lambda entity: (names, ([one.get(field) for field in fields] for one in entity[key]))


def _fields(fields: list[Entity]) -> Iterable[Sequence[object]]:
    for one in fields:
        note = {"KEY": " (key)", "HEADER": " (header)"}.get(one.get("type", ""), "")
        yield one["name"], type_text(one["schema"]) + note


def _source(source: Entity) -> Iterable[Sequence[object]]:
    yield from _fields(source["fields"])
    if "watermark" in source:
        yield "(watermark)", source["watermark"]
    if not source["extended"]:
        return
    for key in (
        "type",
        "isView",
        "windowType",
        "topic",
        "partitions",
        "replication",
        "keyFormat",
        "valueFormat",
        "timestamp",
        "sourceConstraints",
        "sinks",
    ):
        if source.get(key):
            yield f"({key})", source[key]
    for key in ("readQueries", "writeQueries"):
        yield from ((f"({key})", f"{query['id']} {query['state']}") for query in source[key])
    for group in source["queryOffsetSummaries"]:
        for topic in group["topicSummaries"]:
            lag = sum(one["logEndOffset"] - max(one["consumerOffset"], one["logStartOffset"]) for one in topic["offsets"])
            yield "(lag)", f"{lag} in {topic['kafkaTopic']}"
    yield "(statement)", source["statement"]


def _query(query: Entity) -> Iterable[Sequence[object]]:
    lines = [f"{query['id']}: {query['state']}"] if query.get("state") else []
    if "ageSeconds" in query:
        lines.append(f"User: {query['user'] or 'none'}, pid: {query['pid'] or 'none'}, age: {query['ageSeconds']} s")
    lines += ["Columns: " + ", ".join(f"{name} {kind}" for name, kind in _fields(query["fields"])), *query["executionPlan"].splitlines()]
    if "watermark" in query:
        lines.append(f"Watermark: {query['watermark']}")
    lines += [f"Error: {one['errorMessage']}" for one in query["queryErrors"]]
    return [(line,) for line in lines]


def _function(entity: Entity) -> _Table:
    def signature(one: Entity) -> str:
        arguments = (f"{each['name']} {each['type']}{'...' if each['isVariadic'] else ''}".strip() for each in one["arguments"])
        return f"{entity['name']}({', '.join(arguments)})"

    rows = [(signature(one), one["returnType"], one["description"] or entity["description"]) for one in entity["functions"]]
    return "SIGNATURE RETURNS DESCRIPTION", rows


def _connector(entity: Entity) -> _Table:
    status = entity["status"]
    parts = [("connector", status["connector"]), *((f"task {task['id']}", task) for task in status["tasks"])]
    return "PART STATE WORKER ERROR", ((name, one["state"], one.get("worker_id"), one.get("trace")) for name, one in parts)


def _topics(entity: Entity) -> _Table:
    extra = ("consumerCount", "consumerGroupCount") if entity["@type"].endswith("extended") else ()
    rows = ((one["name"], len(one["replicaInfo"]), max(one["replicaInfo"], default=0), *map(one.get, extra)) for one in entity["topics"])
    return "TOPIC PARTITIONS REPLICAS" + (" CONSUMERS GROUPS" if extra else ""), rows


def _views(entity: Entity) -> _Table:
    views = [*entity["views"], *({"name": name, "state": "NOT MATERIALIZED"} for name in entity.get("plainViews", ()))]
    fields = ["name", "topic", "state", "lag", "backfillPercent"]
    fields += ["stalenessSeconds", "delaySeconds", "cpuSeconds", "stateBytes", "consistency"]
    names = "NAME TOPIC STATE LAG BACKFILL_PERCENT STALENESS_SECONDS DELAY_SECONDS CPU_SECONDS STATE_BYTES CONSISTENCY"
    return names, (list(map(one.get, fields)) for one in views)


def _time_left(entry: Entity) -> list[str]:
    seconds = entry.get("snapshotSecondsLeft")
    return [f"about {duration_text(seconds * 1_000)} left"] if seconds else []


def _database_source(entity: Entity) -> _Table:
    """The first row is the source itself."""
    source = entity["source"]
    details = [source["url"], f"connector {source['connector']}", *_time_left(source)]
    if source["retainedWalBytes"] is not None:
        details.append(f"{source['retainedWalBytes']:,} bytes of WAL retained")
    rows = [
        (source["name"], source["state"], source["snapshotPercent"], ", ".join(details), source["problem"], source.get("stalenessSeconds"))
    ]
    rows += [
        (
            table["name"],
            table["state"],
            table["snapshotPercent"],
            ", ".join([f"topic {table['topic']}", *_time_left(table)]),
            table["problem"],
            table.get("stalenessSeconds"),
        )
        for table in source["tables"]
    ]
    return "NAME STATE SNAPSHOT_PERCENT DETAILS PROBLEM STALENESS_SECONDS", rows


def _record_layout(entity: Entity) -> _Table:
    rows = [
        (
            column["name"],
            column["field"],
            column.get("type", {}).get("kind", "string"),
            column.get("encoding", "plain"),
            column.get("problem"),
        )
        for column in entity["layout"]["columns"]
    ]
    return "COLUMN FIELD KIND ENCODING PROBLEM", rows


def _sink(entity: Entity) -> _Table:
    """The first row is the sink itself."""
    sink = entity["sink"]
    rows = [(sink["name"], sink["url"], sink["state"], sink["stalenessSeconds"], sink["lag"], sink["problem"])]
    rows += [(table["relation"], table["target"], table["state"], None, table["lag"], table["problem"]) for table in sink["tables"]]
    return "NAME TARGET STATE STALENESS_SECONDS LAG PROBLEM", rows


_SOURCES: Final = ("NAME TOPIC KEY_FORMAT VALUE_FORMAT WINDOWED", "name", "topic", "keyFormat", "valueFormat", "isWindowed")
_TABLES: Final[dict[str, Callable[[Entity], _Table]]] = {
    "streams": _listed("streams", *_SOURCES),
    "tables": _listed("tables", *_SOURCES),
    "views": _views,
    "database_sources": _listed(
        "sources",
        "NAME URL STATE TABLES SNAPSHOT_PERCENT RETAINED_WAL_BYTES PROBLEM STALENESS_SECONDS",
        *("name", "url", "state", "tableCount", "snapshotPercent", "retainedWalBytes", "problem", "stalenessSeconds"),
    ),
    "database_source": _database_source,
    "sinks": _listed(
        "sinks",
        "NAME RELATION URL STATE STALENESS_SECONDS PROBLEM TABLES LAG CONNECTOR OWNER LAST_CHECK REPAIRS",
        *("name", "relation", "url", "state", "stalenessSeconds", "problem", "tableCount", "lag", "connector", "owner", "lastCheck"),
        "repairs",
    ),
    "sink": _sink,
    "record_layout": _record_layout,
    "plain_view": lambda entity: ("FIELD TYPE", [*_fields(entity["fields"]), ("(query)", entity["definition"])]),
    "drop_plan": _listed("effects", "ACTION KIND NAME", "action", "kind", "name"),
    "indexes": _listed("indexes", "NAME VIEW COLUMNS", "name", "view", "columns"),
    "queries": _listed("queries", "ID TYPE STATE SINK STATEMENT", "id", "queryType", "state", "sinks", "queryString"),
    "function_names": _listed("functions", "NAME TYPE CATEGORY", "name", "type", "category"),
    "properties": _listed("properties", "NAME VALUE", "name", "value"),
    "variables": _listed("variables", "NAME VALUE", "name", "value"),
    "connector_list": _listed("connectors", "NAME TYPE CLASS STATE", "name", "type", "className", "state"),
    "connector_plugins_list": _listed("connectorsPlugins", "CLASS TYPE VERSION", "className", "type", "version"),
    "kafka_topics": _topics,
    "kafka_topics_extended": _topics,
    "type_list": lambda entity: ("NAME TYPE", ((name, type_text(schema)) for name, schema in entity["types"].items())),
    "sourceDescription": lambda entity: ("FIELD TYPE", _source(entity["sourceDescription"])),
    "source_descriptions": lambda entity: (
        "SOURCE FIELD TYPE",
        ((source["name"], *row) for source in entity["sourceDescriptions"] for row in _source(source)),
    ),
    "queryDescription": lambda entity: ("PLAN", _query(entity["queryDescription"])),
    "query_descriptions": lambda entity: ("PLAN", (row for query in entity["queryDescriptions"] for row in _query(query))),
    "describe_function": _function,
    "connector_description": _connector,
}
