"""CRC-32C (Castagnoli), the checksum of Kafka's record batches, producer snapshots and metadata snapshots."""

from __future__ import annotations

from collections.abc import Callable

from fastcrc.crc32 import iscsi

# crc32c(data[, checksum of the preceding data])
crc32c: Callable[..., int] = iscsi
