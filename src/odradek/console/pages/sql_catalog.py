"""Reads what the SQL editor shows next to its text: the sources with their columns, the other topics, and the server's dialect."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

from odradek.base.sql_headers import OWN_CLIENT_HEADERS
from odradek.console.charts.column_types import is_number_type, is_time_type
from odradek.console.cluster.services import Service
from odradek.sql.language.dialect import DIALECT_SETTING, Dialect
from odradek.toolkit.display.platform_topics import has_state_suffix, is_platform_topic

_DIALECT_NAMES: Final = {"standard": "Standard (PostgreSQL)", "ksqldb": "ksqlDB"}
_TYPE_NAMES: Final = {"DECFLOAT": "NUMERIC", "TIME_US": "TIME", "TIMESTAMP_US": "TIMESTAMP", "TIMESTAMP_TZ": "TIMESTAMPTZ"}


class SourceColumn(NamedTuple):
    name: str
    type: str
    is_key: bool


class Source(NamedTuple):
    """`kind` is stream, table or view. `query_id` is the query that defines it, and `read_by` has the sources derived from it."""

    name: str
    kind: str
    topic: str
    columns: list[SourceColumn]
    query_id: str | None
    read_by: list[str]

    @property
    def has_time(self) -> bool:
        return any(is_time_type(column.type) for column in self.columns)

    @property
    def last_number(self) -> str | None:
        """The column that a chart shows by default."""
        return next((column.name for column in reversed(self.columns) if is_number_type(column.type)), None)

    @property
    def is_internal(self) -> bool:
        return self.name == "KSQL_PROCESSING_LOG"


class Catalog(NamedTuple):
    """`dialects` has the label of each value of the dialect setting. For ksqlDB, which lacks the setting, the only value is empty."""

    sources: list[Source]
    dialects: Mapping[str, str]
    default_dialect: str
    # The topics that no source declares. ksqlDB cannot query those, so it has none here.
    topics: list[str]

    def inputs_of(self, source: Source) -> list[str]:
        return [other.name for other in self.sources if source.name in other.read_by]


async def read_catalog(server: Service) -> Catalog:
    """Raises Failure."""
    body = {"ksql": "DESCRIBE STREAMS; DESCRIBE TABLES; SHOW PROPERTIES; SHOW TOPICS;"}
    streams, tables, listed, shown = await server.call("POST", "ksql", body=body, headers=OWN_CLIENT_HEADERS, is_quick=True)
    sources = list(map(_source, [*streams["sourceDescriptions"], *tables["sourceDescriptions"]]))
    sources.sort(key=lambda source: (source.is_internal, source.name))
    settings = {setting["name"]: setting.get("value") for setting in listed["properties"]}
    if DIALECT_SETTING not in settings:
        return Catalog(sources, {"": _DIALECT_NAMES["ksqldb"]}, "", [])
    default = Dialect.of(settings).settings[DIALECT_SETTING]
    undeclared = {topic["name"] for topic in shown["topics"]} - {source.topic for source in sources}
    topics = sorted(name for name in undeclared if not is_platform_topic(name, ()) and not has_state_suffix(name))
    return Catalog(sources, _DIALECT_NAMES | {default: f"{_DIALECT_NAMES[default]}, the server's default"}, default, topics)


def _source(described: Mapping[str, Any]) -> Source:
    columns = [SourceColumn(field["name"], _type_text(field["schema"]), field.get("type") == "KEY") for field in described["fields"]]
    kind = "view" if described.get("isView") else described["type"].lower()
    query_id = next((query["id"] for query in described.get("writeQueries", ())), None)
    return Source(described["name"], kind, described["topic"], columns, query_id, described.get("sourceConstraints", []))


class Dependency(NamedTuple):
    """A stream, table, view or topic, and the query that writes it, if any."""

    name: str
    query_id: str | None


def dependencies(query: Mapping[str, Any], queries: Sequence[Mapping[str, Any]]) -> dict[str, list[Dependency]]:
    """What a query reads, and what is computed from its result. The arguments are from SHOW QUERIES EXTENDED."""
    writers = {sink: each["id"] for each in queries for sink in each.get("sinks", ())}
    readers = [each for each in queries if not set(query.get("sinks", ())).isdisjoint(each.get("sources", ()))]
    return {
        "Reads": [Dependency(name, writers.get(name)) for name in query.get("sources", ())],
        "Read by": [Dependency(sink, each["id"]) for each in readers for sink in each.get("sinks", ())],
    }


def type_name(name: str) -> str:
    """The name under which users know a type of the REST API."""
    return _TYPE_NAMES.get(name, name).lower()


def _type_text(schema: Mapping[str, Any]) -> str:
    if schema["type"] == "ARRAY":
        return f"{_type_text(schema['memberSchema'])}[]"
    if schema["type"] == "STRUCT":
        return f"struct<{', '.join(field['name'] for field in schema['fields'])}>"
    return type_name(schema["type"])
