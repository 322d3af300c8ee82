"""Wraps an API while client quotas exist: measures each request, sets the throttle time and mutes the connection for that long.

The response is sent immediately with the throttle time (KIP-219). A throttled consumer gets an empty response and repeats the fetch. If a
single response exceeds the quota, as a large batch can, it is sent anyway, because the consumer could not make progress otherwise.
A throttled share consumer gets its response, because its records are already locked and its acknowledgements applied.
Followers are exempt, because replication has separate quotas. So are the other requests of nodes and standbys (`cluster_connections`).

mypyc compiles this module; it also runs interpreted.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Final, final

from mypy_extensions import i64

from odradek.base.errors import Misuse
from odradek.broker.access.client_quotas import ClientQuotas
from odradek.broker.access.fetch_fields import fetch_replica_id, fetch_session_epoch
from odradek.broker.requests.frame_path import FramePath
from odradek.net.frame_connection import FrameConnection
from odradek.net.output import FileRange, HeldResponse
from odradek.protocol import api_keys, apis
from odradek.protocol.field_versions import FETCH_FLEXIBLE_SINCE, FETCH_REPLICA_STATE_SINCE, FETCH_SESSION_ID_SINCE
from odradek.protocol.headers import decode_request_header, decode_response_header, encode_response_header
from odradek.protocol.messages.fetch import FetchResponse
from odradek.security.quota_keys import CONSUMER_BYTE_RATE, REQUEST_PERCENTAGE
from odradek.wire.frame_cursor import FrameCursor

if TYPE_CHECKING:
    from odradek.protocol.headers import RequestHeader
    from odradek.protocol.message import Message

Pieces = Sequence[bytes | FileRange]
CallLater = Callable[[float, Callable[[], None]], object]
# Receives the id of a fetch session whose response was dropped, and whether that response would have created the session.
TakeBack = Callable[[int, bool], None]
MS_PER_S: Final = 1_000
# One percent of a CPU core for one second (KIP-124).
NS_PER_PERCENT_SECOND: Final = 10_000_000
PERCENT: Final = 100
FRAME_SIZE_BYTES: Final = 4
# The controller may already have set a throttle time in the responses of these APIs.
CHANGES_OF_TOPICS: Final = frozenset({api_keys.CREATE_TOPICS, api_keys.DELETE_TOPICS, api_keys.CREATE_PARTITIONS})


@final
class Silence:
    """Mutes throttled connections."""

    __slots__ = ("_call_later",)

    def __init__(self, call_later: CallLater) -> None:
        self._call_later = call_later

    def keep(self, connection: FrameConnection, wait_ms: int) -> None:
        """Process no request from `connection` for `wait_ms`."""
        connection.pause()
        self._call_later(wait_ms / MS_PER_S, connection.go_on)


@final
class MeteredPath(FramePath):
    """Meters one API. `path` is its fast path, if it has one, and `serve` handles the remaining frames."""

    __slots__ = ("_api_key", "_path", "_quotas", "_serve", "_silence", "_take_back")

    def __init__(
        self,
        api_key: int,
        path: FramePath | None,
        serve: Callable[[FrameConnection, bytes], None],
        quotas: ClientQuotas,
        silence: Silence,
        take_back: TakeBack,
    ) -> None:
        self._api_key = api_key
        self._path = path
        self._serve = serve
        self._quotas = quotas
        self._silence = silence
        self._take_back = take_back

    def handle(self, connection: FrameConnection, data: bytes, start: i64, end: i64) -> bool:
        """Serve the frame, and throttle the client if it exceeds a quota."""
        frame = data[start:end]
        header, position = decode_request_header(frame, 0)
        is_exempt = self._quotas.is_exempt(connection.connection_id, connection.identity)
        is_consumer = self._api_key == api_keys.FETCH and not is_exempt and not _is_follower(frame, position, header)
        is_share_consumer = self._api_key == api_keys.SHARE_FETCH and not is_exempt
        if is_consumer or is_share_consumer:
            frame = _limited(frame, position, header, self._quotas.fetch_bytes_max(connection.identity, header.client_id))
        queued_before = len(connection.outgoing)
        task_time_s = connection.task_time_s
        began_ns = time.perf_counter_ns()
        if self._path is None or not self._path.handle(connection, frame, 0, len(frame)):
            self._serve(connection, frame)
        spent = (time.perf_counter_ns() - began_ns) / NS_PER_PERCENT_SECOND
        if self._api_key == api_keys.API_VERSIONS:
            # This request is the one that identifies a node.
            is_exempt = self._quotas.is_exempt(connection.connection_id, connection.identity)
        if is_exempt or self._api_key == api_keys.WRITE_TXN_MARKERS or (self._api_key == api_keys.FETCH and not is_consumer):
            return True

        def finish(pieces: Pieces) -> Pieces:
            spent_later = (connection.task_time_s - task_time_s) * PERCENT
            wait_ms = self._quotas.record(REQUEST_PERCENTAGE, connection.identity, header.client_id, spent + spent_later)
            if is_consumer or is_share_consumer:
                size = sum(piece.size if isinstance(piece, FileRange) else len(piece) for piece in pieces)
                fetch_wait_ms = self._quotas.record(CONSUMER_BYTE_RATE, connection.identity, header.client_id, size)
                wait_ms = max(wait_ms, fetch_wait_ms)
                is_droppable = is_consumer and fetch_wait_ms > 0
                if is_droppable and self._quotas.take_back(CONSUMER_BYTE_RATE, connection.identity, header.client_id, size):
                    self._silence.keep(connection, wait_ms)
                    return self._without_records(pieces, header, is_new_session, wait_ms)
            if self._api_key in CHANGES_OF_TOPICS:
                wait_ms = max(wait_ms, _throttle_time(pieces, header))
            if wait_ms <= 0:
                return pieces
            self._silence.keep(connection, wait_ms)
            return with_throttle_time(pieces, header, wait_ms)

        is_new_session = is_consumer and _begins_session(frame, position, header)
        queued = connection.outgoing[queued_before:]
        if queued and isinstance(queued[0], HeldResponse):
            queued[0].before_leaving(finish)
        elif queued:
            pieces = [piece for piece in queued if isinstance(piece, bytes | FileRange)]
            changed = finish(pieces)
            if changed is not pieces:
                connection.outgoing[queued_before:] = changed
        return True

    def _without_records(self, pieces: Pieces, header: RequestHeader, is_new_session: bool, wait_ms: int) -> Pieces:
        """Return the empty response for a throttled consumer."""
        session_id = 0
        first = pieces[0] if pieces else b""
        if isinstance(first, bytes) and header.api_version >= FETCH_SESSION_ID_SINCE:
            # The session id follows the throttle time and the error code.
            place = _throttle_time_position(header.api_version) + 6
            session_id = int.from_bytes(first[place : place + 4], "big")
            self._take_back(session_id, is_new_session)
        response = FetchResponse(throttle_time_ms=wait_ms, session_id=0 if is_new_session else session_id)
        return [_framed(response, header)]


def with_throttle_time(pieces: Pieces, header: RequestHeader, wait_ms: int) -> Pieces:
    """Return the response with its throttle time set, or unchanged if its version has no such field."""
    if not pieces or not isinstance(pieces[0], bytes):
        return pieces
    key, version = header.api_key, header.api_version
    first = pieces[0]
    if key in (api_keys.FETCH, api_keys.SHARE_FETCH):
        # Patch the field in place, so that the records are not decoded.
        position = _throttle_time_position(version if key == api_keys.FETCH else FETCH_FLEXIBLE_SINCE)
        return [first[:position] + wait_ms.to_bytes(4, "big") + first[position + 4 :], *pieces[1:]]
    response = _response_in(first, header)
    if not hasattr(response, "throttle_time_ms"):
        return pieces
    response.throttle_time_ms = wait_ms
    try:
        return [_framed(response, header)]
    except Misuse:
        return pieces


def _framed(response: Message, header: RequestHeader) -> bytes:
    out = bytearray(FRAME_SIZE_BYTES)
    encode_response_header(out, header.correlation_id, apis.response_header_version(header.api_key, header.api_version))
    response.encode(out, header.api_version)
    out[:FRAME_SIZE_BYTES] = (len(out) - FRAME_SIZE_BYTES).to_bytes(FRAME_SIZE_BYTES, "big")
    return bytes(out)


def _throttle_time_position(version: int) -> int:
    """In a fetch response, the throttle time follows the size, the correlation id and, in flexible versions, empty tagged fields."""
    return 9 if version >= FETCH_FLEXIBLE_SINCE else 8


def _throttle_time(pieces: Pieces, header: RequestHeader) -> int:
    first = pieces[0] if pieces else b""
    return int(getattr(_response_in(first, header), "throttle_time_ms", 0)) if isinstance(first, bytes) and first else 0


def _response_in(frame: bytes, header: RequestHeader) -> Message:
    header_version = apis.response_header_version(header.api_key, header.api_version)
    _, position = decode_response_header(frame, FRAME_SIZE_BYTES, header_version)
    return apis.response_type(header.api_key).decode(frame, position, header.api_version)[0]


def _is_follower(frame: bytes, position: int, header: RequestHeader) -> bool:
    return fetch_replica_id(FrameCursor(frame, position, len(frame)), header.api_version) >= 0


def _begins_session(frame: bytes, position: int, header: RequestHeader) -> bool:
    return fetch_session_epoch(FrameCursor(frame, position, len(frame)), header.api_version) == 0


def _limited(frame: bytes, position: int, header: RequestHeader, bytes_max: int) -> bytes:
    """Cap the request's `max_bytes`. It follows `max_wait_ms`, `min_bytes` and, in old versions, `replica_id`."""
    place = position + (8 if header.api_version >= FETCH_REPLICA_STATE_SINCE else 12)
    if header.api_key == api_keys.SHARE_FETCH:
        # Here the group id, the member id and the session epoch come first.
        cursor = FrameCursor(frame, position, len(frame))
        cursor.nullable_string(True)
        cursor.nullable_string(True)
        place = cursor.position + 12
    asked = int.from_bytes(frame[place : place + 4], "big", signed=True)
    return frame if asked <= bytes_max else frame[:place] + bytes_max.to_bytes(4, "big") + frame[place + 4 :]
