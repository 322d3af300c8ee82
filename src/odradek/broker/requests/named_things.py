"""Enforces `odradek.request.max.names` for every API, before a request is decoded or served.

A 100 MB request can hold thirty million names, which would block the event loop for many seconds. No list in a request may have more
entries than the limit, and all lists and tagged fields together no more than twice as many: one partition for each topic. A request that
exceeds this closes its connection. Lowering the limit does not affect requests between nodes, which keep the default.

mypyc compiles this module.
"""

from __future__ import annotations

import time
from typing import Final, final

from mypy_extensions import i64

from odradek.base.errors import ProtocolViolation
from odradek.base.identifiers import UUID_SIZE
from odradek.protocol import apis
from odradek.protocol.api_keys import FETCH, PRODUCE
from odradek.protocol.field_versions import PRODUCE_FLEXIBLE_SINCE, PRODUCE_TOPIC_ID_SINCE
from odradek.protocol.headers import RequestHeader, decode_request_header
from odradek.protocol.message import Message
from odradek.protocol.messages.fetch import FetchRequest
from odradek.wire.frame_cursor import CLIENT_ID_POSITION, FrameCursor
from odradek.wire.limited_frame import LimitedFrame, TooManyEntries

FLEXIBLE_HEADER: Final = 2
ENTRIES_PER_NAME: Final = 2
# A topic of a Fetch request takes at least this many bytes.
FETCH_ENTRY_SIZE_MIN: Final = 3
# A decoding thread releases the GIL after this many entries. The event loop would otherwise wait 5 ms for it after every system call.
ENTRIES_PER_PAUSE: Final = 300
PAUSE_S: Final = 0.00005


@final
class _Pauses:
    __slots__ = ("_count",)

    def __init__(self) -> None:
        self._count = 0

    def on_count(self, count: int) -> None:
        self._count += count + 1
        if self._count >= ENTRIES_PER_PAUSE:
            self._count = 0
            time.sleep(PAUSE_S)


@final
class NamesLimit:
    """The limit of one node. A frame of at most `names_max` bytes cannot exceed it, and needs no check."""

    __slots__ = ("_of_nodes", "names_max")

    def __init__(self, names_max: int, default: int) -> None:
        self.names_max = names_max
        self._of_nodes = max(names_max, default)

    def check(self, data: bytes, start: i64, end: i64, api_key: int, api_version: int, is_on_controller: bool) -> None:
        """Raises ProtocolViolation if the request in `data[start:end]` exceeds the limit or is malformed."""
        limit = self._of_nodes if is_on_controller else self.names_max
        if api_key == FETCH and end - start <= limit * FETCH_ENTRY_SIZE_MIN:
            return
        cursor = FrameCursor(data, start + CLIENT_ID_POSITION, end)
        try:
            cursor.skip_client_id()
            left: i64 = limit * ENTRIES_PER_NAME
            if apis.request_header_version(api_key, api_version) == FLEXIBLE_HEADER:
                left = _skip_tagged_fields(cursor, left)
            if api_key == PRODUCE:
                _check_produce(cursor, api_version, limit, left)
                return
            body = data[cursor.position : end]
            if api_key != FETCH:
                apis.request_type(api_key).decode(_limited(body, limit), 0, api_version)
                return
            fetch, _ = FetchRequest.decode(_limited(body, self._of_nodes), 0, api_version)
            if limit < self._of_nodes and fetch.replica_id < 0 and fetch.replica_state.replica_id < 0:
                FetchRequest.decode(_limited(body, limit), 0, api_version)
        except TooManyEntries:
            raise _violation(limit) from None

    def decode(self, frame: bytes, api_key: int, api_version: int, is_on_controller: bool) -> tuple[RequestHeader, Message]:
        """Check and decode a large request in one pass, on a thread. Raises as `check`."""
        limit = self._of_nodes if is_on_controller else self.names_max
        cursor = FrameCursor(frame, CLIENT_ID_POSITION, len(frame))
        try:
            cursor.skip_client_id()
            if apis.request_header_version(api_key, api_version) == FLEXIBLE_HEADER:
                _skip_tagged_fields(cursor, limit * ENTRIES_PER_NAME)
            header, position = decode_request_header(frame, 0)
            limited = _limited(frame, limit)
            limited.on_count = _Pauses().on_count
            return header, apis.request_type(api_key).decode(limited, position, api_version)[0]
        except TooManyEntries:
            raise _violation(limit) from None


def _violation(limit: int) -> ProtocolViolation:
    return ProtocolViolation(f"it has more entries than odradek.request.max.names={limit} allows")


def _limited(body: bytes, limit: int) -> LimitedFrame:
    frame = LimitedFrame(body)
    frame.array_max, frame.entries_left = limit, limit * ENTRIES_PER_NAME
    return frame


def _check_produce(cursor: FrameCursor, version: i64, limit: i64, left: i64) -> None:
    """Walk the request in place: large Produce requests are common, and decoding would copy their records."""
    is_flexible = version >= PRODUCE_FLEXIBLE_SINCE
    cursor.take(max(cursor.string_size(is_flexible), 0))  # transactional id
    cursor.i16()  # acks
    cursor.i32()  # timeout
    topics = cursor.array_length(is_flexible)
    left = _spend(left, topics, limit)
    while topics > 0:
        cursor.take(UUID_SIZE if version >= PRODUCE_TOPIC_ID_SINCE else cursor.string_size(is_flexible))
        partitions = cursor.array_length(is_flexible)
        left = _spend(left, partitions, limit)
        while partitions > 0:
            cursor.i32()
            cursor.take(max(cursor.unsigned_varint() - 1 if is_flexible else cursor.i32(), 0))
            if is_flexible:
                left = _skip_tagged_fields(cursor, left)
            partitions -= 1
        if is_flexible:
            left = _skip_tagged_fields(cursor, left)
        topics -= 1
    if is_flexible:
        _skip_tagged_fields(cursor, left)


def _skip_tagged_fields(cursor: FrameCursor, left: i64) -> i64:
    position = cursor.position
    left = _spend(left, cursor.unsigned_varint(), left)
    cursor.position = position
    cursor.skip_tagged_fields()
    return left


def _spend(left: i64, count: i64, count_max: i64) -> i64:
    if count > count_max or count > left:
        raise TooManyEntries("it has too many entries")
    return left - count
