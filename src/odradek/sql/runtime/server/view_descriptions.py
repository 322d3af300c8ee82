"""Publishes the columns of each materialized view that has a sink. `services.upstream.view_descriptions` describes the channel."""

from __future__ import annotations

import asyncio
import logging
from typing import Final

from odradek.base.errors import OdradekError
from odradek.changes.view_description import ViewColumn, ViewDescription
from odradek.client import Producer
from odradek.client.admin.admin_client import wall_clock_ms
from odradek.services.upstream.view_descriptions import description_offsets, read_stored_description, write_view_description
from odradek.sql.errors import LimitExceeded
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.formats.codecs import QUOTES_DOCUMENTS
from odradek.sql.language.formats.view_encoding import exact_field, with_shown_names
from odradek.sql.language.types.schema import Column
from odradek.sql.runtime.ddl.view_query import view_plan_of
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.state import Deployment, State

log = logging.getLogger("odradek.sql")

REFRESH_S: Final = 10.0
_POLL_S: Final = 0.1


def description_of(view: Source) -> ViewDescription:
    visible = {column.name: column for column in view.visible_columns}
    hidden = [column for column in view.schema.keys if column.name not in visible]
    keys = {column.name for column in view.schema.keys}
    is_standard = view.value_format.has_standard_encoding
    columns = tuple(
        ViewColumn(
            name=column.standard_name,
            field=exact_field(view.value_format, column).name,
            key_field=_other_key_field(view, column) if column.name in keys else "",
            type=str(with_shown_names(column.type) if is_standard else column.type),
            is_key=column.name in keys,
            is_hidden=column.name not in visible,
            source_type=column.source_type or "",
        )
        for column in (*visible.values(), *hidden)
    )
    quotes_documents = QUOTES_DOCUMENTS in view.value_format.properties
    return ViewDescription(view.topic, view.key_format.name, view.value_format.name, columns, quotes_documents)


def _other_key_field(view: Source, column: Column) -> str:
    in_key, in_value = (exact_field(spec, column).name for spec in (view.key_format, view.value_format))
    return "" if in_key == in_value else in_key


async def send_with_switch(producer: Producer, state: State, replacement: Deployment) -> None:
    """Add a replacement's description to the transaction that writes its rows. A topic that the view leaves then names the new one."""
    new = view_plan_of(replacement.query).sink
    if not state.catalog.sinks_of([new.name]):
        return
    for topic in {state.catalog.sources[new.name].topic, new.topic}:
        offsets = description_offsets(topic, description_of(new), wall_clock_ms())
        await producer.send_groups_to_transaction([(committed, group) for group, committed in offsets.items()])


async def publish_description(services: Services, name: str) -> None:
    """Return when a sink can read the current description of this view. Raises SqlError, ClientError and TimeoutError."""
    async with asyncio.timeout(services.cluster.timeout_s):
        while (view := services.state.catalog.sources.get(name)) is not None and not await _publish(services, name, view.topic):
            await asyncio.sleep(_POLL_S)


async def refresh_descriptions(services: Services) -> None:
    """Write again what has been deleted, is about to expire, or was not written by a replacement because the sink is newer."""
    if services.commands.is_outdated or services.failure is not None:
        return
    catalog = services.state.catalog
    for name in {sink.relation for sink in catalog.sinks.values() if sink.kind == "view" and sink.problem is None}:
        view = catalog.sources[name]
        try:
            async with asyncio.timeout(services.cluster.timeout_s):
                former = (
                    {partition.topic for partition in await services.cluster.partitions(view.other_topics)} if view.other_topics else ()
                )
                for topic in (view.topic, *former):
                    await _publish(services, name, topic)
        except (OdradekError, TimeoutError) as error:
            log.warning(
                "the columns of a view cannot be published to its sinks; retrying",
                extra={
                    "view": name,
                    "reason": str(error),
                    "help": "check the brokers, and that the server has Read on the group TOPIC.columns-0.view-heartbeat",
                },
            )


async def _publish(services: Services, name: str, topic: str) -> bool:
    """Return False during a switch, which may already have committed the next description."""
    admin = services.cluster.admin
    stored = await read_stored_description(admin, topic)
    view = services.state.catalog.sources.get(name)
    if stored is not None and stored.is_recent(wall_clock_ms()) and view is not None and stored.document == description_of(view):
        return True
    # The state must be newer than what was read, so that this server never reverts another one's switch.
    await services.commands.catch_up()
    state = services.state
    view = state.catalog.sources.get(name)
    if view is None or view.view is None:
        return True
    if state.phase_of(name) == "SWITCHING":
        return False
    if topic in (view.topic, *view.other_topics):
        try:
            await write_view_description(admin, topic, description_of(view), wall_clock_ms())
        except ValueError as error:
            raise LimitExceeded(f"The view {name} cannot have a sink: {error}.") from None
    return topic == view.topic
