"""Resolves `connector.class` to a connector class.

The built-in connectors are listed in BUILT_IN. Installed packages register theirs with entry points:

    [project.entry-points."odradek.connectors"]
    hits = "my_package.hits:Hits"

A connector matches its entry point name, its class name and its aliases. As in Kafka, the package and the `Connector` suffix are optional.

Connectors are imported lazily, so a worker that only copies files needs no database library.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Mapping
from difflib import get_close_matches
from importlib import import_module
from typing import Any, Final, NamedTuple, final

from odradek.base.errors import OdradekError
from odradek.connect.plugin.connector import Connector, SinkConnector, SourceConnector
from odradek.connect.plugin.upgrades import FORMER_CLASS_NAMES

log = logging.getLogger("odradek.connect")

ENTRY_POINTS: Final = "odradek.connectors"
_BROKEN_PACKAGE_HELP: Final = "repair or uninstall the package that declares this entry point"


class BuiltIn(NamedTuple):
    """A built-in connector's import path, and a copy of its class's aliases."""

    place: str
    aliases: tuple[str, ...]


_PACKAGE: Final = "odradek.connect."
BUILT_IN: Final[Mapping[str, BuiltIn]] = {
    name: BuiltIn(_PACKAGE + place, tuple(aliases))
    for name, place, *aliases in (
        ("clickhouse-sink", "connectors.clickhouse:ClickHouseSink", "com.clickhouse.kafka.connect.ClickHouseSinkConnector"),
        (
            "elasticsearch-sink",
            "connectors.elasticsearch.sink:ElasticsearchSink",
            "io.confluent.connect.elasticsearch.ElasticsearchSinkConnector",
            "opensearch-sink",
        ),
        ("http-sink", "connectors.http_sink:HttpSink", "io.aiven.kafka.connect.http.HttpSinkConnector"),
        ("confluent-http-sink", "connectors.confluent_http_sink:ConfluentHttpSink", "io.confluent.connect.http.HttpSinkConnector"),
        ("debezium-jdbc-sink", "connectors.jdbc.debezium_sink:DebeziumJdbcSink", "io.debezium.connector.jdbc.JdbcSinkConnector"),
        ("http-source", "connectors.http_source:HttpSource", "com.github.castorm.kafka.connect.http.HttpSourceConnector"),
        ("iceberg-sink", "connectors.iceberg_sink:IcebergSink"),
        (
            "jdbc-sink",
            "connectors.jdbc.sink:JdbcSink",
            "io.confluent.connect.jdbc.JdbcSinkConnector",
            "io.aiven.connect.jdbc.JdbcSinkConnector",
        ),
        (
            "jdbc-source",
            "connectors.jdbc.source:JdbcSource",
            "io.confluent.connect.jdbc.JdbcSourceConnector",
            "io.aiven.connect.jdbc.JdbcSourceConnector",
        ),
        (
            "mysql-changes",
            "cdc.mysql.source:MySqlChanges",
            "io.debezium.connector.mysql.MySqlConnector",
            "io.debezium.connector.mariadb.MariaDbConnector",
        ),
        ("postgres-changes", "cdc.postgres.source:PostgresChanges", "io.debezium.connector.postgresql.PostgresConnector"),
        ("redis-keys", "connectors.redis.keys_source:RedisKeysSource", "com.redis.kafka.connect.RedisKeysSourceConnector"),
        (
            "redis-sink",
            "connectors.redis.sink:RedisSink",
            "com.redis.kafka.connect.RedisSinkConnector",
            "com.redislabs.kafka.connect.RedisSinkConnector",
            "com.github.jcustenborder.kafka.connect.redis.RedisSinkConnector",
        ),
        ("redis-stream", "connectors.redis.stream_source:RedisStreamSource", "com.redis.kafka.connect.RedisStreamSourceConnector"),
        ("sample-source", "connectors.sample_data:SampleSource", "io.confluent.kafka.connect.datagen.DatagenConnector"),
        ("s3-sink", "connectors.s3.sink:S3Sink", "io.confluent.connect.s3.S3SinkConnector"),
        ("s3-source", "connectors.s3.source:S3Source", "io.confluent.connect.s3.source.S3SourceConnector"),
        ("file-sink", "connectors.files:FileSink", "org.apache.kafka.connect.file.FileStreamSinkConnector"),
        ("file-source", "connectors.files:FileSource", "org.apache.kafka.connect.file.FileStreamSourceConnector"),
    )
}
_SUFFIX: Final = "Connector"
# Without their packages, these names mean `http-sink` and `jdbc-sink`.
_NEED_PACKAGE: Final = frozenset({"io.confluent.connect.http.HttpSinkConnector", "io.debezium.connector.jdbc.JdbcSinkConnector"})

ConnectorClass = type[SinkConnector[Any]] | type[SourceConnector[Any]]


@final
class UnknownConnector(OdradekError):
    """The name matches no connector, or more than one."""


def canonical_name(connector: type[Connector[Any]]) -> str:
    """The connector's name in the REST API: the name of the compatible Java class if there is one, because tools recognize it."""
    return connector.aliases[0] if connector.aliases else f"{connector.__module__}.{connector.__qualname__}"


def _names(short: str, place: str, aliases: Iterable[str]) -> set[str]:
    """All names that match a connector."""
    whole = {place.replace(":", "."), *aliases, *FORMER_CLASS_NAMES.get(short, ())}
    simple = {one.rpartition(".")[2] for one in whole - _NEED_PACKAGE}
    return whole | simple | {one.removesuffix(_SUFFIX) for one in simple} | {short}


@final
class Catalog:
    """The available connectors. Classes that are passed in directly, as in tests, are also registered under their own names."""

    def __init__(self, connectors: Mapping[str, ConnectorClass]) -> None:
        self._connectors = dict(connectors)
        self._places: dict[str, BuiltIn] = {}
        self._has_packages = True

    @classmethod
    def installed(cls, more: Iterable[ConnectorClass] = ()) -> Catalog:
        """Create a catalog of the built-in connectors and those of installed packages."""
        found = cls({one.__qualname__: one for one in more})
        found._places = dict(BUILT_IN)
        found._has_packages = False
        return found

    def _load_packages(self) -> None:
        """Load third-party connectors on the first lookup. A connector that cannot be imported is logged and skipped."""
        if self._has_packages:
            return
        self._has_packages = True
        from importlib.metadata import entry_points

        for entry in entry_points(group=ENTRY_POINTS):
            try:
                loaded = entry.load()
            except Exception as error:  # third-party code can raise anything
                log.warning(
                    "a connector cannot be imported",
                    extra={"entry_point": entry.name, "place": entry.value, "reason": str(error), "help": _BROKEN_PACKAGE_HELP},
                )
                continue
            if isinstance(loaded, type) and issubclass(loaded, SinkConnector | SourceConnector):
                self._connectors.setdefault(entry.name, loaded)
            else:
                log.warning(
                    "an entry point is not a connector",
                    extra={"entry_point": entry.name, "place": entry.value, "help": _BROKEN_PACKAGE_HELP},
                )

    def _load(self, short: str) -> ConnectorClass | None:
        """Import a built-in connector. Returns None if a library that it needs is missing."""
        module, _, class_name = self._places[short].place.partition(":")
        try:
            found: ConnectorClass = getattr(import_module(module), class_name)
        except ImportError as error:
            log.info("a connector needs a library that is missing", extra={"connector_type": short, "reason": str(error)})
            return None
        return found

    def all(self) -> list[ConnectorClass]:
        """Return all connectors: sinks first, then sources, each sorted by name."""
        self._load_packages()
        loaded = [*self._connectors.values(), *filter(None, map(self._load, self._places))]
        found = {canonical_name(one): one for one in loaded}
        return sorted(found.values(), key=lambda one: (not issubclass(one, SinkConnector), canonical_name(one)))

    def of(self, config: Mapping[str, str]) -> ConnectorClass | None:
        """The class of a configuration, or None if this worker does not have it."""
        try:
            return self.find(config.get("connector.class", ""))
        except UnknownConnector:
            return None

    def find(self, name: str) -> ConnectorClass:
        """Return the connector class for a `connector.class` value.

        Raises:
            UnknownConnector: the name matches no connector, or more than one.
        """
        self._load_packages()
        names = {short: _names(short, f"{one.__module__}:{one.__qualname__}", one.aliases) for short, one in self._connectors.items()}
        names |= {short: _names(short, *one) for short, one in self._places.items() if short not in names}
        chosen = [short for short, known in names.items() if name in known]
        found = {one for short in chosen if (one := self._connectors.get(short) or self._load(short)) is not None}
        if len(found) == 1:
            return found.pop()
        if found:
            places = ", ".join(sorted(canonical_name(one) for one in found))
            raise UnknownConnector(f"More than one connector matches alias {name}. Please use full class name. Classes found: {places}")
        near = get_close_matches(name, sorted({one for known in names.values() for one in known}), n=3, cutoff=0.5) or sorted(names)
        raise UnknownConnector(
            f"Failed to find any class that implements Connector and which name matches {name}; similar names: {', '.join(near)}. "
            "A running worker finds a newly installed connector only after a restart"
        )
