"""Derives the limits for batches from the producer settings, and rejects settings that conflict."""

from __future__ import annotations

from odradek.base.errors import Misuse
from odradek.client.producer.core.accumulator import IN_FLIGHT_MAX, Limits
from odradek.config.client import producer_settings as setting
from odradek.config.settings import Settings


def limits_of(settings: Settings) -> Limits:
    """Return the limits for batches.

    Raises:
        Misuse: idempotence is required, and another setting prevents it.
    """
    is_idempotent = settings[setting.ENABLE_IDEMPOTENCE]
    excluding = [
        row.name
        for row, excludes in (
            (setting.ACKS, settings[setting.ACKS] in ("0", "1")),
            (setting.RETRIES, settings[setting.RETRIES] == 0),
            (setting.MAX_IN_FLIGHT, settings[setting.MAX_IN_FLIGHT] > IN_FLIGHT_MAX),
        )
        if excludes
    ]
    if excluding and is_idempotent:
        if settings.is_given(setting.ENABLE_IDEMPOTENCE) or settings[setting.TRANSACTIONAL_ID] is not None:
            raise Misuse(f"{excluding[0]}={settings.given[excluding[0]]} excludes {setting.ENABLE_IDEMPOTENCE.name}")
        is_idempotent = False
    if settings[setting.TRANSACTIONAL_ID] is not None and not is_idempotent:
        raise Misuse(f"{setting.TRANSACTIONAL_ID.name} needs {setting.ENABLE_IDEMPOTENCE.name}=true")
    return Limits(
        batch_size=settings[setting.BATCH_SIZE],
        linger_ms=settings[setting.LINGER_MS],
        delivery_timeout_ms=settings[setting.DELIVERY_TIMEOUT_MS],
        request_size=settings[setting.MAX_REQUEST_SIZE],
        attempts=settings[setting.RETRIES],
        in_flight=settings[setting.MAX_IN_FLIGHT],
        is_idempotent=is_idempotent,
    )
