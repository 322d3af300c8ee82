"""What a member of a group really said to its coordinator, and what it heard: read from its connections, whatever its program believes.

Offsets that a consumer commits by itself get into the history that way, and the ledger learns how long a member may count on what it owns.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.protocol import apis
from odradek.protocol.headers import decode_request_header, decode_response_header
from odradek.protocol.message import Message
from odradek.protocol.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse
from odradek.protocol.messages.heartbeat import HeartbeatRequest, HeartbeatResponse
from odradek.protocol.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitRequestTopic,
    OffsetCommitResponse,
    OffsetCommitResponseTopic,
)
from tests.simulator.checkers.transaction_operations import OffsetAcknowledged, OffsetSent, Place
from tests.simulator.coordinator_scene import CoordinatedScene

SIZE_BYTES: Final = 4
OF_GROUPS: Final = frozenset({HeartbeatRequest.API_KEY, ConsumerGroupHeartbeatRequest.API_KEY, OffsetCommitRequest.API_KEY})


class GroupWitness:
    """One connection of `member`. Who does not ask for records for long loses its partitions although its heart beats."""

    def __init__(self, scene: CoordinatedScene, member: str, is_asking: Callable[[], bool]) -> None:
        self._scene = scene
        self._member = member
        self._is_asking = is_asking
        self._received = bytearray()
        # By correlation id: the request, its version, when it left, and under which names the history knows the offsets in it.
        self._waiting: dict[int, tuple[Message, int, int, dict[Place, str]]] = {}

    def sent(self, frame: bytes) -> None:
        header, position = decode_request_header(frame, SIZE_BYTES)
        if header.api_key in OF_GROUPS:
            request, _ = apis.request_type(header.api_key).decode(frame, position, header.api_version)
            commits = self._commits_of(request) if isinstance(request, OffsetCommitRequest) else {}
            self._waiting[header.correlation_id] = request, header.api_version, self._scene.now_ms, commits

    def received(self, data: bytes) -> None:
        received = self._received
        received += data
        while len(received) >= SIZE_BYTES and len(received) >= (end := SIZE_BYTES + int.from_bytes(received[:SIZE_BYTES], "big")):
            frame = bytes(received[SIZE_BYTES:end])
            del received[:end]
            waiting = self._waiting.pop(int.from_bytes(frame[:SIZE_BYTES], "big"), None)
            if waiting is not None:
                self._take(frame, *waiting)

    def _take(self, frame: bytes, request: Message, version: int, sent_ms: int, commits: dict[Place, str]) -> None:
        _, position = decode_response_header(frame, 0, apis.response_header_version(request.API_KEY, version))
        response, _ = apis.response_type(request.API_KEY).decode(frame, position, version)
        match response:
            case HeartbeatResponse() | ConsumerGroupHeartbeatResponse():
                ledger = self._scene.ledgers[getattr(request, "group_id", "")]
                if response.error_code == ErrorCode.NONE and self._is_asking():
                    ledger.heard(self._member, sent_ms)
            case OffsetCommitResponse():
                for topic in response.topics:
                    for part in topic.partitions:
                        if part.error_code == ErrorCode.NONE:
                            self._scene.count("offsets committed")
                            at = self._scene.transactions.moment()
                            commit = commits[self._name_of(topic), part.partition_index]
                            self._scene.transactions.add(OffsetAcknowledged(at=at, commit=commit))

    def _name_of(self, topic: OffsetCommitRequestTopic | OffsetCommitResponseTopic) -> str:
        """From version 10 on, OffsetCommit identifies topics by id."""
        return topic.name or next(one.name for one in self._scene.growing.values() if one.topic_id == topic.topic_id)

    def _commits_of(self, request: OffsetCommitRequest) -> dict[Place, str]:
        """Tell the history that these offsets may count from now on."""
        history = self._scene.transactions
        commits = {}
        for topic in request.topics:
            for part in topic.partitions:
                at = history.moment()
                commit = commits[self._name_of(topic), part.partition_index] = f"{self._member}/{at}"
                history.add(
                    OffsetSent(
                        at=at,
                        commit=commit,
                        transaction=None,
                        group=request.group_id,
                        topic=self._name_of(topic),
                        partition=part.partition_index,
                        offset=part.committed_offset,
                    )
                )
        return commits


class NoWitness:
    def sent(self, frame: bytes) -> None: ...

    def received(self, data: bytes) -> None: ...
