"""Creates a log, after checking that no other topic's log has its directory name."""

from __future__ import annotations

from contextlib import suppress

from odradek.base.identifiers import Uuid, uuid_to_text
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.storage.errors import NameTaken, is_shortage
from odradek.storage.log.location import LogLocation
from odradek.storage.log.log import Log
from odradek.storage.recovery.found_logs import topic_id_in


def make_log(location: LogLocation, topic_id: Uuid, configuration: LogConfiguration) -> Log:
    """Create a log in `location`, or open what a crash left of the same log. After a shortage, the partial directory is removed.

    Raises:
        NameTaken: another topic's log is there.
        OSError: the disk failed or is full.
    """
    was_there = location.filesystem.exists(location.directory)
    if was_there:
        _check_is_of(location, topic_id)
    try:
        return Log.load(location, configuration, topic_id=topic_id)
    except OSError as error:
        if is_shortage(error) and not was_there:
            # A retry would mistake a directory without its files for the log.
            with suppress(OSError):
                location.filesystem.remove_tree(location.directory)
        raise


def _check_is_of(location: LogLocation, topic_id: Uuid) -> None:
    """On a case-insensitive file system, `Orders-0` and `orders-0` are one directory. Kafka raises InconsistentTopicIdException."""
    found = topic_id_in(location.filesystem, location.directory)
    if found not in (None, topic_id):
        raise NameTaken(
            f"{location.directory} holds the log of another topic (id {uuid_to_text(found)}, not {uuid_to_text(topic_id)}): "
            "on this disk, topics whose names differ only in case cannot both exist"
        )
