"""Producer interceptors (KIP-42)."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import Any, Protocol

from odradek.client.errors import ClientError
from odradek.client.producer.delivery import Delivery, RecordMetadata

log = logging.getLogger("odradek.client")


class Interceptor(Protocol):
    """Sees every record before it is serialized, and its outcome afterwards (KIP-42)."""

    def on_send(self, topic: str, key: Any, value: Any) -> tuple[Any, Any]:
        """Return the key and value to send."""
        ...

    def on_acknowledgement(self, metadata: RecordMetadata | None, error: ClientError | None) -> None: ...


def notify_interceptors(interceptors: Sequence[Interceptor], delivery: Delivery) -> None:
    """Pass the outcome of a finished delivery to each interceptor."""
    error = delivery.peek_error()
    metadata = delivery.result() if error is None else None
    for interceptor in interceptors:
        try:
            interceptor.on_acknowledgement(metadata, error)
        except Exception:  # a failing interceptor does not affect the record
            log.exception("an interceptor failed")
