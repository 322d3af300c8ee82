"""Writes the records of a request, and reports each as written, not written, or unknown."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

import msgspec

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import Misuse, OdradekError
from odradek.client.errors import BrokerError, BufferFull, ClientError
from odradek.client.producer.core.partitioner import partition_of_key
from odradek.client.producer.core.pending_batch import RECORD_OVERHEAD_MAX
from odradek.client.producer.core.record_parts import headers_size_max
from odradek.client.producer.delivery import Delivery, RecordMetadata
from odradek.client.producer.producer import Producer
from odradek.records.record import Header
from odradek.rest.call import Call
from odradek.rest.errors import KAFKA_ERROR, KAFKA_RETRIABLE_ERROR, PARTITION_NOT_FOUND, RestError, rest_error
from odradek.rest.settings import KAFKA_TIMEOUT_S, RECORDS

# A request stops resending single records after this many rejections.
REJECTIONS_MAX: Final = 20
# A broker counts positions in its batch, which the caller would take for positions in the request.
_BATCH_POSITION: Final = re.compile(r"^(\d+ of \d+ records were rejected; )?record \d+( of the batch)?: ")
# A Produce response has only a code and a message for a rejected record, so only the text shows whether the key or the value failed.
_VALIDATED_FIELD: Final = re.compile(r"\(confluent\.(key|value)\.schema\.validation\)")

Result = RecordMetadata | RestError


class Record(msgspec.Struct, gc=False):
    key: bytes | None
    value: bytes | None
    partition: int | None = None
    headers: Sequence[Header] | None = None
    timestamp_ms: int | None = None


class Offset(msgspec.Struct, gc=False):
    partition: int | None
    offset: int | None
    error_code: int | None = None
    error: str | None = None


def check_count(call: Call, count: int) -> None:
    if count > call.settings[RECORDS]:
        raise RestError(413, f"the body has more than {call.settings[RECORDS]} records ({RECORDS.name}); split it")


async def first_invalid(call: Call, records: Sequence[Record]) -> tuple[int, RestError] | None:
    """Find a record that the producer would reject."""
    topic, size_max = call.path["topic"], call.settings.record_bytes_max
    count = await call.caller.writable_partitions(topic)
    for position, one in enumerate(records):
        if one.partition is not None and not 0 <= one.partition < count:
            count = await call.caller.writable_partitions(topic, is_fresh=True)
            if not 0 <= one.partition < count:
                return position, RestError(PARTITION_NOT_FOUND, f"topic {topic} has no partition {one.partition}", field="partition")
        size = RECORD_OVERHEAD_MAX + len(one.key or b"") + len(one.value or b"") + (headers_size_max(one.headers) if one.headers else 0)
        if size > size_max:
            return position, RestError(413, f"the record has {size} bytes, but producer.max.request.size is {size_max}", field="value")
    return None


async def send(call: Call, records: Sequence[Record]) -> list[Result]:
    """Raises only before it has sent anything."""
    if call.caller.login is not None and call.caller.login.lapsed.is_set():
        raise RestError(503, "the credentials are no longer confirmed; no record was written")
    count = await call.caller.writable_partitions(call.path["topic"])
    results, failures = await _send(await call.caller.producer(), call.path["topic"], records)
    if rejected := {position for position, error in failures.items() if _is_batch_rejection(error)}:
        await _resend_singly(call, records, results, rejected, count)
    errors = [one for position in failures if isinstance(one := results[position], RestError)]
    call.callers.records["written"] += len(results) - len(errors)
    call.audit(200, has_written=len(errors) < len(results) or any(map(_is_unknown, errors)))
    for one in errors:
        call.audit(one.status)
        call.callers.records["unknown" if _is_unknown(one) else "failed"] += 1
    return results


async def _send(producer: Producer, topic: str, records: Sequence[Record]) -> tuple[list[Result], dict[int, OdradekError]]:
    deliveries: list[Delivery] = []
    failures: dict[int, OdradekError] = {}
    unsent: list[Result] = []
    try:
        while len(deliveries) < len(records):
            try:
                for one in records[len(deliveries) :]:
                    sent = producer.send(
                        topic, one.value, key=one.key, partition=one.partition, headers=one.headers, timestamp_ms=one.timestamp_ms
                    )
                    deliveries.append(sent)
            except BufferFull:
                await producer.wait_for_buffer_space()
    except (ClientError, Misuse) as error:
        failures = dict.fromkeys(range(len(deliveries), len(records)), error)
        unsent = [rest_error(error)] * len(failures)
    results: list[Result] = []
    for delivery in deliveries:
        try:
            results.append(delivery.result() if delivery.is_done else await delivery)
        except ClientError as error:
            failures[len(results)], failure = error, _rejection(error) if _is_batch_rejection(error) else rest_error(error)
            # The halves of a batch that was too large count as retries, but no attempt can have been written.
            if error.may_be_written and failure.status != 413:
                failure = RestError(KAFKA_RETRIABLE_ERROR, f"the record may or may not have been written: {error}", outcome="unknown")
            results.append(failure)
    return results + unsent, failures


def _is_batch_rejection(error: OdradekError) -> bool:
    return (
        isinstance(error, BrokerError)
        and error.code in (ErrorCode.INVALID_RECORD, ErrorCode.INVALID_TIMESTAMP)
        and not error.may_be_written
    )


def _rejection(error: ClientError) -> RestError:
    details = {"field": found[1]} if (found := _VALIDATED_FIELD.search(str(error))) else {}
    return RestError(rest_error(error).code, _BATCH_POSITION.sub("", str(error)), **details)


def _is_unknown(result: Result) -> bool:
    return isinstance(result, RestError) and "outcome" in result.details


async def _resend_singly(call: Call, records: Sequence[Record], results: list[Result], rejected: set[int], count: int) -> None:
    """A broker rejects a whole batch for one invalid record, which may even be another request's. Find it, and write the others.

    A record is not resent if that would put it after a later record of its partition.
    """
    partitions = [_fixed_partition(one, count) for one in records]
    last_written = {partitions[position]: position for position in range(len(records)) if position not in rejected} | {None: -1}
    rejections, until_s = 0, call.caller.now_s() + KAFKA_TIMEOUT_S
    async with call.caller.new_producer() as producer:
        for position in sorted(rejected):
            if rejections >= REJECTIONS_MAX or call.caller.now_s() > until_s or position < last_written.get(partitions[position], -1):
                results[position] = RestError(KAFKA_ERROR, f"this record or another one in its batch is invalid: {results[position]}")
            else:
                (results[position],), failures = await _send(producer, call.path["topic"], [records[position]])
                rejections += len(failures)


def _fixed_partition(record: Record, count: int) -> int | None:
    if record.partition is not None or count == 1:
        return record.partition or 0
    return None if record.key is None else partition_of_key(record.key, count)


async def produce_all(call: Call, records: Sequence[Record], key_schema_id: int | None, value_schema_id: int | None) -> object:
    """Write the records unless one is invalid, and return the v2 response. Raises RestError unless Kafka acknowledges all."""
    if invalid := await first_invalid(call, records):
        raise invalid[1].at(invalid[0])
    results = await send(call, records)
    offsets = [_failed_offset(one) if isinstance(one, RestError) else Offset(one.partition, one.offset) for one in results]
    response: dict[str, object] = {"offsets": offsets, "key_schema_id": key_schema_id, "value_schema_id": value_schema_id}
    errors = {position: one for position, one in enumerate(results) if isinstance(one, RestError)}
    if not errors:
        return response
    written = [position for position in range(len(results)) if position not in errors]
    unknown = [position for position, one in errors.items() if _is_unknown(one)]
    first = unknown[0] if unknown else min(errors, key=lambda position: errors[position].status >= 500)
    message = f"record {first}: {errors[first]}; Kafka acknowledged {len(written)} of {len(results)} records"
    if "field" in errors[first].details:
        response["field"] = errors[first].details["field"]
    raise RestError(errors[first].code, message, record=first, written=written, unknown=unknown, **response)


def _failed_offset(error: RestError) -> Offset:
    return Offset(None, None, error.code if error.status in (401, 403, 500) else KAFKA_ERROR, str(error))
