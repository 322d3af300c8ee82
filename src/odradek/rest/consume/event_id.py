"""The id of a server-sent event: the position in every partition, so that any proxy can resume the stream without keeping state.

An id is `1.HISTORY.OFFSETS.CHECKSUM`. The history has the topic id, and each partition's number and newest landmark (`client/history`).
"""

from __future__ import annotations

import zlib
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Iterable, Mapping
from typing import Annotated, Final

import msgspec

from odradek.base.identifiers import Uuid
from odradek.client.history.core.position import Landmark, LogPosition
from odradek.rest.errors import RestError

_HISTORY: Final = msgspec.msgpack.Decoder(tuple[str, Annotated[bytes, msgspec.Meta(min_length=16)], dict[int, tuple[Landmark, ...]]])
_BYTES_MAX: Final = 1 << 17


def history_text(topic: str, positions: Mapping[int, LogPosition]) -> bytes:
    topic_id = bytes(next(iter(positions.values())).topic_id)
    data = msgspec.msgpack.encode((topic, topic_id, {index: one.landmarks[-1:] for index, one in positions.items()}))
    return urlsafe_b64encode(zlib.compress(data, 1)).rstrip(b"=")


def event_id(history: bytes, offsets: Iterable[int]) -> bytes:
    """The checksum catches an id that was cut short, whose last offset would be another number."""
    text = b"1.%s.%s" % (history, "-".join(map(str, offsets)).encode())
    return b"%s.%x" % (text, zlib.crc32(text))


def parse_event_id(topic: str, text: str) -> dict[int, LogPosition]:
    try:
        _, history, numbers, _ = text.encode().split(b".")
        offsets = list(map(int, numbers.split(b"-")))
        name, topic_id, landmarks = _HISTORY.decode(zlib.decompressobj().decompress(urlsafe_b64decode(history + b"=="), _BYTES_MAX))
        if name == topic and event_id(history, offsets) == text.encode():
            return {
                index: LogPosition(offset, Uuid(topic_id), landmarks[index][-1:]) for index, offset in zip(landmarks, offsets, strict=True)
            }
    except ValueError, zlib.error, msgspec.DecodeError:
        pass
    raise RestError(400, f"Last-Event-ID is not the id of an event of the topic {topic}")
