"""Fast path for WriteShareGroupState, which other brokers send for every acknowledgement.

`rpcs.WRITE` serves the remaining cases with the same coordinator: denied requests, empty lists, repeated topics or partitions, and requests
with too many partitions for one turn.

mypyc compiles this module.
"""

from __future__ import annotations

from typing import final

from librt.strings import write_i16_be, write_i32_be
from mypy_extensions import i16, i32, i64

from odradek.base.compiled_constants import NO_ERROR
from odradek.base.error_codes import error_entry
from odradek.base.identifiers import Uuid
from odradek.broker.access.frame_checks import FrameChecks
from odradek.broker.access.permissions import Access
from odradek.broker.requests.frame_path import LARGE_REQUEST_SIZE_MIN, FramePath
from odradek.broker.requests.held_response import GatheredResponse
from odradek.broker.share_state.coordinator import ShareCoordinator
from odradek.broker.share_state.rpcs import CALLS_PER_TURN_MAX
from odradek.coordinator.shard import Refusal, Response
from odradek.coordinator.share.records import GAP_SUMMARY_SIZE
from odradek.coordinator.share.state import UNSET, ShareKey, StateBatch, StateUpdate, coordinator_key
from odradek.net.frame_connection import FrameConnection
from odradek.protocol.api_keys import WRITE_SHARE_GROUP_STATE
from odradek.protocol.extension_tags import GAP_SUMMARY_TAG
from odradek.protocol.field_versions import WRITE_SHARE_GROUP_STATE_DELIVERY_COMPLETE_COUNT_SINCE
from odradek.wire.frame_cursor import FrameCursor
from odradek.wire.frame_writing import finished_frame, flexible_response, write_compact_string, write_length


@final
class _Write:
    """One partition of the request, and its error."""

    __slots__ = ("key", "refusal", "update")

    def __init__(self, key: ShareKey, update: StateUpdate) -> None:
        self.key = key
        self.update = update
        self.refusal: Refusal | None = None


@final
class StateWritePath(FramePath):
    """Serves the simple WriteShareGroupState requests of one node."""

    __slots__ = ("_access", "_coordinator")

    def __init__(self, coordinator: ShareCoordinator, access: Access | None) -> None:
        self._coordinator = coordinator
        self._access = access

    def handle(self, connection: FrameConnection, data: bytes, start: i64, end: i64) -> bool:
        checks = FrameChecks(self._access, connection)
        if end - start >= LARGE_REQUEST_SIZE_MIN or not checks.is_from_broker():
            return False
        cursor = FrameCursor(data, start, end)
        version, correlation_id = cursor.flexible_header()
        by_topic = _read_writes(cursor, version)
        if by_topic is None:
            return False
        checks.audit(data, start, end)
        topics = list(by_topic.values())
        response = GatheredResponse(connection, lambda: _encode(connection, correlation_id, topics))
        for writes in topics:
            for write in writes:
                self._start(write, response)
        response.finish()
        return True

    def _start(self, write: _Write, response: GatheredResponse) -> None:
        def on_decided(result: Response) -> None:
            if isinstance(result, Refusal):
                write.refusal = result
            response.finish_part()

        response.expect_part()
        code = self._coordinator.decide(
            coordinator_key(write.key), lambda shard, ticket, now: shard.write(ticket, write.key, write.update, now), on_decided
        )
        if code is not NO_ERROR:
            on_decided(Refusal(code))


def _read_writes(cursor: FrameCursor, version: i64) -> dict[bytes, list[_Write]] | None:
    group_id = cursor.name(True)
    if not group_id:
        return None
    by_topic: dict[bytes, list[_Write]] = {}
    count = 0
    for _ in range(cursor.array_length(True)):
        topic_id = Uuid(cursor.uuid())
        by_index: dict[int, _Write] = {}
        for _ in range(cursor.array_length(True)):
            index = int(cursor.i32())
            if index in by_index:
                return None
            by_index[index] = _Write(ShareKey(group_id, topic_id, index), _read_update(cursor, version))
        cursor.skip_tagged_fields()
        count += len(by_index)
        if not by_index or topic_id in by_topic or count > CALLS_PER_TURN_MAX:
            return None
        by_topic[topic_id] = list(by_index.values())
    cursor.skip_tagged_fields()
    return by_topic


def _read_update(cursor: FrameCursor, version: i64) -> StateUpdate:
    state_epoch = int(cursor.i32())
    leader_epoch = int(cursor.i32())
    start_offset = int(cursor.int64())
    complete_count = int(cursor.i32()) if version >= WRITE_SHARE_GROUP_STATE_DELIVERY_COMPLETE_COUNT_SINCE else UNSET
    batches: list[StateBatch] = []
    for _ in range(cursor.array_length(True)):
        batches.append(StateBatch(int(cursor.int64()), int(cursor.int64()), int(cursor.i8()), int(cursor.i16())))
        cursor.skip_tagged_fields()
    gap_summary = int(cursor.tagged_integer(GAP_SUMMARY_TAG, GAP_SUMMARY_SIZE))
    return StateUpdate(state_epoch, leader_epoch, start_offset, complete_count, batches, gap_summary)


def _encode(connection: FrameConnection, correlation_id: i64, topics: list[list[_Write]]) -> bytes:
    on_error = connection.on_error
    out = flexible_response(correlation_id)
    write_length(out, len(topics), True)
    for writes in topics:
        out.write(writes[0].key.topic_id)
        write_length(out, len(writes), True)
        for write in writes:
            refusal = write.refusal
            write_i32_be(out, i32(write.key.partition))
            if refusal is None:
                write_i16_be(out, 0)
                write_compact_string(out, None)
            else:
                write_i16_be(out, i16(int(refusal.code)))
                write_compact_string(out, refusal.message or error_entry(refusal.code).sentence)
                if on_error is not None:
                    on_error(WRITE_SHARE_GROUP_STATE, int(refusal.code), None)
            out.append(0)
        out.append(0)
    out.append(0)
    return finished_frame(out)
