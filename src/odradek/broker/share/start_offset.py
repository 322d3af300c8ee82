"""Finds the start offset of a new share partition from the group's `share.auto.offset.reset`."""

from __future__ import annotations

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import OdradekError, OversizedRecord, RequestRefused, StorageFailure
from odradek.broker.fetch import local_times
from odradek.broker.replicas.partition import Partition
from odradek.broker.share.parts import ShareParts
from odradek.config.group.offset_reset import duration_ms


async def initial_start_offset(parts: ShareParts, partition: Partition, strategy: str) -> int:
    """Return the offset for `earliest`, `latest` or `by_duration:`. If no record is recent enough, the group starts at the end.

    Raises:
        RequestRefused: the log cannot be read, or a new leader does not know its high watermark yet.
    """
    log = partition.log
    if strategy == "earliest":
        return log.log_start_offset
    end_offset, is_end_known = log.high_watermark, partition.is_end_known
    if strategy != "latest":
        timestamp = max(parts.node.clock.now_ms() - (duration_ms(strategy.partition(":")[2]) or 0), 0)
        try:
            if parts.remote_times is not None:
                found = await parts.remote_times.first_at_or_after(partition, timestamp, parts.node.pool)
            else:
                found = await local_times.first_at_or_after(log, timestamp, parts.node.pool)
        except StorageFailure as error:
            raise RequestRefused(ErrorCode.KAFKA_STORAGE_ERROR) from error
        except OversizedRecord as error:
            raise RequestRefused(ErrorCode.INVALID_RECORD, str(error)) from error
        except OdradekError as error:
            raise RequestRefused(ErrorCode.OFFSET_NOT_AVAILABLE) from error
        if found is not None and found.offset < end_offset:
            return found.offset
    if not is_end_known:
        raise RequestRefused(ErrorCode.OFFSET_NOT_AVAILABLE)
    return end_offset
