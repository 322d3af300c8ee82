"""Publishes the skip decisions of each source table that has a sink. `services.upstream.table_skips` is the channel."""

from __future__ import annotations

import asyncio
import logging
from typing import final

from odradek.base.errors import OdradekError
from odradek.changes.skipped_offsets import NO_SKIPS, SkippedOffsets
from odradek.client.admin.admin_client import wall_clock_ms
from odradek.services.upstream.table_skips import SKIP_DOCUMENTS, read_stored_skips
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.runtime.server.services import Services

log = logging.getLogger("odradek.sql")


def skips_by_topic(catalog: Catalog) -> dict[str, SkippedOffsets]:
    """The decisions of the tables that sinks copy, including the tables that have none."""
    sinks = [sink for sink in catalog.sinks.values() if sink.problem is None]
    tables = [catalog.sources[sink.relation] for sink in sinks if sink.kind == "table" and sink.relation in catalog.sources]
    for database in {sink.relation for sink in sinks if sink.kind == "source"}:
        tables += catalog.tables_of(database)
    found = {}
    for table in tables:
        ranges = tuple((records.partition, records.first, records.last) for records in table.skips.ranges)
        found[table.topic] = SkippedOffsets(table.skips.topic_id, ranges, covers_all=table.skips_errors)
    return found


@final
class SinkSkips:
    def __init__(self, services: Services) -> None:
        self._services = services
        # These topics are known to have no published decisions, so they cost no request while they need none.
        self._clear_topics: set[str] = set()

    async def refresh(self) -> None:
        services = self._services
        if services.commands.is_outdated or services.failure is not None:
            return
        wanted = skips_by_topic(services.state.catalog)
        self._clear_topics &= {topic for topic, skips in wanted.items() if skips == NO_SKIPS}
        for topic in wanted.keys() - self._clear_topics:
            try:
                async with asyncio.timeout(services.cluster.timeout_s):
                    await self._publish(topic, wanted[topic])
            except (OdradekError, TimeoutError) as error:
                advice = f"check the brokers, and that the server has Read on the group {SKIP_DOCUMENTS.group(topic)}"
                log.warning(
                    "the skipped records of a table cannot be published to its sinks; retrying",
                    extra={"topic": topic, "reason": str(error), "help": advice},
                )

    async def _publish(self, topic: str, skips: SkippedOffsets) -> None:
        services, admin = self._services, self._services.cluster.admin
        stored = await read_stored_skips(admin, topic)
        published = NO_SKIPS if stored is None else stored.document
        if published == skips == NO_SKIPS:
            self._clear_topics.add(topic)
        elif stored is None or published != skips or not stored.is_recent(wall_clock_ms()):
            # The state must be newer than what was read, so that this server never reverts another one's decision.
            await services.commands.catch_up()
            if skips_by_topic(services.state.catalog).get(topic) == skips:
                await SKIP_DOCUMENTS.write(admin, topic, skips, wall_clock_ms())
