"""Keeps the indexes in this server's stores of a view equal to the catalog's. Until one is complete, its readers scan."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from odradek.sql.engines.views.indexes import IndexLayout, key_index_columns
from odradek.sql.engines.views.publisher import ROWS
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.runtime.ddl.view_query import view_plan_of
from odradek.sql.runtime.running.runner import QueryRunner
from odradek.streams.runtime.worker import Worker
from odradek.streams.stores.indexed import IndexedSpec, IndexedStore

# A step holds the event loop for a few milliseconds. A request needs several iterations of the loop, which fit into this pause.
_PAUSE_S: Final = 0.001


async def build_indexes(runner: QueryRunner, current_catalog: Callable[[], Catalog]) -> None:
    """Return when the running tasks have their indexes. A replacement builds those of its view in advance."""
    while runner.running is not None and (query := current_catalog().queries.get(runner.deployment.query.id)) is not None:
        sink = view_plan_of(query).sink
        declared = {IndexLayout(sink.schema, one.columns).id for one in current_catalog().indexes_of(sink.name)}
        of_key = IndexLayout(sink.schema, key_index_columns(sink.schema)).id
        if not any(await runner.running.instance.call(_build_step, declared, of_key)):
            return
        await asyncio.sleep(_PAUSE_S)


def _build_step(worker: Worker, declared: set[str], of_key: str) -> bool:
    """The key's index is built when a query first needs it, so that other views do not pay for it."""
    spec = worker.topology.stores[ROWS]
    assert isinstance(spec, IndexedSpec)
    for store in worker.stores.local(ROWS).values():
        assert isinstance(store, IndexedStore)
        needs_key = of_key in spec.missed or of_key in store.indexes.progress
        if store.indexes.build(declared | {of_key} if needs_key else declared):
            worker.stores.mark_dirty(ROWS)
            return True
    return False
