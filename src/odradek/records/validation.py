"""The slow path of Produce: validates a batch's records and converts the batch to the topic's format.

The fast path has already checked the header and checksum (`header.check_batch`), and accepts small valid batches itself. This module takes
the others, and checks every record as `LogValidator` does. One invalid record fails the whole batch, and the response lists the invalid
records (KIP-467). Records are decoded into objects only for that; `record_survey` accepts a valid batch without them.

The log later stamps the offsets, the leader epoch and the append time (`message.timestamp.type=LogAppendTime`).
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import CorruptRecords, OversizedRecord, TooMuchToOpen
from odradek.base.identifiers import NO_TIMESTAMP
from odradek.base.quick_dataclass import dataclass
from odradek.base.quick_tuple import NamedTuple
from odradek.records.batch import batch_body
from odradek.records.builder import assemble_batch, encode_batch
from odradek.records.compression import Codec, compress
from odradek.records.header import TRANSACTIONAL_FLAG, BatchHeader, parse_header, restamp_timestamps
from odradek.records.key_values import NotPlain
from odradek.records.produce_rules import KEEPS_CODEC, ProduceRules
from odradek.records.record import Record, read_records
from odradek.records.record_size import check_record_sizes
from odradek.records.record_survey import RecordSurvey
from odradek.wire.varint import read_varint

if TYPE_CHECKING:
    from odradek.records.schema_ids import SchemaIds

# The error code already covers every record. This limits the per-record details for a batch with a million invalid records.
RECORD_ERRORS_MAX: Final = 1000

# The default memory limit for a batch's decoded records, and the overhead per record. A megabyte of compressed zeros can expand to
# gigabytes of records.
OPENED_BYTES_MAX: Final = 128 << 20
RECORD_OVERHEAD_BYTES: Final = 256


class RecordError(NamedTuple):
    """The reason why a record was rejected. `batch_index` is its zero-based index in the batch."""

    batch_index: int
    message: str


@dataclass(frozen=True, slots=True)
class ValidationResult:
    """The result of validation. The batch is unchanged if `replacement` is None. The other fields go into the response."""

    error_code: ErrorCode = ErrorCode.NONE
    replacement: bytes | None = None
    message: str | None = None
    record_errors: Sequence[RecordError] = ()


ACCEPTED_AS_IT_IS: Final = ValidationResult()


def do_not_pause() -> None:
    """The default `pause`, which does nothing."""


def validate_batch(
    data: bytes,
    rules: ProduceRules,
    now_ms: int,
    opened_bytes_max: int = OPENED_BYTES_MAX,
    *,
    position: int = 0,
    set_back_ms: int = 0,
    pause: Callable[[], None] = do_not_pause,
    key_ids: SchemaIds | None = None,
    value_ids: SchemaIds | None = None,
) -> ValidationResult:
    """Validate every record of a batch that `check_batch` has accepted, and convert the batch to the topic's format.

    A large batch is scanned in chunks, with a call to `pause` between them. `key_ids` and `value_ids` receive the schema ids.

    `set_back_ms` is how far `now_ms` is below the clock's highest reading. A timestamp that was valid then stays valid, because
    applications and mirrors pass the timestamps of their input on to their output.
    """
    header = parse_header(data, position)
    codec = _codec_of(header, rules)
    try:
        body = batch_body(data, position, header, size_max=opened_bytes_max)
        if header.codec() != Codec.NONE:
            check_record_sizes(body, rules.record_bytes_max, pause)
    except OversizedRecord as error:
        return ValidationResult(ErrorCode.INVALID_RECORD, message=str(error))
    except TooMuchToOpen as error:
        return _too_large(str(error), opened_bytes_max)
    except CorruptRecords as error:
        # Kafka returns this code for decompression failures. The message is ours.
        return ValidationResult(ErrorCode.UNKNOWN_SERVER_ERROR, message=str(error))
    try:
        survey = None if header.is_log_append_time() else _survey(body, header, pause, key_ids, value_ids)
        if survey is not None and survey.satisfies(rules, now_ms) and (codec == header.codec() or _is_as_if_rebuilt(body, survey)):
            return _as_wanted(data, position, header, body, survey.max_timestamp, rules)
        if len(body) + RECORD_OVERHEAD_BYTES * min(header.record_count, len(body)) > opened_bytes_max:
            return _too_large(f"some of the {header.record_count} records are invalid, and there are too many to decode", opened_bytes_max)
        records = read_records(body, header.record_count, header.base_offset, header.base_timestamp)
    except CorruptRecords as error:
        return ValidationResult(ErrorCode.INVALID_RECORD, message=str(error))
    if header.is_log_append_time():
        for record in records:
            record.timestamp = header.max_timestamp
    refusal = _error_in(records, header, rules, now_ms, set_back_ms)
    if refusal is not None:
        return refusal
    for ids in filter(None, (key_ids, value_ids)):
        ids.collect(records)
    if codec != header.codec():
        if any(record.timestamp < NO_TIMESTAMP for record in records):
            return ValidationResult(ErrorCode.UNKNOWN_SERVER_ERROR, message="a record with a negative timestamp cannot be recompressed")
        return _within_size(_renumbered(header, records, codec, rules.target_level), rules)
    if codec is not Codec.NONE and any(record.offset != offset for offset, record in enumerate(records, header.base_offset)):
        # Kafka fails with this code when it tries to renumber them.
        return ValidationResult(ErrorCode.UNKNOWN_SERVER_ERROR, message="the offset deltas of the records are not 0, 1, 2 and so on")
    return _as_wanted(data, position, header, body, max(NO_TIMESTAMP, *(record.timestamp for record in records)), rules)


def _is_as_if_rebuilt(body: bytes, survey: RecordSurvey) -> bool:
    """Whether a conversion can copy the records: Kafka would rebuild them with a first timestamp delta of 0."""
    return body[read_varint(body, 0)[1] + 1] == 0 and survey.min_timestamp >= NO_TIMESTAMP


def _too_large(reason: str, opened_bytes_max: int) -> ValidationResult:
    return ValidationResult(ErrorCode.MESSAGE_TOO_LARGE, message=f"{reason}; odradek.opened.batch.max.bytes={opened_bytes_max}")


def _survey(
    body: bytes, header: BatchHeader, pause: Callable[[], None], key_ids: SchemaIds | None, value_ids: SchemaIds | None
) -> RecordSurvey | None:
    """Summarize the records. Return None if one is malformed."""
    survey = RecordSurvey()
    for ids in filter(None, (key_ids, value_ids)):
        ids.clear()
    survey.collect_ids(key_ids, value_ids)
    survey.start(0, len(body), header.record_count, header.base_timestamp)
    try:
        survey.scan_all(body, pause)
    except NotPlain:
        return None
    return survey


def _error_in(
    records: Sequence[Record], header: BatchHeader, rules: ProduceRules, now_ms: int, set_back_ms: int
) -> ValidationResult | None:
    reason_of_timestamp = _timestamp_check(header, rules, now_ms, set_back_ms)
    record_errors: list[RecordError] = []
    has_wrong_timestamp = False
    for index, record in enumerate(records):
        if rules.is_compacted and record.key is None:
            reason = "a compacted topic does not accept records without a key"
        else:
            reason = reason_of_timestamp(record.timestamp)
            if not reason:
                continue
            has_wrong_timestamp = True
        if len(record_errors) < RECORD_ERRORS_MAX:
            record_errors.append(RecordError(index, reason))
    if not record_errors:
        return None
    # Kafka returns INVALID_TIMESTAMP if any record has an invalid timestamp, regardless of other errors.
    code = ErrorCode.INVALID_TIMESTAMP if has_wrong_timestamp else ErrorCode.INVALID_RECORD
    message = (
        f"{len(record_errors)} of {len(records)} records were rejected; record {record_errors[0].batch_index}: {record_errors[0].message}"
    )
    return ValidationResult(code, message=message, record_errors=tuple(record_errors))


def _timestamp_check(header: BatchHeader, rules: ProduceRules, now_ms: int, set_back_ms: int) -> Callable[[int], str]:
    """Return a function that maps a timestamp to the reason for rejecting it, or to an empty string."""
    append_time_reason = "a producer must not set the timestamp type to LogAppendTime" if header.is_log_append_time() else ""
    earliest_ms = now_ms - rules.timestamp_before_max_ms
    latest_ms = now_ms + set_back_ms + rules.timestamp_after_max_ms

    def reason(timestamp: int) -> str:
        # As in Kafka, the header's timestamp type is checked only when there is no timestamp to check.
        if rules.is_log_append_time or timestamp == NO_TIMESTAMP:
            return append_time_reason
        if earliest_ms <= timestamp <= latest_ms:
            return ""
        return f"the timestamp {timestamp} is out of range; this topic accepts [{earliest_ms}, {latest_ms}]"

    return reason


def _codec_of(header: BatchHeader, rules: ProduceRules) -> Codec:
    return Codec(header.codec() if rules.target_codec == KEEPS_CODEC else rules.target_codec)


def _as_wanted(
    data: bytes, position: int, header: BatchHeader, body: bytes, latest_timestamp: int, rules: ProduceRules
) -> ValidationResult:
    codec = _codec_of(header, rules)
    max_timestamp = header.max_timestamp if rules.is_log_append_time else latest_timestamp
    if codec != header.codec():
        return _within_size(_recompressed(header, body, max_timestamp, codec, rules.target_level), rules)
    if max_timestamp == header.max_timestamp and not header.is_log_append_time():
        return ACCEPTED_AS_IT_IS
    return with_max_timestamp(data, position, header, max_timestamp)


def with_max_timestamp(data: bytes, position: int, header: BatchHeader, max_timestamp: int) -> ValidationResult:
    """Accept the batch at `position` with a corrected header."""
    buffer = bytearray(data[position : position + header.size])
    restamp_timestamps(buffer, 0, header.size, max_timestamp, False)
    return ValidationResult(replacement=bytes(buffer))


def _within_size(batch: bytes, rules: ProduceRules) -> ValidationResult:
    if len(batch) > rules.message_bytes_max:
        return ValidationResult(ErrorCode.MESSAGE_TOO_LARGE)
    return ValidationResult(replacement=batch)


def _recompressed(header: BatchHeader, body: bytes, max_timestamp: int, codec: Codec, level: int | None) -> bytes:
    """Recompress the batch with another codec. The encoded records do not depend on the codec and are copied unchanged."""
    kept_attributes = header.attributes & TRANSACTIONAL_FLAG
    return assemble_batch(
        compress(codec, body, level),
        base_offset=header.base_offset,
        leader_epoch=header.partition_leader_epoch,
        attributes=kept_attributes | codec,
        last_offset_delta=header.last_offset_delta,
        base_timestamp=header.base_timestamp,
        max_timestamp=max_timestamp,
        producer_id=header.producer_id,
        producer_epoch=header.producer_epoch,
        base_sequence=header.base_sequence,
        record_count=header.record_count,
    )


def _renumbered(header: BatchHeader, records: Sequence[Record], codec: Codec, level: int | None) -> bytes:
    return encode_batch(
        records,
        base_offset=header.base_offset,
        compression=codec,
        level=level,
        producer_id=header.producer_id,
        producer_epoch=header.producer_epoch,
        base_sequence=header.base_sequence,
        is_transactional=header.is_transactional(),
        leader_epoch=header.partition_leader_epoch,
    )
