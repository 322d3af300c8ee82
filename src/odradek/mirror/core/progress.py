"""How far a partition has been copied, and when that progress no longer applies."""

from __future__ import annotations

from typing import NamedTuple

from odradek.client.history.core.position import LogPosition
from odradek.mirror.core.copied_offsets import CopiedOffsets
from odradek.mirror.core.copy_state import CopyState


class Progress(NamedTuple):
    """`offset` is the next offset to copy. The other fields are None if MirrorMaker 2 or an earlier release stored the progress."""

    offset: int
    topic_id: str | None = None
    history: str | None = None
    copy: CopyState | None = None
    # How many offsets of the source were not copied yet, and the timestamp of the stored record.
    lag: int | None = None
    stored_ms: int | None = None
    # While nothing has been copied from a partition that was empty: the offset before which no record is missing.
    empty_to: int | None = None

    @property
    def position(self) -> LogPosition:
        return LogPosition.parse(self.offset, self.history)

    @property
    def read_to(self) -> int:
        """No record before this offset is missing."""
        return max(self.offset, self.empty_to or 0)

    def applies_to(self, topic_id: str | None) -> bool:
        """False if the source topic was deleted and recreated since. A source before Kafka 2.8 has no topic ids."""
        return is_same_topic(self.topic_id, topic_id)

    def applies_to_copy(self, topic_id: str | None) -> bool:
        """False if the copy was deleted and recreated since."""
        return self.copy is None or is_same_topic(self.copy.topic_id, topic_id)

    def is_mapped_by(self, offsets: CopiedOffsets) -> bool:
        """Whether the mapping reaches the last copy. It does not if MirrorMaker 2 has copied records since."""
        return bool(offsets.runs) and (self.topic_id is not None or offsets.source_end == self.offset)


def is_same_topic(first_id: str | None, second_id: str | None) -> bool:
    """An unknown id matches every id."""
    return first_id is None or second_id is None or first_id == second_id
