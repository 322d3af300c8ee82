"""The consumer protocol embedded in the otherwise opaque metadata and assignments of classic groups (`ConsumerProtocol.java`).

The format is an int16 version followed by a message. An unknown newer version is parsed as the latest known one, which is its prefix.
"""

from __future__ import annotations

from struct import Struct
from typing import Final

from odradek.base.errors import ProtocolViolation
from odradek.protocol.internal_records.consumer_protocol import ConsumerProtocolAssignment, ConsumerProtocolSubscription

_VERSION: Final = Struct(">h")


def _read_version(data: bytes, version_max: int) -> int:
    if len(data) < _VERSION.size:
        raise ProtocolViolation("metadata of a consumer is shorter than its version")
    (version,) = _VERSION.unpack_from(data)
    if version < 0:
        raise ProtocolViolation(f"metadata of a consumer has version {version}")
    return min(int(version), version_max)


def subscription_of(metadata: bytes) -> ConsumerProtocolSubscription:
    """Decode a consumer's subscription.

    Raises:
        ProtocolViolation: the bytes are not a valid subscription.
    """
    version = _read_version(metadata, ConsumerProtocolSubscription.VERSION_MAX)
    subscription, _ = ConsumerProtocolSubscription.decode(metadata, _VERSION.size, version)
    return subscription


def subscribed_topics(metadata: bytes) -> list[str]:
    """Decode only the topics, which have the same position in every version.

    Raises:
        ProtocolViolation: the bytes are not a valid subscription.
    """
    _read_version(metadata, ConsumerProtocolSubscription.VERSION_MAX)
    subscription, _ = ConsumerProtocolSubscription.decode(metadata, _VERSION.size, 0)
    return subscription.topics


def assignment_of(data: bytes) -> ConsumerProtocolAssignment:
    """Decode a consumer's assignment.

    Raises:
        ProtocolViolation: the bytes are not a valid assignment.
    """
    version = _read_version(data, ConsumerProtocolAssignment.VERSION_MAX)
    assignment, _ = ConsumerProtocolAssignment.decode(data, _VERSION.size, version)
    return assignment


def assignment_version_for(metadata: bytes) -> int:
    """Return the assignment version that a consumer supports, which is the version of its subscription.

    Raises:
        ProtocolViolation: the bytes are not a valid subscription.
    """
    return _read_version(metadata, ConsumerProtocolAssignment.VERSION_MAX)


def encode_assignment(assignment: ConsumerProtocolAssignment, version: int) -> bytes:
    """Encode an assignment for a classic consumer."""
    out = bytearray(_VERSION.pack(version))
    assignment.encode(out, version)
    return bytes(out)
