"""Decides the Produce requests whose schema ids are not all cached: holds them during the lookups, and rejects invalid batches.

A batch that cannot be checked gets NOT_ENOUGH_REPLICAS, which every client retries and takes to mean that nothing was written. Kafka uses
that code in the same way when it cannot verify a transaction.
"""

from __future__ import annotations

import asyncio
from collections import Counter, deque
from collections.abc import Iterator
from contextlib import suppress
from typing import Final, final

from odradek.base.clock import Clock
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import StorageFailure
from odradek.broker.produce.held_request import HeldRequest
from odradek.broker.produce.request import ProducedPart, ProduceFrame
from odradek.broker.produce.schemas.gate import CacheKey, SchemaGate
from odradek.broker.produce.schemas.lookups import Lookups
from odradek.broker.produce.stages import ProduceStages
from odradek.net.frame_connection import FrameConnection
from odradek.records.header import BatchHeader
from odradek.records.schema_ids import DISTINCT_MAX, NO_FRAME, TOO_MANY
from odradek.records.validation import RECORD_ERRORS_MAX, RecordError, ValidationResult

WAIT_S_MAX: Final = 5.0
# One invalid id fails a batch. A few more are looked up to name their records too.
BATCH_MISSES_MAX: Final = 3
RETRYING_PRODUCERS_MAX: Final = 100_000
# The rejections that are kept for the console.
REPORTED_TOPICS_MAX: Final = 1_000
RECENT_MAX: Final = 20
CLIENT_ID_LENGTH_MAX: Final = 200

_MALFORMED: Final = {
    NO_FRAME: "has no schema id; write it with a schema registry serializer",
    TOO_MANY: f"exceeds the limit of {DISTINCT_MAX} different schema ids in one batch",
}


@final
class SchemaEnforcement:
    """The schema id validation of one broker."""

    def __init__(self, lookups: Lookups, clock: Clock) -> None:
        self.lookups = lookups
        self._clock = clock
        # By producer id, topic id and partition: the epoch and sequence of a producer's first batch, which it has to retry.
        self._retrying: dict[int, dict[tuple[bytes, int], tuple[int, int]]] = {}
        self._rejections: dict[bytes, tuple[Counter[str], deque[dict[str, object]]]] = {}
        self.gate = SchemaGate(lookups.confirmed_ms, self._retrying, self._examine)

    def report(self, topic_id: bytes) -> dict[str, object]:
        """The topic's rejected batches since this broker started: their number by error, and the latest ones."""
        counts, recent = self._rejections.get(topic_id, (Counter(), deque()))
        return {"counts": counts, "recent": list(recent), "failure": self.lookups.failure(topic_id)}

    def _examine(self, connection: FrameConnection, frame: ProduceFrame, data: bytes, produce: ProduceStages) -> bool:
        if not any(self._needs_lookup(key) for part in _checked_parts(frame) for key in _keys(part)):
            for part in _checked_parts(frame):
                for key in _keys(part):
                    self.lookups.refresh(part.partition.topic, key)
            self._decide(connection, frame, data, {})
            return True
        self.lookups.start(self._resolve(connection, frame, data, HeldRequest(connection, frame, data, produce)))
        return False

    def _needs_lookup(self, key: CacheKey) -> bool:
        return not self.lookups.is_confirmed(key) and not self.lookups.is_down(key[0])

    async def _resolve(self, connection: FrameConnection, frame: ProduceFrame, data: bytes, held: HeldRequest) -> None:
        invalid: dict[CacheKey, str] = {}
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(WAIT_S_MAX):
                    await self._look_up(connection, frame, held, invalid)
            if connection.waiting_request is held:
                self._decide(connection, frame, data, invalid)
        except Exception as error:  # a bug: close only this connection
            held.give_up("schema ids could not be validated", error)
        else:
            held.go_on()

    async def _look_up(self, connection: FrameConnection, frame: ProduceFrame, held: HeldRequest, invalid: dict[CacheKey, str]) -> None:
        for part in _checked_parts(frame):
            misses = 0
            for key in _keys(part):
                if misses == BATCH_MISSES_MAX:
                    break
                if self._needs_lookup(key):
                    reason = invalid.get(key) or await self.lookups.look_up(part.partition.topic, key)
                    if connection.waiting_request is not held:
                        return
                    if reason:
                        invalid[key] = reason
                        misses += 1

    def _decide(self, connection: FrameConnection, frame: ProduceFrame, data: bytes, invalid: dict[CacheKey, str]) -> None:
        for part in _checked_parts(frame):
            assert part.header is not None
            error = self._in_sequence(part, part.header, _rejection(part, part.header, invalid) or self._postponement(part))
            if error is not None:
                part.outcome = error
                if error.message is not None:
                    self._note(part, error, frame.client_id(data) or "", connection.identity.principal)

    def _postponement(self, part: ProducedPart) -> ValidationResult | None:
        if all(key in self.lookups.confirmed_ms for key in _keys(part)):
            return None
        reason = self.lookups.failure(part.partition.topic_id) or f"no result within {WAIT_S_MAX:.0f} s"
        return ValidationResult(ErrorCode.NOT_ENOUGH_REPLICAS, message=f"the schema registry cannot confirm a schema id now: {reason}")

    def _in_sequence(self, part: ProducedPart, header: BatchHeader, error: ValidationResult | None) -> ValidationResult | None:
        """Adjust the result for an idempotent producer."""
        producer_id, epoch, sequence = int(header.producer_id), int(header.producer_epoch), int(header.base_sequence)
        if producer_id < 0:
            return error
        entry = part.partition.log.tail.producers.get(producer_id)
        place = (part.partition.topic_id, int(part.index))
        firsts = self._retrying.pop(producer_id, {})
        first = firsts.pop(place, None)
        if entry is not None:
            # The retry of a batch that is already in the log succeeds, even if its schema has been deleted since.
            try:
                if error is not None and part.partition.log.tail.original_of(entry, header) is not None:
                    error = None
            except StorageFailure:
                error = ValidationResult(ErrorCode.KAFKA_STORAGE_ERROR)
        elif first is not None and first[0] == epoch and first[1] < sequence:
            # The log accepts any sequence from an unknown producer, so this batch would overtake the one that is being retried.
            firsts[place], error = first, ValidationResult(ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER)
        elif error is not None and error.error_code is ErrorCode.NOT_ENOUGH_REPLICAS:
            firsts[place] = (epoch, sequence)
        if firsts:
            self._retrying[producer_id] = firsts
            if len(self._retrying) > RETRYING_PRODUCERS_MAX:
                del self._retrying[next(iter(self._retrying))]
        return error

    def _note(self, part: ProducedPart, error: ValidationResult, client_id: str, principal: str) -> None:
        topic_id = part.partition.topic_id
        counts, recent = self._rejections[topic_id] = self._rejections.pop(topic_id, (Counter(), deque(maxlen=RECENT_MAX)))
        if len(self._rejections) > REPORTED_TOPICS_MAX:
            del self._rejections[next(iter(self._rejections))]
        counts[error.error_code.name] += 1
        if error.error_code is ErrorCode.INVALID_RECORD:
            sender = {"client_id": client_id[:CLIENT_ID_LENGTH_MAX], "principal": principal}
            recent.append({"time_ms": self._clock.now_ms(), "partition": part.index, "reason": error.message, **sender})


def _checked_parts(frame: ProduceFrame) -> Iterator[ProducedPart]:
    """The batches whose topics validate schema ids, and that are otherwise valid."""
    return (part for part in frame.parts if (part.key_ids or part.value_ids) and (part.outcome is None or not part.outcome.error_code))


def _keys(part: ProducedPart) -> Iterator[CacheKey]:
    for ids in filter(None, (part.key_ids, part.value_ids)):
        yield from ((part.partition.topic_id, ids.rule, frame) for frame in ids.frames if frame not in _MALFORMED)


def _rejection(part: ProducedPart, header: BatchHeader, invalid: dict[CacheKey, str]) -> ValidationResult | None:
    reason_by_index: dict[int, str] = {}
    for side, ids in (("value", part.value_ids), ("key", part.key_ids)):
        if ids is not None:
            found = ((frame, _MALFORMED.get(frame) or invalid.get((part.partition.topic_id, ids.rule, frame))) for frame in ids.frames)
            if reasons := {frame: f"the {side} {reason} (confluent.{side}.schema.validation)" for frame, reason in found if reason}:
                reason_by_index |= ids.explain(reasons, header.record_count, RECORD_ERRORS_MAX)
    if not reason_by_index:
        return None
    errors = [RecordError(*item) for item in sorted(reason_by_index.items())[:RECORD_ERRORS_MAX]]
    message = f"record {errors[0].batch_index} of the batch: {errors[0].message}"
    return ValidationResult(ErrorCode.INVALID_RECORD, message=message, record_errors=errors)
