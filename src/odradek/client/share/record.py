"""A record that a share consumer has acquired, and the error for acknowledgements that failed."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Generic, final

from odradek.base.identifiers import TopicPartition
from odradek.client.errors import BrokerError, ClientError
from odradek.client.record_types import Key, Value
from odradek.client.share.core.locks import Lock
from odradek.records.record import Header


@final
@dataclass(slots=True, eq=False)
class ShareRecord(Generic[Key, Value]):
    """One delivery of a record. It has the fields of a `ConsumerRecord`, and `delivery_count`, which starts at 1."""

    topic: str
    partition: int
    offset: int
    timestamp_ms: int
    key: Key
    value: Value
    headers: Sequence[Header] = ()
    delivery_count: int = 1
    _lock: Lock | None = field(default=None, repr=False)

    def __reduce__(self) -> tuple[Any, ...]:
        """A copy, for example in another process, has no lock and cannot be acknowledged."""
        return ShareRecord, (
            self.topic,
            self.partition,
            self.offset,
            self.timestamp_ms,
            self.key,
            self.value,
            self.headers,
            self.delivery_count,
        )


def mark_seen(records: Iterable[ShareRecord], *, is_seen: bool = True) -> None:
    """Record whether the application has received these records. Only then does their release count as a delivery."""
    for record in records:
        if record._lock is not None:
            record._lock.is_seen = is_seen


@final
class AcknowledgementFailed(ClientError):
    """Some acknowledgements were not confirmed, so their records may be delivered again. `errors` has the first error of each partition."""

    def __init__(self, errors: Mapping[TopicPartition, BrokerError]) -> None:
        listed = "; ".join(f"{partition}: {error}" for partition, error in errors.items())
        super().__init__(f"acknowledgements failed, so their records may be delivered again: {listed}")
        self.errors = dict(errors)
