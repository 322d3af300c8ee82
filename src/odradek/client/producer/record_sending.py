"""The part of `Producer` that runs for every record.

mypyc would make it faster, but would remove the docstring of `send`, which users read.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import Any, Generic

from odradek.client.arguments import check_timestamp
from odradek.client.errors import BufferFull as BufferFull
from odradek.client.producer.core.record_parts import Headers
from odradek.client.producer.delivery import Delivery
from odradek.client.producer.placement import RecordPlacement, WaitingRecord
from odradek.client.record_types import SentKey, SentValue
from odradek.config.client.producer_settings import BUFFER_MEMORY


class RecordSending(ABC, Generic[SentKey, SentValue]):
    """The `send` method of `Producer`."""

    _placement: RecordPlacement

    def __init__(self, buffer_size: int) -> None:
        self._buffer_size = buffer_size
        # Whether the fast path applies: the producer is open, and has no transactions, interceptors or tracing.
        self._is_plain = False

    def send(
        self,
        topic: str,
        value: SentValue | None = None,
        *,
        key: SentKey | None = None,
        partition: int | None = None,
        headers: Headers | None = None,
        timestamp_ms: int | None = None,
    ) -> Delivery:
        """Serialize a record, add it to a batch and return without waiting. A record without a value is a tombstone.

        Raises:
            BufferFull: the record was not accepted; await `wait_for_buffer_space` and send it again.
            Misuse: the record is larger than `max.request.size` or cannot be encoded, or the producer cannot send now.

        >>> written = await producer.send("drinks", "tea", key="anna", headers={"cups": "2"})
        >>> written.topic, written.partition
        ('drinks', 0)
        """
        if timestamp_ms is not None:
            check_timestamp(timestamp_ms)
        if self._is_plain:
            delivery = self._placement.send(topic, key, value, partition, headers, timestamp_ms)
        else:
            delivery = self._send_watched(topic, key, value, partition, headers, timestamp_ms)
        if isinstance(delivery, Delivery):
            return delivery
        error = BufferFull(f"{self._buffer_size} bytes are waiting to be sent ({BUFFER_MEMORY.name}): await wait_for_buffer_space()")
        delivery.delivery.fail(error)
        raise error

    @abstractmethod
    def _send_watched(
        self, topic: str, key: Any, value: Any, partition: int | None, headers: Headers | None, timestamp_ms: int | None
    ) -> Delivery | WaitingRecord:
        """The slow path, with all checks and hooks. Returns the serialized record if the buffer is full."""
