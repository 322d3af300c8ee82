"""Tracks a Produce response from the staging of its batches until it is sent.

The response is queued on its connection as soon as the batches are staged, on the assumption that this turn's writes will satisfy it. If
they do not, a placeholder takes its position in the queue, and the response waits in the purgatory, keyed by its partitions' logs, until
each batch has failed or is:

- written (a failure is KAFKA_STORAGE_ERROR). Records that a thread has yet to write occupy memory, so they count towards the connection's
  outgoing bytes; above a limit, the connection is not read (`net.frame_connection`);
- synced, unless the topic has `write.caching`;
- replicated to the ISR, for `acks=all` (`DelayedProduce.scala`).

mypyc compiles this module.
"""

from __future__ import annotations

from collections.abc import Hashable, Sequence
from typing import Final, final

from odradek.base.compiled_constants import NO_ERROR
from odradek.base.error_codes import ErrorCode
from odradek.broker.produce.request import ProducedPart, ProduceFrame
from odradek.broker.produce.response import report_error
from odradek.broker.replicas.partition import Partition
from odradek.broker.requests.purgatory import Purgatory
from odradek.net.frame_connection import FrameConnection
from odradek.net.output import HeldResponse
from odradek.protocol import apis
from odradek.protocol.api_keys import PRODUCE
from odradek.protocol.messages.produce import ProduceResponse

ACKS_ALL: Final = -1
NO_ACKS: Final = 0
# The minimum wait for the disk, regardless of the request's timeout. In Kafka, that timeout does not cover the local write.
DISK_WAIT_MS: Final = 30_000


def leave_or_wait(queued: list[tuple[FrameConnection, ProduceFrame, bytes]], purgatory: Purgatory, now_ms: int) -> None:
    """Release or delay each response of a turn. Called after the turn's writes and before anything is sent."""
    # Most responses cover one partition and wait for the same log, so they are parked and checked as a group.
    together: dict[Hashable, WaitingResponses] = {}
    for connection, frame, encoded in queued:
        response = QueuedResponse(connection, frame, encoded)
        wait_ms = response.wait_ms()
        if wait_ms < 0:
            continue
        parts = frame.parts
        if len(parts) > 1:
            logs = [part.partition.log for part in parts if part.error_code == 0]
            WaitingResponses(response, wait_ms, purgatory, now_ms).park(logs)
            continue
        log = parts[0].partition.log
        waiting = together.get(log)
        if waiting is not None and waiting.wait_ms == wait_ms:
            waiting.responses.append(response)
        elif waiting is not None:
            WaitingResponses(response, wait_ms, purgatory, now_ms).park((log,))
        else:
            together[log] = WaitingResponses(response, wait_ms, purgatory, now_ms)
    for log, waiting in together.items():
        waiting.park((log,))


@final
class WaitingResponses:
    """Responses of one turn that wait for the same logs with the same timeout."""

    __slots__ = ("_is_overdue", "_logs", "_purgatory", "_started_ms", "responses", "wait_ms")

    def __init__(self, first: QueuedResponse, wait_ms: int, purgatory: Purgatory, now_ms: int) -> None:
        self.responses = [first]
        self.wait_ms = wait_ms
        self._purgatory = purgatory
        self._started_ms = now_ms
        self._logs: Sequence[Hashable] = ()
        # Whether the requests' timeout has passed, so that they wait only for the local disk.
        self._is_overdue = False

    def park(self, logs: Sequence[Hashable]) -> None:
        self._logs = logs
        self._purgatory.park(self, logs, self._started_ms + self.wait_ms)

    def try_complete(self, key: Hashable) -> bool:
        self.responses = [response for response in self.responses if not response.try_to_leave()]
        if self._is_overdue:
            self._expire_synced()
        return not self.responses

    def expire(self) -> None:
        if self._is_overdue or self.wait_ms >= DISK_WAIT_MS:
            for response in self.responses:
                response.expire()
            return
        self._is_overdue = True
        self._expire_synced()
        if self.responses:
            self._purgatory.park(self, self._logs, self._started_ms + DISK_WAIT_MS)

    def _expire_synced(self) -> None:
        responses, self.responses = self.responses, []
        for response in responses:
            if response.is_syncing():
                self.responses.append(response)
            else:
                response.expire()


@final
class QueuedResponse:
    """A queued response with its connection and request."""

    __slots__ = ("_code_by_part", "_held", "_unwritten_bytes", "connection", "frame", "response")

    def __init__(self, connection: FrameConnection, frame: ProduceFrame, response: bytes) -> None:
        """With acks=0 the response is empty and not queued, and a failure closes the connection."""
        self.connection = connection
        self.frame = frame
        self.response = response
        self._held: HeldResponse | None = None
        # The bytes added to the connection's `outgoing_size` for records that are still in memory.
        self._unwritten_bytes = 0
        # Errors that occurred after the response was encoded, by part position.
        self._code_by_part: dict[int, ErrorCode] | None = None

    def wait_ms(self) -> int:
        """Check the response after the turn's writes. Returns how long it may wait, or -1 if it is ready, possibly with new errors."""
        is_waiting = self._refuse_failed()
        if not is_waiting and self._code_by_part is None:
            return -1
        self._take_back()
        if not is_waiting:
            self._leave()
            return -1
        limit_ms = max(int(self.frame.timeout_ms), 0)
        for part in self.frame.parts:
            if part.error_code != 0:
                continue
            if part.last_offset >= part.partition.log.log_end_offset:
                self._unwritten_bytes += part.end - part.start
                limit_ms = max(limit_ms, DISK_WAIT_MS)
        self.connection.outgoing_size += self._unwritten_bytes
        return limit_ms

    def try_to_leave(self) -> bool:
        """Release the response if it has nothing left to wait for."""
        if self._refuse_failed():
            return False
        self._leave()
        return True

    def is_syncing(self) -> bool:
        """Whether any of its records waits for the local disk."""
        return any(part.error_code == 0 and part.last_offset >= part.partition.log.tail.promised_end() for part in self.frame.parts)

    def expire(self) -> None:
        """Release the response, with REQUEST_TIMED_OUT for the partitions that are still pending."""
        for position, part in enumerate(self.frame.parts):
            if part.error_code == 0 and self._outcome_of(part) is None:
                self._refuse(position, ErrorCode.REQUEST_TIMED_OUT)
        self._leave()

    def _refuse_failed(self) -> bool:
        """Record the errors of failed parts, and return whether any part is still pending."""
        is_waiting = False
        for position, part in enumerate(self.frame.parts):
            if part.error_code != 0:
                continue
            code = self._outcome_of(part)
            if code is None:
                is_waiting = True
            elif code is not NO_ERROR:
                self._refuse(position, code)
        return is_waiting

    def _outcome_of(self, part: ProducedPart) -> ErrorCode | None:
        """Return NONE if the records of `part` are as durable as requested, an error if they failed, or None while they are pending."""
        partition: Partition = part.partition
        log = partition.log
        if log.is_offline:
            return ErrorCode.KAFKA_STORAGE_ERROR
        if part.last_offset >= log.log_end_offset:
            return None if log.tail.has_begun else ErrorCode.KAFKA_STORAGE_ERROR
        if self.frame.acks == NO_ACKS:
            return NO_ERROR
        is_for_all = self.frame.acks == ACKS_ALL
        reached = partition.high_watermark if is_for_all else int(log.tail.promised_end())
        if part.last_offset >= reached:
            return None if partition.can_commit else ErrorCode.NOT_LEADER_OR_FOLLOWER
        return ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND if is_for_all and not partition.has_enough_in_sync else NO_ERROR

    def _refuse(self, position: int, code: ErrorCode) -> None:
        """Fail a part permanently: a log that recovers from a failure has other records at these offsets."""
        self.frame.parts[position].error_code = int(code)
        report_error(self.connection, self.frame.parts[position])
        if self._code_by_part is None:
            self._code_by_part = {}
        self._code_by_part[position] = code

    def _take_back(self) -> None:
        """Replace the queued response with a placeholder. It has not been sent, because sending is the last step of a turn."""
        connection = self.connection
        if self.frame.acks == NO_ACKS:
            self._held = connection.hold()
            return
        self._held = HeldResponse(connection.request_flush)
        position = len(connection.outgoing) - 1
        while connection.outgoing[position] is not self.response:
            position -= 1
        connection.outgoing[position] = self._held
        connection.outgoing_size -= len(self.response)

    def _leave(self) -> None:
        assert self._held is not None, "the response was cancelled before it was queued"
        self.connection.outgoing_size -= self._unwritten_bytes
        if self.frame.acks != NO_ACKS:
            self._held.fulfil([self.response if self._code_by_part is None else self._with_errors(self._code_by_part)])
            return
        if self._code_by_part is not None:
            self.connection.close("a produce request with acks=0 could not be written")
        self._held.fulfil([])

    def _with_errors(self, code_by_part: dict[int, ErrorCode]) -> bytes:
        """Re-encode the response with errors for the parts at the given positions."""
        version = self.frame.version
        # The header of every Produce response is the size, the correlation id and, in flexible versions, an empty set of tags.
        header_size = 8 + apis.response_header_version(PRODUCE, version)
        response, _ = ProduceResponse.decode(self.response, header_size, version)
        position = 0
        for topic in response.responses:
            for partition in topic.partition_responses:
                code = code_by_part.get(position)
                if code is not None:
                    partition.error_code = code
                    partition.base_offset = -1
                    partition.log_append_time_ms = -1
                position += 1
        out = bytearray(self.response[:header_size])
        response.encode(out, version)
        out[0:4] = (len(out) - 4).to_bytes(4, "big")
        return bytes(out)
