"""A backup's location as its operator manages it, and what the operator expects to find there."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from odradek.backup.histories import histories_in
from odradek.backup.names import POINT, ObjectName, parse_name
from odradek.backup.reader import HistoryReader
from odradek.storage.tiered.store import ObjectArchived, StoreRefused
from tests.simulator.backup.services import Contents

LOCKED: Final = "a retention policy protects the object"
# Only objects of this size are archived, as with Amazon's lifecycle rules.
LARGE_OBJECT_BYTES: Final = 400


class Location(Contents):
    """`owed` are the points that a restore must offer, unless they have left the window."""

    def __init__(self, url: str) -> None:
        super().__init__()
        self.url = url
        self.is_locked = False
        self.archived: set[str] = set()
        self.deleted: dict[str, bytes] = {}
        self.owed: set[ObjectName] = set()
        self.last_complete: ObjectName | None = None
        # When something other than the service last archived or removed objects, and when it last removed all.
        self.changed_ms: int | None = None
        self.emptied_ms: int | None = None
        # The operator has accepted the loss of the earlier points.
        self.owed_since_ms = 0

    def put(self, name: str, chunks: Iterator[bytes], size: int) -> None:
        if self.is_locked and name in self.objects_by_name:
            raise StoreRefused(LOCKED)
        super().put(name, chunks, size)
        parsed = parse_name(name)
        if parsed is not None and parsed.kind == POINT:
            self.owed.add(parsed)
            if not parsed.is_incomplete and (self.last_complete is None or parsed.time_ms > self.last_complete.time_ms):
                self.last_complete = parsed

    def read(self, name: str, start: int, end: int) -> bytes:
        content = super().read(name, start, end)
        if name in self.archived:
            raise ObjectArchived("InvalidObjectState")
        return content

    def delete(self, names: Sequence[str]) -> None:
        if self.is_locked:
            raise StoreRefused(LOCKED)
        self.deleted |= {name: self.objects_by_name[name] for name in names if name in self.objects_by_name}
        super().delete(names)

    def empty(self, now_ms: int) -> None:
        self.deleted |= self.objects_by_name
        self.objects_by_name.clear()
        self.changed_ms = self.emptied_ms = now_ms

    def accept_loss(self, now_ms: int) -> None:
        if self.emptied_ms is not None and self.emptied_ms >= self.owed_since_ms:
            self.owed_since_ms = now_ms

    def archive_oldest(self, ratio: float) -> None:
        names = sorted(parse_name(name) for name, content in self.objects_by_name.items() if len(content) >= LARGE_OBJECT_BYTES)
        self.archived.update(map(str, names[: int(ratio * len(names))]))

    def reader(self) -> HistoryReader | None:
        return next((HistoryReader(self, history) for history in histories_in(self.objects()).values()), None)
