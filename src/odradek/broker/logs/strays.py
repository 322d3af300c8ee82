"""Handles stray logs at startup: logs that the cluster no longer assigns to this node.

A log that the metadata does not list is renamed and kept (`storage.directories.log_removal`). It is removed only if the metadata log
records its topic's deletion. That happens if the node crashed between that record and the rename, or if the directory was missing at the
time. Snapshots do not retain deletions, so the logs of topics deleted long ago are also kept.
"""

from __future__ import annotations

import logging

from odradek.base.errors import StorageFailure
from odradek.base.identifiers import Uuid
from odradek.metadata.image import MetadataImage
from odradek.metadata.record_codec import decode_metadata_record
from odradek.protocol.internal_records.metadata import RemoveTopicRecord
from odradek.raft.metadata_log import MetadataLog
from odradek.storage.directories.log_directories import LogDirectories

log = logging.getLogger(__name__)


class RecordedDeletions:
    """The topics whose deletion is recorded in the metadata log. The log is read lazily, because most starts do not need it."""

    __slots__ = ("_ids", "_metadata_log")

    def __init__(self, metadata_log: MetadataLog) -> None:
        self._metadata_log = metadata_log
        self._ids: frozenset[Uuid] | None = None

    def __contains__(self, topic_id: Uuid) -> bool:
        if self._ids is None:
            records = (
                decode_metadata_record(value)
                for batch in self._metadata_log.read(self._metadata_log.start_offset)
                for value in batch.values
            )
            self._ids = frozenset(record.topic_id for record in records if isinstance(record, RemoveTopicRecord))
        return topic_id in self._ids


def set_strays_aside(logs: LogDirectories, image: MetadataImage) -> None:
    """Set aside the logs of partitions that are not in the cluster's metadata."""
    for held in logs:
        topic = image.topics.by_name.get(held.topic_partition.topic)
        is_known = topic is not None and held.topic_partition.partition in topic.partitions and held.topic_id in (None, topic.id)
        if is_known:
            continue
        try:
            logs.set_aside(held.topic_partition)
        except StorageFailure as error:
            log.error("stray log could not be renamed", extra={"partition": str(held.topic_partition), "reason": str(error)})
            continue
        log.warning(
            "log belongs to no partition of the cluster and is set aside",
            extra={
                "partition": str(held.topic_partition),
                "renamed_to": held.directory,
                "help": "delete the renamed directory if you do not need it",
            },
        )
