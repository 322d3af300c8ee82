"""Decides whether ClickHouse still remembers the deduplication token of an insert whose outcome is unknown.

A table remembers the tokens of its last blocks, and a replicated one only for a limited time. So the sink stores the table's block count
and the time with each insert, and compares them before it repeats that insert.
"""

from __future__ import annotations

import json
import math
import re
import time
from typing import Final, final

from odradek.connect.connectors.clickhouse_positions import UNKNOWN, Insert, is_denial
from odradek.connect.connectors.clickhouse_tables import TableDefinition
from odradek.connect.connectors.clickhouse_writer import ClickHouseWriter, literal
from odradek.connect.plugin.errors import ConnectError, RetriableError

# An older count is lower, which only makes the window seem shorter.
_COUNT_AGE_S_MAX: Final = 1.0
# With insert_deduplication_version=compatible_double_hashes, the default of ClickHouse 26.5, a block takes two entries of the window.
_ENTRIES_PER_BLOCK: Final = 2
_WINDOW: Final = re.compile(r"\b(\w*replicated_deduplication_window(?:_seconds)?) = (\d+)")
# For a user who may not read the server's defaults.
_DEFAULTS: Final = {"replicated_deduplication_window": 1_000, "replicated_deduplication_window_seconds": 3_600}


@final
class DeduplicationWindows:
    """Its methods raise RetriableError while the server is unavailable."""

    def __init__(self, writer: ClickHouseWriter, database: str) -> None:
        self._writer, self._database = writer, database
        # The time and the result of the last count, by table.
        self._counts: dict[str, tuple[float, int]] = {}

    async def recent_block_count(self, table: TableDefinition) -> int:
        if not table.needs_tokens:
            return UNKNOWN
        counted_s, count = self._counts.get(table.name, (-math.inf, 0))
        # An older server reports a denial with a status that is retried, which would delay every batch.
        if count != UNKNOWN and time.monotonic() - counted_s > _COUNT_AGE_S_MAX:
            count = await self._block_count(table)
            self._counts[table.name] = time.monotonic(), count
        return count

    async def may_have_forgotten(self, table: TableDefinition, insert: Insert) -> bool:
        if not table.needs_tokens or insert.time_s == UNKNOWN:
            return False
        defaults = await self._query("SELECT name, value FROM system.merge_tree_settings WHERE name LIKE '%deduplication_window%'")
        limits = _DEFAULTS | {name: int(text) for name, text in (*(defaults or ()), *_WINDOW.findall(table.engine))}
        if table.is_replicated and time.time() - insert.time_s >= limits["replicated_deduplication_window_seconds"]:
            return True
        block_count = await self._block_count(table)
        window = limits["replicated_deduplication_window" if table.is_replicated else "non_replicated_deduplication_window"]
        entry_count = (block_count - insert.block_count) * _ENTRIES_PER_BLOCK
        return UNKNOWN not in (block_count, insert.block_count) and entry_count > window

    async def _block_count(self, table: TableDefinition) -> int:
        """It also counts dropped repeats and mutations. A replicated table numbers the blocks of each partition separately."""
        parts = f"system.parts WHERE database = {literal(self._database)} AND table = {literal(table.name)}"
        partitions = f"SELECT max(max_block_number) + 1 AS blocks FROM {parts} GROUP BY partition_id"
        rows = await self._query(f"SELECT {'sum' if table.is_replicated else 'max'}(blocks) FROM ({partitions})")
        return int(rows[0][0]) if rows else UNKNOWN

    async def _query(self, query: str) -> list[list[str]] | None:
        """None if the user may not read the system table."""
        try:
            content = await self._writer.run(f"{query} FORMAT JSONCompactStringsEachRow", {}, b"")
        except (ConnectError, RetriableError) as error:
            if not is_denial(error):
                raise
            return None
        return [json.loads(line) for line in content.splitlines()]
