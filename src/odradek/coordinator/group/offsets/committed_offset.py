"""A committed offset. Compiled by mypyc, because a loading coordinator may create a million of them."""

from __future__ import annotations

from typing import final

from mypy_extensions import i64, mypyc_attr

from odradek.base.compiled_constants import ZERO_UUID
from odradek.base.identifiers import Uuid


# Instances cannot be part of a reference cycle, so the garbage collector does not need to track them.
@mypyc_attr(acyclic=True)
@final
class CommittedOffset:
    """Immutable. `leader_epoch` and `expire_timestamp_ms` are -1 if unset; `record_offset` is the record's log offset."""

    __slots__ = ("commit_timestamp_ms", "expire_timestamp_ms", "leader_epoch", "metadata", "offset", "record_offset", "topic_id")

    def __init__(
        self,
        offset: i64,
        leader_epoch: i64,
        metadata: str,
        commit_timestamp_ms: i64,
        expire_timestamp_ms: i64,
        topic_id: Uuid,
        record_offset: i64,
    ) -> None:
        self.offset = offset
        self.leader_epoch = leader_epoch
        self.metadata = metadata
        self.commit_timestamp_ms = commit_timestamp_ms
        self.expire_timestamp_ms = expire_timestamp_ms
        self.topic_id = topic_id
        self.record_offset = record_offset

    def __eq__(self, other: object) -> bool:
        return isinstance(other, CommittedOffset) and self._fields() == other._fields()

    def __hash__(self) -> int:
        return hash(self._fields())

    def _fields(self) -> tuple[int, int, str, int, int, Uuid, int]:
        return (
            self.offset,
            self.leader_epoch,
            self.metadata,
            self.commit_timestamp_ms,
            self.expire_timestamp_ms,
            self.topic_id,
            self.record_offset,
        )

    def is_of_topic(self, topic_id: Uuid) -> bool:
        """Whether the offset was committed for this topic id. A zero id on either side matches any topic."""
        return ZERO_UUID in (topic_id, self.topic_id) or topic_id == self.topic_id

    def is_expired(self, base_timestamp_ms: i64, now_ms: i64, retention_ms: i64) -> bool:
        """Whether the offset has expired. Retention counts from `base_timestamp_ms` unless the commit set an expiry time."""
        if self.expire_timestamp_ms >= 0:
            return now_ms >= self.expire_timestamp_ms
        return now_ms - base_timestamp_ms >= retention_ms
