"""Chooses the serialization of a topic's keys or values. Encoders block, so they are made and run in threads."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from odradek.base import long_numbers
from odradek.client import Header
from odradek.console.errors import Failure
from odradek.serde import RegistryClient, RegistryError
from odradek.serde.formats.codec import UnknownMessage
from odradek.serde.frame import find_frame
from odradek.serde.writer import RecordWriter, latest_schema, primitive_bytes
from odradek.values.primitives import BINARY_PRIMITIVES

Encoder = Callable[[bytes, list[Header]], bytes | None]
# A page must not wait long for a registry that is down.
LOOKUP_TIMEOUT_S: Final = 3.0
_PARTS: Final = ("key", "value")


async def registered_parts(registry: RegistryClient | None, topic: str) -> set[str]:
    """Return which of `key` and `value` have a subject. If that is unknown, both count, so that the defaults never skip a schema."""
    if registry is None:
        return set()
    try:
        async with asyncio.timeout(LOOKUP_TIMEOUT_S):
            return {part for part in _PARTS if await asyncio.to_thread(latest_schema, registry, f"{topic}-{part}")}
    except RegistryError, TimeoutError:
        return set(_PARTS)


def encoder_of(registry: RegistryClient | None, topic: str, part: str, encoding: str, message: str, file_format: str) -> Encoder:
    """`message` selects a Protobuf type. `file_format` is that of an import, or empty."""
    if encoding != "schema":
        return lambda data, headers: primitive_bytes(encoding, data) if encoding in BINARY_PRIMITIVES else data
    if registry is None:
        raise Failure("No schema registry is configured")
    subject = f"{topic}-{part}"
    if (latest := latest_schema(registry, subject)) is None:
        raise Failure(f"The subject {subject} cannot be read", "It does not exist. Register a schema, or choose another format.")
    try:
        writer = RecordWriter(registry, latest, topic, is_key=part == "key", message=message or None)
    except UnknownMessage as error:
        raise Failure("Choose a Protobuf message type", f"{subject} has {', '.join(error.names) or 'none'}.") from error
    if file_format == "records":
        # The Text and Hex views export records that are already serialized.
        return lambda data, headers: data if find_frame(data, headers, is_key=part == "key") else writer.write_text(data, headers)
    if (file_format, part) == ("csv", "value"):
        return lambda data, headers: writer.write(long_numbers.loads(data), headers, is_row=True)
    return lambda data, headers: writer.write_text(data, headers, is_line=False)
