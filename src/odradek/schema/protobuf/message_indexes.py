"""The message indexes between the schema id and the payload, which identify a record's message type.

The schema id identifies only the file. The indexes are the message's position among the top-level messages, then among the nested ones, and
so on: `[1, 0]` is the first message inside the second. Enums are not counted. The encoding is the count followed by the indexes, as zigzag
varints. The most common case, `[0]`, is the single byte 0.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, Protocol

from odradek.base.errors import Misuse, ProtocolViolation
from odradek.wire.varint import read_unsigned_varint, read_varint, write_varint

FIRST_MESSAGE: Final = (0,)
# A longer path than any schema can nest is corrupt, and would be read up to the end of the record.
MESSAGE_INDEXES_MAX: Final = 100


class MessageNode(Protocol):
    """A message's name, and its nested messages in declaration order."""

    @property
    def name(self) -> str: ...

    @property
    def messages(self) -> Sequence[MessageNode]: ...


def indexes_of_message(full_name: str, package: str, messages: Sequence[MessageNode]) -> tuple[int, ...]:
    """The path to `full_name` (`shop.Order.Item`) in a file of `package` with `messages` at its top.

    Raises:
        Misuse: the file has no such message.
    """
    prefix = f"{package}." if package else ""
    path: list[int] = []
    if full_name.startswith(prefix):
        for part in full_name.removeprefix(prefix).split("."):
            position = next((index for index, message in enumerate(messages) if message.name == part), None)
            if position is None:
                break
            path.append(position)
            messages = messages[position].messages
        else:
            return tuple(path)
    raise Misuse(f"the schema has no message {full_name}")


def message_at_indexes(indexes: Sequence[int], package: str, messages: Sequence[MessageNode]) -> str:
    """Returns the full name of the message at `indexes`. This is the inverse of `indexes_of_message`.

    Raises:
        ProtocolViolation: there is no such message, so the record does not match its schema id.
    """
    names = [package] if package else []
    for position in indexes:
        if not 0 <= position < len(messages):
            break
        names.append(messages[position].name)
        messages = messages[position].messages
    else:
        if indexes:
            return ".".join(names)
    raise ProtocolViolation(f"the schema has no message at {list(indexes)}")


def encode_message_indexes(indexes: Sequence[int]) -> bytes:
    """The bytes between id and payload."""
    if tuple(indexes) == FIRST_MESSAGE:
        return b"\0"
    out = bytearray()
    write_varint(out, len(indexes))
    for position in indexes:
        write_varint(out, position)
    return bytes(out)


def decode_message_indexes(data: bytes, position: int) -> tuple[tuple[int, ...], int]:
    """Returns the indexes that start at `position`, and the position of the payload after them.

    The first message is accepted both as one byte and in full (`02 00`). Old clients wrote unsigned varints instead of zigzag. They are
    detected when zigzag decoding gives a negative number, which covers all top-level messages.

    Raises:
        ProtocolViolation: the indexes are truncated or invalid.
    """
    if position < len(data) and data[position] == 0:
        return FIRST_MESSAGE, position + 1
    for read in (read_varint, read_unsigned_varint):
        count, behind = read(data, position)
        if count > MESSAGE_INDEXES_MAX:
            raise ProtocolViolation(f"{count} message indexes at {position}, more than the {MESSAGE_INDEXES_MAX} that a schema can need")
        indexes: list[int] = []
        while len(indexes) < count:
            index, behind = read(data, behind)
            indexes.append(index)
        if indexes and min(indexes) >= 0:
            return tuple(indexes), behind
    raise ProtocolViolation(f"there are no message indexes at {position}")
