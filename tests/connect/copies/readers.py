"""The four copies of a table. `read` returns a copy's rows, and the warnings and errors that its own readers or its status show."""

import re
from contextlib import suppress
from functools import cache
from typing import NamedTuple

from psycopg.errors import UndefinedTable
from pyiceberg.catalog import load_catalog
from pyiceberg.exceptions import NoSuchTableError
from sqlalchemy.exc import OperationalError

from odradek.sql import SqlError
from tests.connect.copies.services import Connector
from tests.connect.copies.source_table import read_rows


class Reading(NamedTuple):
    # None if the copy cannot be read.
    rows: list[dict] | None
    messages: list[str]


class Query:
    name = "query"

    def __init__(self, sql, source, topic, record_format, table):
        self._sql, self._source = sql, source
        columns = ", ".join(f"{name} {kind.sql}{' PRIMARY KEY' * (name in table.key)}" for name, kind in table.columns.items())
        sql.execute(f"CREATE TABLE {source} ({columns}) WITH (KAFKA_TOPIC = '{topic}', FORMAT = '{record_format}', ENVELOPE = 'DEBEZIUM')")

    def set_paused(self, is_paused):
        pass

    def has_finished(self, ends):
        """Whether the copy has failed, or has reached these offsets of its partitions."""
        return True

    def read(self):
        return _select(self._sql, self._source)

    def close(self):
        pass


class Rejected(Query):
    """A SQL copy that could not be created."""

    def __init__(self, name, error):
        self.name, self._error = name, error

    def read(self):
        return Reading(None, [str(self._error)])


class View:
    name = "view"

    def __init__(self, sql, source):
        self._sql, self._view = sql, f"{source}_view"
        sql.execute(f"CREATE MATERIALIZED VIEW {self._view} AS SELECT * FROM {source}")

    def set_paused(self, is_paused):
        self._sql.execute(f"{'PAUSE' if is_paused else 'RESUME'} {self._view}")

    def has_finished(self, ends):
        try:
            self._sql.execute(f"REFRESH MATERIALIZED VIEW {self._view} TIMEOUT 30 SECONDS")
        except SqlError as error:
            return "failed" in str(error)
        return True

    def read(self):
        return _select(self._sql, self._view)

    def close(self):
        self._sql.execute(f"DROP MATERIALIZED VIEW {self._view}")


def _select(sql, name):
    try:
        result = sql.execute(f"SELECT * FROM {name}")
        return Reading([{name.lower(): one for name, one in row.items()} for row in result.dicts()], result.warnings)
    except SqlError as error:
        return Reading(None, [str(error)])


@cache
def _catalog(directory):
    return load_catalog("odradek", type="sql", uri=f"sqlite:///{directory}/catalog.db", init_catalog_tables="false")


class Iceberg:
    name = "iceberg"

    def __init__(self, services, topic):
        self._services, self._topic = services, topic
        self.set_paused(False)

    def set_paused(self, is_paused):
        settings = {"odradek.iceberg.enable": str(not is_paused).lower(), "odradek.iceberg.mode": "keyed"}
        self._services.admin.alter_topic_settings([self._topic], settings).all()

    def _table(self):
        with suppress(NoSuchTableError, OperationalError):
            return _catalog(self._services.directory).load_table(("kafka", self._topic))

    def has_finished(self, ends):
        properties = table.properties if (table := self._table()) else {}
        return all(int(properties.get(f"odradek.next-offset.{one}", 0)) >= end for one, end in ends.items())

    def read(self):
        if (table := self._table()) is None:
            return Reading(None, ["the table does not exist"])
        messages = [text for name, text in table.properties.items() if name.startswith("odradek.warning") and text]
        if not any(name.startswith("odradek.caught-up") for name in table.properties):
            # Earlier releases have only counters.
            pattern = rf'^(odradek_iceberg_\w+){{.*"{re.escape(self._topic)}".*}} [1-9]'
            messages += re.findall(pattern, self._services.request("metrics", "/metrics").text, re.MULTILINE)
        values = [row.get("value") for row in table.scan().to_arrow().to_pylist()]
        return Reading([one if isinstance(one, dict) else {"value": one} for one in values], messages)

    def close(self):
        self.set_paused(True)


class JdbcSink:
    name = "jdbc"

    def __init__(self, services, name, topic, record_format):
        self._admin, self._target, self._name = services.admin, services.databases["postgres"], f"{name}_copy"
        config = {
            "connector.class": "io.debezium.connector.jdbc.JdbcSinkConnector", "connection.url": self._target.jdbc_url, "topics": topic,
            "insert.mode": "upsert", "primary.key.mode": "record_key", "delete.enabled": "true", "truncate.enabled": "true",
            "schema.evolution": "basic", "collection.name.format": self._name,
        }  # fmt: skip
        self._connector = Connector(services, self._name, record_format, config)

    def set_paused(self, is_paused):
        (self._connector.stop if is_paused else self._connector.resume)()

    def has_finished(self, ends):
        committed = self._admin.committed_offsets([f"connect-{self._name}"]).single()
        offsets = {partition.partition: one.offset for partition, one in committed.items()}
        return all(offsets.get(one, 0) >= end for one, end in ends.items()) or self._connector.failure()

    def read(self):
        messages = [one["trace"] for one in self._connector.tasks() if one.get("trace")]
        with suppress(UndefinedTable), self._target.connect() as connection:
            return Reading(read_rows(connection, self._name), messages)
        return Reading(None, [*messages, "the table does not exist"])

    def close(self):
        self._connector.close()
