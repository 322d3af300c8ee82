"""Reads what the SQL editor shows next to its text: the sources with their columns, the other topics, and the server's dialect."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

from odradek.base.sql_headers import OWN_CLIENT_HEADERS
from odradek.console.charts.column_types import is_number_type, is_time_type
from odradek.console.cluster.platform_topics import may_be_platform_topic
from odradek.console.cluster.services import Service
from odradek.sql.language.dialect import DIALECT_SETTING, Dialect

_DIALECT_NAMES: Final = {"standard": "Standard (PostgreSQL)", "ksqldb": "ksqlDB"}
_TYPE_NAMES: Final = {"DECFLOAT": "NUMERIC", "TIME_US": "TIME", "TIMESTAMP_US": "TIMESTAMP", "TIMESTAMP_TZ": "TIMESTAMPTZ"}


class SourceColumn(NamedTuple):
    name: str
    type: str
    is_key: bool


class Source(NamedTuple):
    """`kind` is stream, table or view. `query_id` is the query that defines it, and `read_by` has the sources derived from it.

    `sinks` are the sinks that copy it. `readers` has the ids of the queries that read it, by the source that they write.
    """

    name: str
    kind: str
    topic: str
    columns: list[SourceColumn]
    query_id: str | None
    read_by: list[str]
    sinks: list[str]
    readers: Mapping[str, str]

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


# For a server that does not respond. An empty dialect is not sent.
UNKNOWN_CATALOG: Final = Catalog([], {"": "The server's default"} | _DIALECT_NAMES, "", [])


async def read_catalog(server: Service) -> Catalog:
    """Raises Failure."""
    sources = await read_sources(server)
    body = {"ksql": "SHOW PROPERTIES; SHOW TOPICS;"}
    listed, shown = await server.call("POST", "ksql", body=body, headers=OWN_CLIENT_HEADERS, is_quick=True)
    settings = {setting["name"]: setting.get("value") for setting in listed["properties"]}
    if DIALECT_SETTING not in settings:
        return Catalog(sources, {"": _DIALECT_NAMES["ksqldb"]}, "", [])
    default = Dialect.of(settings).settings[DIALECT_SETTING]
    undeclared = {topic["name"] for topic in shown["topics"]} - {source.topic for source in sources}
    topics = sorted(name for name in undeclared if not may_be_platform_topic(name))
    return Catalog(sources, _DIALECT_NAMES | {default: f"{_DIALECT_NAMES[default]}, the server's default"}, default, topics)


async def read_plain_views(server: Service) -> list[str]:
    """The names of the views that are not materialized. ksqlDB lacks the statement. Raises Failure."""
    found = await server.call("POST", "ksql", body={"ksql": "SHOW VIEWS;"}, headers=OWN_CLIENT_HEADERS, accepted=(400,), is_quick=True)
    return list(found[0].get("plainViews", ())) if isinstance(found, list) else []


async def read_sources(server: Service) -> list[Source]:
    """Raises Failure."""
    body = {"ksql": "DESCRIBE STREAMS; DESCRIBE TABLES;"}
    streams, tables = await server.call("POST", "ksql", body=body, headers=OWN_CLIENT_HEADERS, is_quick=True)
    sources = map(_source, [*streams["sourceDescriptions"], *tables["sourceDescriptions"]])
    return sorted(sources, key=lambda source: (source.is_internal, source.name))


def _source(described: Mapping[str, Any]) -> Source:
    columns = [SourceColumn(field["name"], _type_text(field["schema"]), field.get("type") == "KEY") for field in described["fields"]]
    kind = "view" if described.get("isView") else described["type"].lower()
    query_id = next((query["id"] for query in described.get("writeQueries", ())), None)
    read_by, sinks = described.get("sourceConstraints", []), described.get("sinks", [])
    readers = [(written, query["id"]) for query in described.get("readQueries", ()) for written in query.get("sinks", ())]
    return Source(described["name"], kind, described["topic"], columns, query_id, read_by, sinks, dict(readers))


class Dependency(NamedTuple):
    """`kind` is relation, topic or sink. A relation has the query that writes it, if any."""

    kind: str
    name: str
    query_id: str | None = None


def dependencies(query: Mapping[str, Any], sources: Sequence[Source]) -> dict[str, list[Dependency]]:
    """What a query reads, and what is computed or copied from its result. `query` is from SHOW QUERIES EXTENDED."""
    writers = {source.name: source.query_id for source in sources}
    read_names = query.get("sources", ())
    declared_topics = {source.topic for source in sources if source.name in read_names}
    reads = [Dependency("relation", name, writers.get(name)) for name in read_names]
    reads += [Dependency("topic", topic) for topic in query.get("view", {}).get("sourceTopics", ()) if topic not in declared_topics]
    read_by = []
    for result in sources:
        if result.name in query.get("sinks", ()):
            readers = {name: writers.get(name) for name in result.read_by} | dict(result.readers)
            read_by += [Dependency("relation", name, query_id) for name, query_id in readers.items()]
            read_by += [Dependency("sink", name) for name in result.sinks]
    return {"Reads": reads, "Read by": read_by}


def type_name(name: str) -> str:
    """The name under which users know a type of the REST API."""
    return _TYPE_NAMES.get(name, name).lower()


def _type_text(schema: Mapping[str, Any]) -> str:
    if schema["type"] == "ARRAY":
        return f"{_type_text(schema['memberSchema'])}[]"
    if schema["type"] == "STRUCT":
        return f"struct<{', '.join(field['name'] for field in schema['fields'])}>"
    return type_name(schema["type"])
