"""A gap between a connector's offset and the changes that the database can send."""

from __future__ import annotations

from typing import Final

from odradek.base.errors import OdradekError
from odradek.connect.plugin.errors import PositionLost

# The field of an offset that identifies the log to which its position belongs. Debezium's offsets and those of earlier releases lack it.
HISTORY: Final = "history"


class Gap(OdradekError):
    """The message is the cause. If `is_overridable`, the check relies on the HISTORY field, and the stream could continue without it."""

    def __init__(self, cause: str, *, is_overridable: bool = True) -> None:
        super().__init__(cause)
        self.is_overridable = is_overridable

    def as_failure(self) -> PositionLost:
        override = f' If you know that no change is missing, remove "{HISTORY}" from the offset.' if self.is_overridable else ""
        return PositionLost(f"{self}. Set snapshot.mode=when_needed to take a new snapshot, or reset the connector's offsets.{override}")
