"""The size from which the producer or a broker rejects a record. That would fail the task, so a larger one suspends its table instead."""

from __future__ import annotations

from typing import Final, final

from odradek.config.client import producer_settings
from odradek.config.client.load import load_client_settings
from odradek.connect.cdc.repair.topics import TopicInfo
from odradek.connect.client_settings import ClientSettings

# A topic's limit includes the header of the record's batch.
_BATCH_HEADER_BYTES: Final = 61
# What a codec can add to data that it cannot compress.
_FRAME_BYTES: Final = 64
_GROWTH_DIVISOR: Final = 1_000


@final
class SizeLimits:
    def __init__(self, client: ClientSettings, *, has_catalog: bool) -> None:
        self._has_catalog = has_catalog
        settings = load_client_settings(producer_settings.PRODUCER_SETTINGS, client.producer({}))
        self._producer_bytes_max = min(settings[producer_settings.MAX_REQUEST_SIZE], settings[producer_settings.BUFFER_MEMORY])
        self._is_compressed = settings[producer_settings.COMPRESSION_TYPE] != "none"

    def record_bytes_max(self, topic: TopicInfo | None) -> int:
        """A topic limits the compressed size, which is not known before a record is sent. A source with a catalog assumes the worst."""
        if topic is None or (self._is_compressed and not self._has_catalog):
            return self._producer_bytes_max
        growth_bytes = _FRAME_BYTES + topic.message_bytes_max // _GROWTH_DIVISOR if self._is_compressed else 0
        return min(self._producer_bytes_max, topic.message_bytes_max - _BATCH_HEADER_BYTES - growth_bytes)
