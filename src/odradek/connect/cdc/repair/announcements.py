"""Publishes what SQL needs to declare a table before it has an event: its description, and the schemas of an empty topic.

A failure does not stop the capture, because a table can also be declared with its columns.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import suppress
from typing import Any, Final, NamedTuple, final

from odradek.changes.catalog import CatalogColumn, CatalogTable, TableStatus
from odradek.client.errors import ClientError
from odradek.connect.cdc.common.capture import Capture
from odradek.connect.cdc.common.envelope import ChangeEvents
from odradek.connect.cdc.common.incremental import UnreadableTable
from odradek.connect.cdc.repair.topics import TopicInfo, Topics
from odradek.connect.data.database_table import Table
from odradek.connect.data.errors import DataError
from odradek.connect.data.logical_types import as_logical
from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.schema import Schema
from odradek.connect.plugin.errors import ConnectError, RetriableError
from odradek.connect.tasks.conversion import SourceOutlet

log = logging.getLogger("odradek.connect")

RETRY_S: Final = 30.0
_ZEROS: Final[Mapping[str, Any]] = {
    "boolean": False, "float32": 0.0, "float64": 0.0, "string": "", "bytes": b"\0", "array": [], "map": {},
}  # fmt: skip


class Announced(NamedTuple):
    """A table with a key. It is announced again when its `version` changes."""

    table: Table
    topic: str
    info: TopicInfo
    version: str


@final
class Announcements:
    def __init__(self, capture: Capture, topics: Topics, outlet: SourceOutlet, on_described: Callable[[], Awaitable[None]]) -> None:
        self._on_described = on_described
        # By table.
        self.described: dict[str, CatalogTable] = {}
        self._capture, self._topics, self._outlet = capture, topics, outlet
        self._versions: dict[str, str] = {}
        self._retry_s = 0.0

    async def update(self, tables: Collection[Announced]) -> None:
        """Needs the turn."""
        now_s = time.monotonic()
        changed = [table for table in tables if self._versions.get(table.topic) != table.version]
        if not changed or now_s < self._retry_s:
            return
        try:
            await self._announce(changed)
        except (ClientError, RetriableError) as error:
            if not self._retry_s:
                log.warning(
                    "a source cannot describe its tables to their readers",
                    extra={"reason": str(error), "help": "check the schema registry and the database; the source retries"},
                )
            self._retry_s = now_s + RETRY_S
            return
        self._retry_s = 0.0
        self._versions |= {table.topic: table.version for table in changed}

    async def _announce(self, tables: Collection[Announced]) -> None:
        builders = await self._capture.in_thread(lambda: self._builders(tables))
        usable = [table for table in tables if table.topic in builders]
        self.described = self.described | {str(table.table): _description(table, builders[table.topic]) for table in usable}
        # A table can be declared as soon as it has a schema, so its description comes first.
        await self._on_described()
        for table in usable:
            await self._register_if_empty(table.info, builders[table.topic])

    def _builders(self, tables: Collection[Announced]) -> dict[str, ChangeEvents]:
        builders = {}
        for table in tables:
            # The table's first row or its repair reports the problem.
            with suppress(ConnectError, UnreadableTable):
                builders[table.topic] = self._capture.builder(table.table)
        return builders

    async def _register_if_empty(self, topic: TopicInfo, builder: ChangeEvents) -> None:
        """Converting a record registers its schemas. In a topic with records, older changes may still be on their way."""
        has_registry = any(hasattr(converter, "registry") for converter in self._outlet.converters)
        if builder.key_schema is None or not has_registry or any((await self._topics.ends(topic)).values()):
            return
        event = _example(builder.schema) | {"op": "r", "after": _example(builder.schema.by_name["after"])}
        record = ConnectRecord(
            builder.topic, event, _example(builder.key_schema), key_schema=builder.key_schema, value_schema=builder.schema
        )
        with suppress(DataError):
            self._outlet.write(record)


def _description(announced: Announced, builder: ChangeEvents) -> CatalogTable:
    return CatalogTable(
        announced.table.schema,
        announced.table.name,
        announced.topic,
        TableStatus.READY,
        columns=tuple(CatalogColumn(name, field, "") for name, field in builder.field_names.items()),
        source_types=builder.source_types(),
        topic_id=announced.info.topic_id.hex(),
    )


def _example(schema: Schema) -> Any:
    """Any valid value other than null."""
    if schema.type == "struct":
        return {field.name: None if field.schema.is_optional else _example(field.schema) for field in schema.fields}
    return as_logical(schema, _ZEROS.get(schema.type, 0))
