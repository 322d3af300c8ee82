"""`message.timestamp.type`. It is a separate module because clients that write batches need no other topic configuration."""

from enum import IntEnum


class TimestampType(IntEnum):
    """The value is the batch attribute bit 3."""

    CREATE_TIME = 0
    LOG_APPEND_TIME = 1
