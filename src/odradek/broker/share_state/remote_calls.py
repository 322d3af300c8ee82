"""Share state RPCs for a coordinator on another broker, as calls of its peer channel (`PersisterStateManager.java`).

A request names one group and has one result per partition, so the group is the scope of a call and the share partition is its key.
Every acknowledgement needs a write, which is encoded directly. The other four RPCs use the generated codec.

mypyc compiles this module.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, cast, final

from librt.strings import BytesWriter, write_i32_be, write_i64_be
from mypy_extensions import i32, i64

from odradek.base.error_codes import ErrorCode, error_entry
from odradek.broker.coordinators.peer_calls import PeerApi, PeerCall
from odradek.broker.share_state.rpcs import PartitionData, PartitionResult, StateRpc
from odradek.coordinator.shard import Refusal
from odradek.coordinator.share.records import write_gap_summary, write_state_batches
from odradek.coordinator.share.state import ShareKey, StateUpdate
from odradek.protocol.api_keys import WRITE_SHARE_GROUP_STATE
from odradek.protocol.field_versions import WRITE_SHARE_GROUP_STATE_DELIVERY_COMPLETE_COUNT_SINCE
from odradek.wire.frame_cursor import FrameCursor
from odradek.wire.frame_writing import write_compact_string, write_length

# Longer than the default `share.coordinator.write.timeout.ms`, after which a live coordinator responds.
RESPONSE_TIMEOUT_MS: Final = 7_000
# The bytes of a partition and its topic, and of each state batch.
PARTITION_SIZE: Final = 48
STATE_BATCH_SIZE: Final = 20

_UNREACHED: Final = Refusal(ErrorCode.NETWORK_EXCEPTION)


@final
class StateWrite(PeerCall):
    """One partition of a WriteShareGroupState request. `then` receives None or the error."""

    __slots__ = ("_then", "refusal", "share_key", "update")

    def __init__(self, key: ShareKey, update: StateUpdate, then: Callable[[Refusal | None], None]) -> None:
        super().__init__(_WRITE_API, key.group_id, key, PARTITION_SIZE + STATE_BATCH_SIZE * len(update.batches))
        self.share_key = key
        self.update = update
        self.refusal: Refusal | None = _UNREACHED
        self._then = then

    def finish(self) -> None:
        self._then(self.refusal)


@final
class _WriteShareGroupState(PeerApi):
    __slots__ = ()

    def write_request(self, out: BytesWriter, calls: list[PeerCall], version: i64) -> None:
        by_topic: dict[bytes, list[StateWrite]] = {}
        for call in calls:
            write = cast(StateWrite, call)
            by_topic.setdefault(write.share_key.topic_id, []).append(write)
        write_compact_string(out, calls[0].scope)
        write_length(out, len(by_topic), True)
        for topic_id, writes in by_topic.items():
            out.write(topic_id)
            write_length(out, len(writes), True)
            for write in writes:
                update = write.update
                write_i32_be(out, i32(write.share_key.partition))
                write_i32_be(out, i32(update.state_epoch))
                write_i32_be(out, i32(update.leader_epoch))
                write_i64_be(out, update.start_offset)
                if version >= WRITE_SHARE_GROUP_STATE_DELIVERY_COMPLETE_COUNT_SINCE:
                    write_i32_be(out, i32(update.delivery_complete_count))
                write_state_batches(out, update.batches)
                if update.gap_summary:
                    out.append(1)
                    write_gap_summary(out, update.gap_summary)
                else:
                    out.append(0)
            out.append(0)
        out.append(0)

    def read_response(self, cursor: FrameCursor, calls: list[PeerCall], version: i64) -> None:
        refusals: dict[tuple[bytes, int], Refusal | None] = {}
        for _ in range(cursor.array_length(True)):
            topic_id = cursor.uuid()
            for _ in range(cursor.array_length(True)):
                index = int(cursor.i32())
                code = int(cursor.i16())
                message = cursor.nullable_string(True)
                cursor.skip_tagged_fields()
                refusals[topic_id, index] = None if code == 0 else Refusal(error_entry(code).code, message)
            cursor.skip_tagged_fields()
        cursor.skip_tagged_fields()
        for call in calls:
            write = cast(StateWrite, call)
            write.refusal = refusals.get((write.share_key.topic_id, write.share_key.partition), _UNREACHED)


@final
class StateCall(PeerCall):
    """One partition of any other RPC."""

    __slots__ = ("_then", "data", "result", "rpc", "share_key")

    def __init__(self, rpc: StateRpc, key: ShareKey, data: PartitionData, then: Callable[[PartitionResult], None]) -> None:
        api = _GeneratedApi(rpc.request_type.API_KEY, rpc.request_type.VERSION_MIN, RESPONSE_TIMEOUT_MS)
        super().__init__(api, key.group_id, key, PARTITION_SIZE)
        self.rpc = rpc
        self.share_key = key
        self.data = data
        self.result: PartitionResult = None
        self._then = then

    def finish(self) -> None:
        self._then(self.result or self.rpc.failure(self.share_key, ErrorCode.NETWORK_EXCEPTION))


@final
class _GeneratedApi(PeerApi):
    __slots__ = ()

    def write_request(self, out: BytesWriter, calls: list[PeerCall], version: i64) -> None:
        state_calls = [cast(StateCall, call) for call in calls]
        request = state_calls[0].rpc.request(calls[0].scope, [(call.share_key, call.data) for call in state_calls])
        body = bytearray()
        request.encode(body, int(version))
        out.write(bytes(body))

    def read_response(self, cursor: FrameCursor, calls: list[PeerCall], version: i64) -> None:
        state_calls = [cast(StateCall, call) for call in calls]
        response, _ = state_calls[0].rpc.response_type.decode(cursor.data[cursor.position : cursor.end], 0, int(version))
        results = {(topic.topic_id, result.partition): result for topic in response.results for result in topic.partitions}
        for call in state_calls:
            call.result = results.get((call.share_key.topic_id, call.share_key.partition))


_WRITE_API: Final = _WriteShareGroupState(WRITE_SHARE_GROUP_STATE, 0, RESPONSE_TIMEOUT_MS)
