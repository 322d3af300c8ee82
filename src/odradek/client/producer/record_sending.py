"""How a record gets on its way: the part of `Producer` that runs for each.

mypyc would make it faster, and take the docstring of `send` away, which users read.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import Any

from odradek.client.errors import ClientError
from odradek.client.producer.core.record_parts import Headers
from odradek.client.producer.delivery import Delivery
from odradek.client.producer.placement import RecordPlacement
from odradek.config.client.producer_settings import BUFFER_MEMORY


class BufferFull(ClientError):
    """More waits to be sent than `buffer.memory` allows. Await deliveries, or `Producer.room`, between calls of `send`."""


class RecordSending(ABC):
    """What `Producer` is to those who send one record after the other."""

    _placement: RecordPlacement

    def __init__(self, buffer_size: int) -> None:
        self._buffer_size = buffer_size
        # Whether a record needs no more than its place: the producer is open, and nobody watches records or holds them up.
        self._is_plain = False

    def send(
        self,
        topic: str,
        value: Any = None,
        *,
        key: Any = None,
        partition: int | None = None,
        headers: Headers | None = None,
        timestamp_ms: int | None = None,
    ) -> Delivery:
        """Put a record on its way. A record without a value is a tombstone: it deletes its key from a compacted topic.

        Raises:
            BufferFull: too much waits; await `room` or a delivery first.
            Misuse: the record is larger than `max.request.size`, or cannot be written.

        >>> written = await producer.send("drinks", "tea", key="anna", headers={"cups": "2"})
        >>> written.topic, written.partition
        ('drinks', 0)
        """
        if self._is_plain:
            delivery = self._placement.send(topic, key, value, partition, headers, timestamp_ms)
        else:
            delivery = self._send_watched(topic, key, value, partition, headers, timestamp_ms)
        if delivery is None:
            raise BufferFull(f"{self._buffer_size} bytes wait to be sent ({BUFFER_MEMORY.name}): await room()")
        return delivery

    @abstractmethod
    def _send_watched(
        self, topic: str, key: Any, value: Any, partition: int | None, headers: Headers | None, timestamp_ms: int | None
    ) -> Delivery | None:
        """Place the record with everything that may have to be done besides; None where there is no room."""
