"""ShareFetch (key 78) and ShareAcknowledge (key 79): validates and authorizes a request, and finds its share session (KIP-932).

Both need READ on the group and on each topic. The checks run in Kafka's order (`KafkaApis.handleShareFetchRequest`).

Version 2: record-limit mode (KIP-1206) and renewal of acquisition locks (KIP-1222).

mypyc compiles this module.
"""

from __future__ import annotations

from collections.abc import Hashable
from typing import Final, final

from mypy_extensions import i64

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.broker.access.permissions import GROUP, READ
from odradek.broker.requests.context import RequestContext, context_of
from odradek.broker.requests.frame_path import FramePath
from odradek.broker.requests.purgatory import Parking
from odradek.broker.requests.response_frame import encode_response
from odradek.broker.share.exchange import RECORD_LIMIT_MODE, Exchange
from odradek.broker.share.leaders import SharePartitionLeaders
from odradek.broker.share.request import ShareRequest, read_share_acknowledge, read_share_fetch
from odradek.broker.share.sessions import CLOSE_EPOCH, OPEN_EPOCH
from odradek.net.frame_connection import FrameConnection
from odradek.protocol import api_keys
from odradek.protocol.messages.share_acknowledge import ShareAcknowledgeResponse
from odradek.protocol.messages.share_fetch import ShareFetchResponse
from odradek.wire.frame_cursor import FrameCursor

MEMBER_ID_LENGTH_MAX: Final = 36


@final
class _DelayedRefusal:
    """Holds back SHARE_SESSION_LIMIT_REACHED for the request's maximum wait, so that the client does not retry in a tight loop."""

    __slots__ = ("_connection", "_held", "_response", "parking")

    def __init__(self, connection: FrameConnection, response: bytes) -> None:
        self._connection = connection
        self._response = response
        self._held = connection.hold()
        self.parking: Parking | None = None
        connection.is_blocked = True
        connection.waiting_request = self

    def try_complete(self, key: Hashable) -> bool:
        return False

    def expire(self) -> None:
        self.cancel()
        self._connection.waiting_request = None
        self._connection.is_blocked = False
        self._held.fulfil([self._response])

    def cancel(self) -> None:
        if self.parking is not None:
            self.parking.cancel()

    def hurry(self) -> None:
        self.expire()


@final
class SharePath(FramePath):
    """Serves the ShareFetch and ShareAcknowledge requests of one node."""

    __slots__ = ("_leaders",)

    def __init__(self, leaders: SharePartitionLeaders) -> None:
        self._leaders = leaders

    def handle(self, connection: FrameConnection, data: bytes, start: i64, end: i64) -> bool:
        """Serve the frame `data[start:end]`.

        Raises:
            ProtocolViolation: the frame is malformed.
        """
        cursor = FrameCursor(data, start, end)
        context = context_of(connection, cursor.i16(), cursor.i16(), cursor.i32(), cursor.client_id())
        cursor.skip_tagged_fields()
        try:
            if context.api_key == api_keys.SHARE_FETCH:
                self._fetch(connection, context, read_share_fetch(cursor, context.api_version))
            else:
                self._acknowledge(connection, context, read_share_acknowledge(cursor, context.api_version))
        except RequestRefused as refused:
            connection.send(_refusal(context, refused.code))
        return True

    def _member_of(self, request: ShareRequest, context: RequestContext) -> tuple[str, str]:
        """Return the group id and the member id, or raise the error for the whole request."""
        group_id, member_id, access = request.group_id, request.member_id, self._leaders.parts.access
        if not self._leaders.is_enabled:
            raise RequestRefused(ErrorCode.UNSUPPORTED_VERSION)
        if group_id is None:
            raise RequestRefused(ErrorCode.INVALID_REQUEST)
        if access is not None and not access.may(context, READ, GROUP, group_id):
            raise RequestRefused(ErrorCode.GROUP_AUTHORIZATION_FAILED)
        if not member_id or len(member_id) > MEMBER_ID_LENGTH_MAX:
            raise RequestRefused(ErrorCode.INVALID_REQUEST)
        return group_id, member_id

    def _fetch(self, connection: FrameConnection, context: RequestContext, request: ShareRequest) -> None:
        leaders, epoch = self._leaders, request.share_session_epoch
        group_id, member_id = self._member_of(request, context)
        if request.is_renew_ack and (request.max_bytes or request.min_bytes or request.max_records or request.max_wait_ms):
            raise RequestRefused(ErrorCode.INVALID_REQUEST)
        if not 0 <= request.share_acquire_mode <= RECORD_LIMIT_MODE:
            raise RequestRefused(ErrorCode.INVALID_REQUEST)
        listed = request.listed
        has_acknowledgements = any(listed.values())
        if epoch != OPEN_EPOCH:
            session = leaders.sessions.resume(group_id, member_id, epoch)
            session.update(listed, request.forgotten)
        elif has_acknowledgements:
            raise RequestRefused(ErrorCode.INVALID_REQUEST)
        elif (opened := leaders.sessions.open(group_id, member_id, connection.connection_id, listed)) is not None:
            session = opened
            connection.on_closed = leaders.on_disconnect
        else:
            node = leaders.parts.node
            delayed = _DelayedRefusal(connection, _refusal(context, ErrorCode.SHARE_SESSION_LIMIT_REACHED))
            delayed.parking = node.purgatory.park(delayed, (), node.clock.monotonic_ms() + max(request.max_wait_ms, 0))
            return
        exchange = Exchange(leaders, connection, context, session, epoch)
        if has_acknowledgements:
            exchange.acknowledge(listed, may_renew=request.is_renew_ack)
        if epoch != CLOSE_EPOCH:
            exchange.fetch(request)
        exchange.finish()

    def _acknowledge(self, connection: FrameConnection, context: RequestContext, request: ShareRequest) -> None:
        group_id, member_id = self._member_of(request, context)
        epoch = request.share_session_epoch
        if epoch == OPEN_EPOCH:
            raise RequestRefused(ErrorCode.INVALID_SHARE_SESSION_EPOCH)
        exchange = Exchange(self._leaders, connection, context, self._leaders.sessions.resume(group_id, member_id, epoch), epoch)
        exchange.acknowledge(request.listed, may_renew=request.is_renew_ack)
        exchange.finish()


def _refusal(context: RequestContext, code: ErrorCode) -> bytes:
    if context.on_error is not None:
        context.on_error(context.api_key, code, None)
    is_fetch = context.api_key == api_keys.SHARE_FETCH
    return encode_response(context, ShareFetchResponse(error_code=code) if is_fetch else ShareAcknowledgeResponse(error_code=code))
