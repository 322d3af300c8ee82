"""The file and directory names of a log, which match Kafka's (`LogFileUtils.java`, `LocalLog.java`)."""

from __future__ import annotations

import random
import sys

from odradek.base.identifiers import TopicPartition

LOG_SUFFIX = ".log"
OFFSET_INDEX_SUFFIX = ".index"
TIME_INDEX_SUFFIX = ".timeindex"
TRANSACTION_INDEX_SUFFIX = ".txnindex"
PRODUCER_SNAPSHOT_SUFFIX = ".snapshot"
DELETED_SUFFIX = ".deleted"
CLEANED_SUFFIX = ".cleaned"
SWAP_SUFFIX = ".swap"
# Specific to Odradek (`recovery.repairs`).
REPAIR_SUFFIX = ".repair" + DELETED_SUFFIX

LEADER_EPOCH_CHECKPOINT = "leader-epoch-checkpoint"
# An empty file that Apache Kafka does not have, and ignores (`log.leader_epochs`).
PARTIAL_EPOCHS_MARKER = LEADER_EPOCH_CHECKPOINT + ".partial"
PARTITION_METADATA = "partition.metadata"
# Apache Kafka does not have this file either (`recovery.restart_offset`).
RESTART_OFFSET = "odradek-restart-offset"

DELETE_DIRECTORY_SUFFIX = "-delete"
FUTURE_DIRECTORY_SUFFIX = "-future"
STRAY_DIRECTORY_SUFFIX = "-stray"

OFFSET_DIGITS = 20
DIRECTORY_NAME_SIZE_MAX = 255


def offset_name(offset: int) -> str:
    """Twenty digits, so that names sort as offsets do."""
    return f"{offset:020d}"


def offset_of(name: str) -> int | None:
    """The offset at the start of a file name, or None if the name has none."""
    digits, point, _ = name.partition(".")
    return int(digits) if point and len(digits) >= OFFSET_DIGITS and digits.isdecimal() else None


def log_directory_name(partition: TopicPartition) -> str:
    return f"{partition.topic}-{partition.partition}"


def leaving_directory_name(partition: TopicPartition, suffix: str, rng: random.Random) -> str:
    """The new name for a log directory that is leaving service. The topic is truncated to keep the name within 255 bytes."""
    tail = f"-{partition.partition}.{rng.getrandbits(128):032x}{suffix}"
    return partition.topic[: DIRECTORY_NAME_SIZE_MAX - len(tail)] + tail


def parse_log_directory_name(name: str) -> TopicPartition | None:
    """The partition for the directory name of a live log, or None for any other name."""
    topic, dash, index = name.rpartition("-")
    if not dash or not topic or not index.isascii() or not index.isdecimal():
        return None
    return TopicPartition(sys.intern(topic), int(index))
