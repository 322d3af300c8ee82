"""One life of a view or a table. It ends when the view is replaced or recreated, or the table is read again from its database."""

from __future__ import annotations

from collections.abc import Sequence
from hashlib import blake2b
from typing import NamedTuple

from odradek.sql.language.catalog.model import Source
from odradek.sql.language.catalog.skips import Skips
from odradek.sql.language.types.schema import Column, Schema
from odradek.sql.serving.reads.followers.current_rows import catch_up_with_commands
from odradek.sql.serving.sessions.engine import Engine


class Generation(NamedTuple):
    source: Source
    # The application that computes a view.
    application_id: str = ""
    # The end offsets with which a table of CREATE SOURCE last became ready. None during a snapshot or a repair.
    ready_offsets: tuple[int, ...] | None = ()
    # Sources that differ only in their skipped records are equal.
    skips: Skips = Skips()

    @property
    def is_ready(self) -> bool:
        return self.ready_offsets is not None

    def fingerprint(self, topic_id: str, columns: Sequence[Column]) -> str:
        """The same on all servers."""
        parts = (self.source.topic, topic_id, self.application_id, self.ready_offsets, str(Schema(tuple(columns))))
        return blake2b(ascii(parts).encode(), digest_size=8).hexdigest()


def current_generation(engine: Engine, name: str) -> Generation | None:
    """As far as this server knows, without a request. None if there is no such view or table."""
    state = engine.services.state
    source = state.catalog.sources.get(name)
    if source is None or not source.is_view_or_captured:
        return None
    if source.upstream is not None:
        catalog = engine.catalogs.named(source.upstream.database)
        if catalog is None:
            return None
        table = catalog.table(source.upstream.collection)
        return Generation(source, ready_offsets=None if table is None else table.offsets_for(None), skips=source.skips)
    query = state.catalog.materializing(name)
    return Generation(source, "" if query is None else state.deployments[query.id].application_id, skips=source.skips)


async def confirmed_generation(engine: Engine, source: Source) -> Generation | None:
    """Like `current_generation`, but it covers all records that were read before the call. Raises ClientError.

    A connector announces a repair before its first event. A replacement enters its phase SWITCHING before it writes to the view's topic.
    """
    if source.view is not None:
        await catch_up_with_commands(engine.services)
    elif source.upstream is not None and (catalog := engine.catalogs.named(source.upstream.database)) is not None:
        await catalog.catch_up()
        await catalog.declare_tables()
    return current_generation(engine, source.name)
