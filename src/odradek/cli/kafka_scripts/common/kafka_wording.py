"""Formats errors as the Java client does, for scripts that print its exception class and default message."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from odradek.base.error_codes import ErrorCode, error_entry
from odradek.base.errors import OdradekError
from odradek.client.errors import BrokerError

_PACKAGE: Final = "org.apache.kafka.common.errors."
# Exception classes whose names cannot be derived from the error code's name.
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
    """Return the broker's error message, or else the Java client's default message for the error code."""
    if not isinstance(error, BrokerError):
        return str(error)
    return _SENTENCES.get(error.code, error.message) if error.message == error_entry(error.code).sentence else error.message


def exception(error: OdradekError) -> str:
    """Return the error message prefixed with Kafka's exception class."""
    if not isinstance(error, BrokerError):
        return str(error)
    name = _CLASSES.get(error.code) or f"{''.join(part.capitalize() for part in error.name.split('_'))}Exception"
    return f"{_PACKAGE}{name}: {sentence(error)}"
