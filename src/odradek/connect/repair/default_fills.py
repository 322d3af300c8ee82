"""Publishes the rows that have a new column's default, once their topic has a reader that knows only events."""

from __future__ import annotations

import asyncio
import logging
import time
from typing import Final, final

from odradek.client.errors import ClientError
from odradek.client.history.event_readers import topics_with_readers
from odradek.connect.repair.job import Parts
from odradek.connect.repair.scope import DEFAULTS
from odradek.connect.repair.state import Phase
from odradek.connect.repair.watch import CHECK_SHARE_MAX

log = logging.getLogger("odradek.connect")

CHECK_INTERVAL_S: Final = 10.0
_TIMEOUT_S: Final = 5.0


@final
class DefaultFills:
    def __init__(self, parts: Parts) -> None:
        self._watch, self._topics, self._output = parts.watch, parts.topics, parts.output
        self._is_always_needed = not parts.capture.settings.table_catalog_defaults
        self._waiting: set[str] = set()
        self._revision, self._due_s = -1, 0.0
        # By table, the columns that the log has reported.
        self._logged: dict[str, frozenset[str]] = {}

    async def start_if_needed(self) -> None:
        """It needs the turn. The caller must cancel outdated jobs."""
        watch = self._watch
        if watch.revision != self._revision:
            waiting = {name for name, state in watch.states.items() if state.phase == Phase.OK and state.added.unpublished}
            if not waiting <= self._waiting:
                self._due_s = 0.0
            self._waiting, self._revision = waiting, watch.revision
        if not self._waiting or time.monotonic() < self._due_s:
            return
        topics = await self._topics_with_readers()
        for name in sorted(self._waiting & watch.shapes.keys()):
            if self._is_always_needed or watch.topic_of[name] in topics:
                scope = DEFAULTS if watch.shapes[name].key else None
                await watch.require_repair(name, "a consumer of its topic needs the default of a new column", scope)
                await self._output.flush()
            else:
                self._log_unpublished(name)

    def _log_unpublished(self, name: str) -> None:
        columns = self._watch.states[name].added.unpublished
        if columns != self._logged.get(name):
            self._logged[name] = columns
            fields = {"table": name, "columns": ", ".join(sorted(columns))}
            log.warning("a new column's default is only in the catalog, so a consumer without a group does not get it", extra=fields)

    async def _topics_with_readers(self) -> set[str]:
        started_s = time.monotonic()
        try:
            async with asyncio.timeout(_TIMEOUT_S):
                return await topics_with_readers(await self._topics.admin(), set(self._watch.topic_of.values()))
        except (ClientError, TimeoutError):
            # The watch reports an outage.
            return set()
        finally:
            now_s = time.monotonic()
            self._due_s = now_s + max(CHECK_INTERVAL_S, (now_s - started_s) / CHECK_SHARE_MAX)
