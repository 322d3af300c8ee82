"""Produce (key 0), from the frame to the log: parsed in place, checked, staged; no message objects on the way.

The whole frame is read before anything is appended, so that a malformed one changes nothing. Each partition's batch goes, as the bytes
the producer made, to its log's staging area, which gives it offsets; the response is built at once and waits in the connection until the
turn of the loop ends and the logs have been written (`append_turn`). Only a response that says more than a code (which record was refused
and why, who leads instead) is made with the generated codec.

Where the records of a batch have to be looked into or compressed anew, that comes first (`conversions`), for all partitions of the request
together: what is staged in one turn is written or refused in that turn, and no response may rest on more than one. A request
whose batch begins a segment waits in the same way while threads write the end of the one before.

Version 5: the response has the log start offset.
Version 8: the response says which record of a batch was refused, and why.
Version 9: flexible (KIP-482).
Version 10: the response names the leader to a client that came to the wrong node (KIP-951).
Version 12: a transactional producer need not announce its partitions; this node asks the coordinator to add them (KIP-890).
Version 13: topics have ids instead of names.

mypyc compiles this module; it also runs as it stands.
Order of refusals: `KafkaApis.handleProduceRequest`, `ReplicaManager.appendRecordsToLeader`, `UnifiedLog.append`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

from librt.strings import BytesWriter
from mypy_extensions import i64

from odradek.base.clock import Clock
from odradek.base.error_numbers import (
    INVALID_REQUIRED_ACKS,
    INVALID_TOPIC_EXCEPTION,
    KAFKA_STORAGE_ERROR,
    MESSAGE_TOO_LARGE,
    NOT_ENOUGH_REPLICAS,
    NOT_LEADER_OR_FOLLOWER,
    RECORD_LIST_TOO_LARGE,
    TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
)
from odradek.base.errors import StorageFailure
from odradek.broker.produce.append_turn import AppendTurn
from odradek.broker.produce.conversions import Conversions
from odradek.broker.produce.held_request import HeldRequest
from odradek.broker.produce.request import NOT_CHECKED, SOME_PARTS, ProducedPart, ProduceFrame, has_transactional_batch, read_frame
from odradek.broker.produce.response import encode_response_frame
from odradek.broker.produce.stages import ProduceStages
from odradek.broker.produce.transaction_gate import TransactionGate
from odradek.broker.replicas.partition import Partition
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.net.frame_connection import FrameConnection
from odradek.protocol.field_versions import PRODUCE_TOPIC_ID_SINCE
from odradek.records.header import ACCEPTED, check_batch, needs_looking_into, parse_header
from odradek.wire.frame_cursor import text_of

if TYPE_CHECKING:
    from odradek.broker.produce.slow_path import ProduceSlowPath


# Kafka's own tools may write to internal topics; they say so by their client id (`AdminUtils.ADMIN_CLIENT_ID`).
ADMIN_CLIENT_ID: Final = "__admin_client"


@final
class ProducePath(ProduceStages):
    """Decides Produce requests for one node."""

    __slots__ = ("_appends", "_clock", "_conversions", "_now_ms", "_now_turn", "_out", "_registry", "_slow_path", "_transactions")

    def __init__(
        self,
        registry: PartitionRegistry,
        appends: AppendTurn,
        clock: Clock,
        slow_path: ProduceSlowPath,
        transactions: TransactionGate,
        conversions: Conversions,
    ) -> None:
        """`registry` finds partitions, `appends` writes at the end of the turn, `conversions` looks into batches."""
        self._registry = registry
        self._appends = appends
        self._clock = clock
        self._slow_path = slow_path
        self._transactions = transactions
        self._conversions = conversions
        self._now_ms: i64 = 0
        self._now_turn: i64 = -1
        self._out = BytesWriter()

    def handle(self, connection: FrameConnection, data: bytes, start: i64, end: i64) -> bool:
        """Decide the frame `data[start:end]`, which came over `connection`; the response leaves when the logs are written.

        Raises:
            ProtocolViolation: the frame cannot be read; nothing was appended.
        """
        self.take(connection, read_frame(data, start, end), data)
        return True

    def take(self, connection: FrameConnection, frame: ProduceFrame, data: bytes) -> None:
        """As `handle`, for a frame that was read. Parts with an error have been refused."""
        now_ms = self._time_of_turn()
        is_to_look_into = False
        for part in frame.parts:
            if part.error_code == 0:
                self._check(frame, part, data, now_ms)
                if part.is_to_look_into:
                    is_to_look_into = True
        if not is_to_look_into or self._conversions.finish(connection, frame, data, now_ms, self):
            self.take_converted(connection, frame, data)

    def take_converted(self, connection: FrameConnection, frame: ProduceFrame, data: bytes) -> None:
        """As `take`, for a frame whose batches were looked into where that was necessary."""
        for part in frame.parts:
            header = part.header
            if header is not None and self._appends.would_wait(part.partition, header, self._time_of_turn()):
                self._appends.when_written(part.partition, HeldRequest(connection, frame, data, self).go_on)
                return
        if frame.transactional_id is None:
            # Who writes to a transaction has to say to which, or the whole request is refused (`KafkaApis.handleProduceRequest`).
            if has_transactional_batch(frame, data):
                frame.refusal_code = TRANSACTIONAL_ID_AUTHORIZATION_FAILED
        elif self._transactions.joins(connection, frame, data, self):
            # The producer's coordinator has to know of the partitions before anything is written.
            return
        self.decide(connection, frame, data)

    def decide(self, connection: FrameConnection, frame: ProduceFrame, data: bytes) -> None:
        """Append what the request brings, and queue its response."""
        now_ms = self._time_of_turn()
        is_plain = True
        is_appended = False
        for part in frame.parts:
            if frame.refusal_code != 0:
                self._refuse(frame, part, data, now_ms)
            else:
                self._append(frame, part, data, now_ms)
            if part.error_code == 0:
                is_appended = True
            elif part.error_message is not None or part.record_errors is not None or part.error_code == NOT_LEADER_OR_FOLLOWER:
                is_plain = False
        if frame.acks == 0:
            self._finish_unacknowledged(connection, frame, is_appended)
            return
        response = encode_response_frame(frame, self._out) if is_plain else self._slow_path.encode_response_frame(frame, connection)
        connection.send(response)
        if is_appended:
            self._appends.add_response(connection, frame, response)

    def _refuse(self, frame: ProduceFrame, part: ProducedPart, data: bytes, now_ms: i64) -> None:
        """The request is refused, or some of its parts were, and the others are not."""
        if part.error_code != 0:
            return
        if frame.refusal_code == SOME_PARTS:
            self._append(frame, part, data, now_ms)
        else:
            part.error_code = frame.refusal_code

    def _time_of_turn(self) -> i64:
        """The clock is read once for all requests of a turn: for each of them it would be a twentieth of a small request."""
        turn: i64 = self._appends.turns_count
        if turn != self._now_turn:
            self._now_turn = turn
            self._now_ms = self._clock.now_ms()
        return self._now_ms

    def _finish_unacknowledged(self, connection: FrameConnection, frame: ProduceFrame, is_appended: bool) -> None:
        """acks=0: a client that gets no response learns of a refusal from the end of its connection, and looks for the leader anew."""
        for part in frame.parts:
            if part.error_code != 0:
                connection.close(f"a produce request with acks=0 was refused with error {part.error_code}")
                break
        if is_appended:
            self._appends.add_response(connection, frame, b"")
        self._appends.request_end()

    def _check(self, frame: ProduceFrame, part: ProducedPart, data: bytes, now_ms: i64) -> None:
        """Find the partition and check the batch by its header and checksum, which say whether its records have to be looked into."""
        if frame.version >= PRODUCE_TOPIC_ID_SINCE:
            partition = self._registry.by_id(part.topic, part.index)
        else:
            partition = self._registry.by_encoded_name(part.topic, part.index)
            if partition is None:
                # A request with a name that is none is refused whole, before anything is appended.
                text_of(part.topic)
        part.partition = partition
        if partition is None or not partition.is_leader:
            return
        rules = partition.produce_rules
        part.batch_code = check_batch(data, part.start, part.end, frame.version, rules.message_bytes_max)
        if part.batch_code != ACCEPTED:
            return
        header = parse_header(data, part.start)
        part.header = header
        latest_ms = rules.timestamp_latest_ms(now_ms)
        part.is_to_look_into = needs_looking_into(
            header, rules.is_every_record_checked, rules.target_codec, latest_ms, rules.is_log_append_time
        )

    def _append(self, frame: ProduceFrame, part: ProducedPart, data: bytes, now_ms: i64) -> None:
        """Stage what `part` brings, or set its error code."""
        if frame.acks < -1 or frame.acks > 1:
            part.error_code = INVALID_REQUIRED_ACKS
            return
        partition: Partition | None = part.partition
        if partition is None or not partition.is_leader or part.batch_code == NOT_CHECKED:
            part.error_code = self._slow_path.why_absent(frame, part)
            return
        if partition.log.is_offline:
            part.error_code = KAFKA_STORAGE_ERROR
            return
        if partition.is_internal and frame.client_id(data) != ADMIN_CLIENT_ID:
            part.error_code = INVALID_TOPIC_EXCEPTION
            return
        if frame.acks == -1 and not partition.has_enough_in_sync:
            part.error_code = NOT_ENOUGH_REPLICAS
            return
        try:
            self._stage(frame, partition, data, part, now_ms)
        except StorageFailure:
            part.error_code = KAFKA_STORAGE_ERROR

    def _stage(self, frame: ProduceFrame, partition: Partition, data: bytes, part: ProducedPart, now_ms: i64) -> None:
        """Stage the batch of `part` in the log of `partition`, or set its error code."""
        log = partition.log
        header = part.header
        if header is None:
            part.error_code = part.batch_code
            self._slow_path.explain(partition, data, part)
            return
        if header.is_transactional():
            part.error_code = self._transactions.refusal(frame, partition, header, part)
            if part.error_code != ACCEPTED:
                return
        batch = data
        start = part.start
        if part.outcome is not None:
            replaced = self._slow_path.looked_into(part)
            if part.error_code != ACCEPTED:
                if part.error_code != MESSAGE_TOO_LARGE:
                    part.log_start_offset = log.log_start_offset
                return
            if replaced is not None:
                batch = replaced
                start = 0
                header = parse_header(batch, 0)
        staged = log.tail.stage(batch, start, header, partition.leader_epoch, now_ms)
        part.error_code = staged.error_code
        if staged.error_code != RECORD_LIST_TOO_LARGE:
            part.log_start_offset = staged.log_start_offset
        if staged.error_code == ACCEPTED:
            part.base_offset = staged.base_offset
            part.last_offset = staged.last_offset
            part.append_time_ms = staged.log_append_time_ms
            self._appends.add_partition(partition)
