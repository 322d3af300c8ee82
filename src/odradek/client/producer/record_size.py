"""The size by which the producer decides whether a record is too large."""

from __future__ import annotations

from collections.abc import Sequence

from odradek.client.producer.core.pending_batch import RECORD_OVERHEAD_MAX
from odradek.client.producer.core.record_parts import headers_size_max
from odradek.records.record import Header


def record_size(key: bytes | None, value: bytes | None, headers: Sequence[Header] = ()) -> int:
    """The bytes that a serialized record counts against `max.request.size`.

    >>> record_size(b"anna", b"tea")
    43
    """
    return RECORD_OVERHEAD_MAX + len(key or b"") + len(value or b"") + (headers_size_max(headers) if headers else 0)
