"""The object names of a copied segment: `TOPIC-TOPICID/PARTITION/OFFSET-SEGMENTID.SUFFIX`.

Each object has the same format as the file in a log directory, so `kafka-dump-log` can read a downloaded one. The ids make names unique:
neither a recreated topic nor a second copy of a segment collides with the first.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from odradek.base.identifiers import Uuid, uuid_from_text, uuid_to_text
from odradek.storage.files.names import OFFSET_DIGITS, offset_name
from odradek.storage.tiered.remote_segment import RemoteSegment
from odradek.storage.tiered.store import IndexType

LOG: Final = "log"
SUFFIXES: Final = (LOG, *(index.value for index in IndexType))
# The topic name is only for readability. Together with the topic id, it must fit into a directory name.
TOPIC_LENGTH_MAX: Final = 200
UUID_LENGTH: Final = 22
CLAIMS_FOLDER: Final = "odradek-claims/"


def object_name(segment: RemoteSegment, suffix: str) -> str:
    """The name of one of the segment's objects."""
    topic, partition = segment.topic_partition
    folder = f"{topic[:TOPIC_LENGTH_MAX]}-{uuid_to_text(segment.topic_id)}/{partition}"
    return f"{folder}/{offset_name(segment.start_offset)}-{uuid_to_text(segment.segment_id)}.{suffix}"


def claim_name(cluster_id: str) -> str:
    """The object with which a restored or forked cluster claims its inherited segments."""
    return CLAIMS_FOLDER + cluster_id


class Owner(NamedTuple):
    """The partition and segment that an object belongs to."""

    topic_id: Uuid
    partition: int
    segment_id: Uuid
    start_offset: int


def owner_of(name: str) -> Owner | None:
    """Parse an object name. Return None if it does not belong to a segment."""
    folders, _, file_name = name.rpartition("/")
    stem, _, suffix = file_name.partition(".")
    topic, _, partition = folders.partition("/")
    if (
        not partition.isdecimal()
        or suffix not in SUFFIXES
        or not stem[:OFFSET_DIGITS].isdecimal()
        or stem[OFFSET_DIGITS : OFFSET_DIGITS + 1] != "-"
    ):
        return None
    try:
        topic_id, segment_id = uuid_from_text(topic[-UUID_LENGTH:]), uuid_from_text(stem[OFFSET_DIGITS + 1 :])
        return Owner(topic_id, int(partition), segment_id, int(stem[:OFFSET_DIGITS]))
    except ValueError:
        return None
