"""Entries of the offset topic that are not positions: a task's own state, and the requests that a worker stores for a task.

For example, a repair starts as a stored `TableRequest`. The task that has the tables finds it on whichever worker it runs,
and stores its progress under `partition_of("table", NAME)`. CDC sources and the sinks that keep copies both work in this way.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Final, NamedTuple

from odradek.connect.core.configs import Written
from odradek.connect.core.source_offsets import Fields, SourceOffsets
from odradek.connect.plugin.connector import RETAINED

# The offset topic has a connector's requests under its name with this prefix.
REQUESTS_PREFIX: Final = "odradek.tables:"


class TableRequest(NamedTuple):
    """No `tables` means all."""

    id: str
    tables: list[str]

    def record(self, offsets: SourceOffsets, connector: str, action: str) -> Written:
        return offsets.record(REQUESTS_PREFIX + connector, {"action": action}, {"id": self.id, "tables": json.dumps(self.tables)})


def requests_of(offsets: SourceOffsets, connector: str) -> dict[str, TableRequest]:
    """The last request for each action."""
    return {key["action"]: TableRequest(one["id"], json.loads(one["tables"])) for key, one in offsets.of(REQUESTS_PREFIX + connector)}


def partition_of(kind: str, name: str) -> Fields:
    """The source partition of an entry."""
    return {RETAINED: kind, "name": name}


def entries(offsets: Iterable[tuple[Fields, Fields]], kind: str) -> dict[str, Fields]:
    """The entries of one kind among a connector's offsets."""
    return {partition["name"]: offset for partition, offset in offsets if partition.get(RETAINED) == kind}
