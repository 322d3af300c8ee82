"""Decides when a writer stores incomplete points (`incomplete.py`), and tells the operator how to get complete ones again."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping
from contextlib import suppress
from typing import Final, final

from odradek.backup.fetching import Failure, Fetcher
from odradek.backup.format import Lack, Position
from odradek.backup.incomplete import as_copied, lacking_text
from odradek.backup.positions import Topics
from odradek.backup.trouble import NO_TROUBLE, Trouble
from odradek.client.errors import ClientError
from odradek.protocol.standby import BACKUP_INCOMPLETE
from odradek.standby.snapshot import PartitionKey

# An election is over sooner, and so causes no incomplete point.
INCOMPLETE_AFTER_S: Final = 10.0
REPAIR_PAGE: Final = "docs/reference/operations.md#corrupt-segments"


@final
class LackingPartitions:
    """`lacks` and `trouble` describe the last point."""

    def __init__(self, fetcher: Fetcher) -> None:
        self._fetcher = fetcher
        self._failing_since_s: float | None = None
        # A corrupt partition, the offset at which its copy ends, and the next one that can be read.
        self._readable: tuple[PartitionKey, int, int] | None = None
        self.lacks: list[Lack] = []
        self.trouble = NO_TROUBLE

    def clear(self) -> None:
        self._failing_since_s, self._readable, self.lacks, self.trouble = None, None, [], NO_TROUBLE

    def note_failed_round(self) -> bool:
        """Returns whether the rounds have failed for so long that the other partitions should no longer wait."""
        now_s = asyncio.get_running_loop().time()
        if self._failing_since_s is None:
            self._failing_since_s = now_s
        return now_s - self._failing_since_s >= INCOMPLETE_AFTER_S

    async def describe(
        self,
        topics: Topics,
        positions: Mapping[PartitionKey, Position],
        failures: Mapping[PartitionKey, Failure],
        offline: Collection[PartitionKey],
    ) -> None:
        """Set `lacks` and `trouble` for a point of the snapshot `topics`. The `failures` include the `offline` partitions."""
        lacks = [Lack(*key, None if key in offline else topics[key[0]].partitions[key[1]].end) for key in sorted(failures)]
        key = lacks[0].key
        topic, failure = topics[key[0]], failures[key]
        warning = remedy = ""
        command: tuple[str, ...] = ("topic", "describe", topic.name)
        if key in offline:
            remedy = ". Start a broker that has the partition, or delete the topic"
        elif failure.is_corrupt:
            remedy = f". Unless another replica repairs it, follow {REPAIR_PAGE}"
            readable_offset = None if topic.is_compacted else await self._readable_offset(topics, key, positions[key].end)
            if readable_offset is not None:
                # The status shortens a long text, so this comes first.
                warning = f"the command below deletes all records before offset {readable_offset}, also healthy ones; "
                command = ("topic", "truncate", f"{topic.name}:{key[1]}", "--before", str(readable_offset))
        text = f"{warning}its points lack {lacking_text(as_copied(topics, lacks, positions), lacks)}, because {failure.reason}{remedy}"
        self.lacks, self.trouble = lacks, Trouble(text, BACKUP_INCOMPLETE, command)

    async def _readable_offset(self, topics: Topics, key: PartitionKey, corrupt_offset: int) -> int | None:
        if self._readable is None or self._readable[:2] != (key, corrupt_offset):
            topic, self._readable = topics[key[0]], None
            with suppress(ClientError):
                offset = await self._fetcher.next_readable_offset(topic.name, key, corrupt_offset, topic.partitions[key[1]].end)
                self._readable = None if offset is None else (key, corrupt_offset, offset)
        return None if self._readable is None else self._readable[2]
