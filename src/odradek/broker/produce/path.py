"""Produce (key 0), from the frame to the log: parsed in place, validated and staged without message objects.

The whole frame is parsed before anything is appended, so a malformed request has no effect. Each partition's batch is copied as received to
its log's staging area, which assigns offsets. The response is built immediately and stays queued on the connection until the logs are
written at the end of the event loop turn (`append_turn`). Only responses with more than an error code (record errors, the current leader)
use the generated codec.

Validation (`inline_validation`, `conversions`, `schemas`) comes first, for all partitions together: batches staged in a turn are
written or rejected in that turn, and a response must not depend on more than one turn. A request whose batch rolls a segment waits in the
same way while a thread finishes writing the previous segment.

Version 5: the response has the log start offset.
Version 8: the response has per-record errors.
Version 9: flexible (KIP-482).
Version 10: the response includes the current leader if the client contacted the wrong broker (KIP-951).
Version 12: the broker, not the producer, adds partitions to the transaction (KIP-890).
Version 13: topics have ids instead of names.

mypyc compiles this module.

Errors are checked in the order of `KafkaApis.handleProduceRequest`, `ReplicaManager.appendRecordsToLeader` and `UnifiedLog.append`.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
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
from odradek.broker.produce.inline_validation import InlineValidation
from odradek.broker.produce.request import NOT_CHECKED, SOME_PARTS, ProducedPart, ProduceFrame, has_transactional_batch, read_frame
from odradek.broker.produce.response import encode_response_frame, report_error
from odradek.broker.produce.stages import ProduceStages
from odradek.broker.produce.transaction_gate import TransactionGate
from odradek.broker.replicas.partition import Partition
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.net.frame_connection import FrameConnection
from odradek.protocol.field_versions import PRODUCE_TOPIC_ID_SINCE
from odradek.records.header import ACCEPTED, check_batch, parse_header
from odradek.wire.frame_cursor import text_of

if TYPE_CHECKING:
    from odradek.broker.produce.schemas.gate import SchemaGate
    from odradek.broker.produce.slow_path import ProduceSlowPath


# Kafka's own tools may write to internal topics, and identify themselves by this client id (`AdminUtils.ADMIN_CLIENT_ID`).
ADMIN_CLIENT_ID: Final = "__admin_client"
DISK_FULL: Final = (
    "The broker's disk is full, except for its reserve (odradek.log.dir.reserve.bytes). Free space, lower a retention or delete a topic."
)


@final
class ProducePath(ProduceStages):
    """Serves the Produce requests of one node."""

    __slots__ = (
        "_appends",
        "_clock",
        "_conversions",
        "_now_ms",
        "_now_turn",
        "_open_schemas",
        "_out",
        "_registry",
        "_schemas",
        "_slow_path",
        "_transactions",
        "_validation",
        "append_hook",
    )

    def __init__(
        self,
        registry: PartitionRegistry,
        appends: AppendTurn,
        clock: Clock,
        slow_path: ProduceSlowPath,
        transactions: TransactionGate,
        conversions: Conversions,
        open_schemas: Callable[[], SchemaGate] | None = None,
    ) -> None:
        """`open_schemas` is called for the first batch of a topic that validates schema ids."""
        self._open_schemas = open_schemas
        self._schemas: SchemaGate | None = None
        self._registry = registry
        self._appends = appends
        self._clock = clock
        self._slow_path = slow_path
        self._transactions = transactions
        self._conversions = conversions
        self._validation: InlineValidation = conversions.inline
        self._now_ms: i64 = 0
        self._now_turn: i64 = -1
        self._out = BytesWriter()
        # While a trace runs, this is called instead of `append`, and calls it.
        self.append_hook: Callable[[FrameConnection, ProduceFrame, bytes], None] | None = None

    def handle(self, connection: FrameConnection, data: bytes, start: i64, end: i64) -> bool:
        """Serve the frame `data[start:end]`. The response is sent once the logs are written.

        Raises:
            ProtocolViolation: the frame is malformed; nothing was appended.
        """
        self.take(connection, read_frame(data, start, end), data)
        return True

    def take(self, connection: FrameConnection, frame: ProduceFrame, data: bytes) -> None:
        """Like `handle`, for a parsed frame. Parts that already have an error code are skipped."""
        if self._registry.deferred_count > 0 and self._slow_path.awaits_log(frame):
            held = HeldRequest(connection, frame, data, self)
            self._registry.after_creation(partial(self._appends.after_responses, held.start_again))
            return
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
        """Continue with a request whose batches have been validated and converted."""
        if frame.has_unchecked_ids:
            frame.has_unchecked_ids = False
            if not self._schema_gate().admits(connection, frame, data, self._time_of_turn(), self):
                return
        for part in frame.parts:
            header = part.header
            if header is not None and self._appends.would_wait(part.partition, header, self._time_of_turn()):
                self._appends.when_written(part.partition, HeldRequest(connection, frame, data, self).go_on)
                return
        if frame.transactional_id is None:
            # A transactional batch without a transactional id fails the whole request (`KafkaApis.handleProduceRequest`).
            if has_transactional_batch(frame, data):
                frame.refusal_code = TRANSACTIONAL_ID_AUTHORIZATION_FAILED
        elif self._transactions.joins(connection, frame, data, self):
            # The transaction coordinator must know the partitions before anything is written.
            return
        self.decide(connection, frame, data)

    def decide(self, connection: FrameConnection, frame: ProduceFrame, data: bytes) -> None:
        """Continue with a request that has nothing left to wait for."""
        hook = self.append_hook
        if hook is None:
            self.append(connection, frame, data)
        else:
            hook(connection, frame, data)

    def append(self, connection: FrameConnection, frame: ProduceFrame, data: bytes) -> None:
        """Append the request's batches and queue its response."""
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
                continue
            report_error(connection, part)
            if part.error_message is not None or part.record_errors is not None or part.error_code == NOT_LEADER_OR_FOLLOWER:
                is_plain = False
        if frame.acks == 0:
            self._finish_unacknowledged(connection, frame, is_appended)
            return
        response = encode_response_frame(frame, self._out) if is_plain else self._slow_path.encode_response_frame(frame, connection)
        connection.send(response)
        if is_appended:
            self._appends.add_response(connection, frame, response)

    def _refuse(self, frame: ProduceFrame, part: ProducedPart, data: bytes, now_ms: i64) -> None:
        """Apply the request's error to `part`, or append the part if only other parts were rejected."""
        if part.error_code != 0:
            return
        if frame.refusal_code == SOME_PARTS:
            self._append(frame, part, data, now_ms)
        else:
            part.error_code = frame.refusal_code

    def _schema_gate(self) -> SchemaGate:
        if self._schemas is None:
            assert self._open_schemas is not None
            self._schemas = self._open_schemas()
        return self._schemas

    def _time_of_turn(self) -> i64:
        """Read the clock once per turn. Reading it per request would add 5% to the cost of a small request."""
        turn: i64 = self._appends.turns_count
        if turn != self._now_turn:
            self._now_turn = turn
            self._validation.start_turn()
            self._now_ms = self._clock.now_ms()
        return self._now_ms

    def _finish_unacknowledged(self, connection: FrameConnection, frame: ProduceFrame, is_appended: bool) -> None:
        """With acks=0 there is no response, so an error closes the connection, which makes the client refresh its metadata."""
        for part in frame.parts:
            if part.error_code != 0:
                connection.close(f"a produce request with acks=0 was rejected with error {part.error_code}")
                break
        if is_appended:
            self._appends.add_response(connection, frame, b"")
        self._appends.request_end()

    def _check(self, frame: ProduceFrame, part: ProducedPart, data: bytes, now_ms: i64) -> None:
        """Look up the partition, check the batch's header and CRC, and validate its records if that is quick."""
        if frame.version >= PRODUCE_TOPIC_ID_SINCE:
            partition = self._registry.by_id(part.topic, part.index)
        else:
            partition = self._registry.by_encoded_name(part.topic, part.index)
            if partition is None:
                # A topic name that is not valid UTF-8 fails the whole request, before anything is appended.
                text_of(part.topic)
        if partition is None:
            partition = self._slow_path.create_deferred(frame, part)
        part.partition = partition
        if partition is None or not partition.is_leader:
            return
        rules = partition.produce_rules
        part.batch_code = check_batch(data, part.start, part.end, frame.version, rules.message_bytes_max)
        if part.batch_code != ACCEPTED:
            return
        header = parse_header(data, part.start)
        part.header = header
        if rules.has_schema_validation:
            frame.has_unchecked_ids = True
            self._schema_gate().prepare(part, rules)
        part.is_to_look_into = not self._validation.accepts(frame, part, header, data, rules, now_ms)

    def _append(self, frame: ProduceFrame, part: ProducedPart, data: bytes, now_ms: i64) -> None:
        """Stage the batch of `part`, or set its error code."""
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
        if partition.is_read_only:
            self._slow_path.reject_read_only(part)
            return
        if partition.is_internal and frame.client_id(data) != ADMIN_CLIENT_ID:
            part.error_code = INVALID_TOPIC_EXCEPTION
            return
        if frame.acks == -1 and not partition.has_enough_in_sync:
            part.error_code = NOT_ENOUGH_REPLICAS
            part.log_start_offset = partition.log.log_start_offset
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
        if not partition.admit_write(int(header.size)):
            part.error_code = KAFKA_STORAGE_ERROR
            part.error_message = DISK_FULL
            return
        staged = log.tail.stage(batch, start, header, partition.leader_epoch, now_ms)
        part.error_code = staged.error_code
        if staged.error_code != RECORD_LIST_TOO_LARGE:
            part.log_start_offset = staged.log_start_offset
        if staged.error_code == ACCEPTED:
            part.base_offset = staged.base_offset
            part.last_offset = staged.last_offset
            part.append_time_ms = staged.log_append_time_ms
            self._appends.add_partition(partition)
