"""Decides when a source describes the collations of its tables: before their first records, and after a connection to another server.

A failure never stops the source. The earlier descriptions stay, and the attempt is repeated.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Final, final

from odradek.changes.catalog import CatalogCollation, CatalogTable
from odradek.changes.source_types import described_collations
from odradek.connect.cdc.common.capture import Capture

log = logging.getLogger("odradek.connect")

RETRY_S: Final = 60.0


@final
class CollationRecords:
    def __init__(self, capture: Capture, redacted: Callable[[str], str]) -> None:
        self._capture, self._redacted = capture, redacted
        # By name, the number of the connection during which the collation was checked.
        self._checked: dict[str, int] = {}
        self._retry_at_s: float | None = None

    @property
    def is_due(self) -> bool:
        """Whether `changed` has work although the tables are unchanged."""
        if self._retry_at_s is not None:
            return time.monotonic() >= self._retry_at_s
        return any(connection != self._capture.connection_count for connection in self._checked.values())

    async def changed(self, tables: Sequence[CatalogTable], published: Mapping[str, CatalogCollation]) -> list[CatalogCollation]:
        """The records that must precede those of these tables."""
        if self._retry_at_s is not None and time.monotonic() < self._retry_at_s:
            return []
        self._retry_at_s = None
        connection = self._capture.connection_count
        used = {name for table in tables for name in described_collations(table.source_types)}
        # A record whose write has failed is missing from `published`.
        self._checked = {name: connection for name in used if self._checked.get(name) == connection and name in published}
        unchecked = sorted(used - self._checked.keys())
        if not unchecked:
            return []
        try:
            examined = await asyncio.to_thread(self._capture.examine_collations, unchecked, dict(published))
        except Exception as error:
            self._retry_at_s = time.monotonic() + RETRY_S
            fields = {"collations": ", ".join(unchecked), "reason": self._redacted(str(error))}
            log.warning(
                "a source cannot examine its collations; retrying",
                extra={**fields, "help": "until this succeeds, SQL cannot sort in a new collation"},
            )
            return []
        self._checked |= dict.fromkeys(unchecked, connection)
        return examined
