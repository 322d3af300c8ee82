"""Errors as Kafka's client words them, for scripts that print its exceptions: their class, and a sentence where the broker sends none."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from odradek.base.error_codes import ErrorCode, error_entry
from odradek.base.errors import OdradekError
from odradek.client.errors import Refused

_PACKAGE: Final = "org.apache.kafka.common.errors."
# Where the class is not called like the code.
_CLASSES: Final[Mapping[int, str]] = {
    ErrorCode.NON_EMPTY_GROUP: "GroupNotEmptyException",
    ErrorCode.TOPIC_ALREADY_EXISTS: "TopicExistsException",
    ErrorCode.INVALID_CONFIG: "InvalidConfigurationException",
    ErrorCode.UNSUPPORTED_VERSION: "UnsupportedVersionException",
}
_SENTENCES: Final[Mapping[int, str]] = {
    ErrorCode.GROUP_ID_NOT_FOUND: "The group id does not exist.",
    ErrorCode.NON_EMPTY_GROUP: "The group is not empty.",
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: "This server does not host this topic-partition.",
    ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC: (
        "Deleting offsets of a topic is forbidden while the consumer group is actively subscribed to it."
    ),
    ErrorCode.OFFSET_OUT_OF_RANGE: "The requested offset is not within the range of offsets maintained by the server.",
    ErrorCode.INVALID_REPLICA_ASSIGNMENT: "Replica assignment is invalid.",
}


def sentence(error: OdradekError) -> str:
    """What happened: the broker's own words, or those of Kafka's client for the code."""
    if not isinstance(error, Refused):
        return str(error)
    return _SENTENCES.get(error.code, error.message) if error.message == error_entry(error.code).sentence else error.message


def exception(error: OdradekError) -> str:
    """The class of Kafka's exception in front of the sentence."""
    if not isinstance(error, Refused):
        return str(error)
    name = _CLASSES.get(error.code) or f"{''.join(part.capitalize() for part in error.name.split('_'))}Exception"
    return f"{_PACKAGE}{name}: {sentence(error)}"
