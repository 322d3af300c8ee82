"""Identifiers: node ids, sentinel values, topic partitions and Kafka's UUIDs.

A Kafka UUID is 16 bytes on the wire and 22 characters of URL-safe base64 as text (`org.apache.kafka.common.Uuid`). It is stored as `bytes`,
which hash and compare quickly and need no conversion in the codec.
"""

from __future__ import annotations

from base64 import urlsafe_b64decode, urlsafe_b64encode
from typing import TYPE_CHECKING, Final, NewType

from odradek.base.quick_tuple import NamedTuple

if TYPE_CHECKING:
    import random

NodeId = NewType("NodeId", int)
Uuid = NewType("Uuid", bytes)

UUID_SIZE: Final = 16
ZERO_UUID = Uuid(bytes(16))
# The topic id of `__cluster_metadata` and, as a directory id, "not assigned yet" (`DirectoryId.java`).
METADATA_TOPIC_ID = Uuid(bytes(15) + b"\x01")
METADATA_TOPIC_NAME = "__cluster_metadata"
REMOTE_LOG_METADATA_TOPIC = "__remote_log_metadata"
MIGRATING_DIRECTORY = ZERO_UUID
UNASSIGNED_DIRECTORY = Uuid(bytes(15) + b"\x01")
LOST_DIRECTORY = Uuid(bytes(15) + b"\x02")
# Kafka reserves the first hundred UUIDs and never generates them.
RESERVED_UUIDS_COUNT: Final = 100

NO_NODE = NodeId(-1)
NO_OFFSET: Final = -1
NO_LEADER_EPOCH: Final = -1
NO_PRODUCER_ID: Final = -1
NO_TIMESTAMP: Final = -1

# The special timestamps of ListOffsets. `broker.handlers.list_offsets` documents each.
LATEST_TIMESTAMP: Final = -1
EARLIEST_TIMESTAMP: Final = -2
MAX_TIMESTAMP: Final = -3
EARLIEST_LOCAL_TIMESTAMP: Final = -4
LATEST_TIERED_TIMESTAMP: Final = -5
EARLIEST_PENDING_UPLOAD_TIMESTAMP: Final = -6

# The replica ids of clients that are not followers. Followers also answer the debugging id, with their own log end offset.
CONSUMER_REPLICA_ID: Final = -1
DEBUGGING_REPLICA_ID: Final = -2


class TopicPartition(NamedTuple):
    """One partition of one topic."""

    topic: str
    partition: int

    def __str__(self) -> str:
        return f"{self.topic}-{self.partition}"


def uuid_to_text(uuid: Uuid) -> str:
    """The 22 characters Kafka prints: URL-safe base64 without padding."""
    assert len(uuid) == UUID_SIZE
    return urlsafe_b64encode(uuid).rstrip(b"=").decode("ascii")


def uuid_from_text(text: str) -> Uuid:
    """Parse a UUID from its text form.

    Raises:
        ValueError: `text` is not 16 bytes of URL-safe base64.
    """
    if len(text) > 24:
        raise ValueError(f"{text!r} is too long to be a UUID")
    try:
        decoded = urlsafe_b64decode(text + "=" * (-len(text) % 4))
    except ValueError as error:
        raise ValueError(f"{text!r} is not a UUID in base64") from error
    if len(decoded) != UUID_SIZE:
        raise ValueError(f"{text!r} is {len(decoded)} bytes in base64, a UUID has {UUID_SIZE}")
    return Uuid(decoded)


def random_uuid(rng: random.Random) -> Uuid:
    """Return a version 4 UUID that is not reserved and whose text does not start with `-`, which would look like an option."""
    while True:
        drawn = bytearray(rng.randbytes(UUID_SIZE))
        drawn[6] = (drawn[6] & 0x0F) | 0x40
        drawn[8] = (drawn[8] & 0x3F) | 0x80
        uuid = Uuid(bytes(drawn))
        if not uuid_to_text(uuid).startswith("-"):
            return uuid


def is_reserved_uuid(uuid: Uuid) -> bool:
    """Whether Kafka reserves this UUID."""
    return int.from_bytes(uuid, "big") < RESERVED_UUIDS_COUNT
