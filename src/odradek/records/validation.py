"""The slow path of Produce: a batch whose records have to be looked at, or which the topic wants otherwise than the producer made it.

The hot path has checked header and checksum (`header.check_batch`) and found a reason to look closer (`header.needs_looking_into`):
the topic is compacted and takes no record without a key, a timestamp may lie outside what the topic allows, or the topic has a codec
of its own. Every record is then checked, as `LogValidator` does for every batch; one bad record refuses the whole batch, and the response
says which records and why (KIP-467). Only for that, objects are made of them: that all is well, `record_survey` sees without.

Leaves to the log: offsets, leader epoch, and the time of the append (`message.timestamp.type=LogAppendTime`), which are stamped later.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import CorruptRecords, TooMuchToOpen
from odradek.base.identifiers import NO_TIMESTAMP
from odradek.base.quick_dataclass import dataclass
from odradek.base.quick_tuple import NamedTuple
from odradek.records.batch import batch_body
from odradek.records.builder import assemble_batch, encode_batch
from odradek.records.compression import Codec, compress
from odradek.records.header import LOG_APPEND_TIME_FLAG, BatchHeader, parse_header, restamp_timestamps
from odradek.records.key_values import NotPlain
from odradek.records.produce_rules import KEEPS_CODEC, ProduceRules
from odradek.records.record import Record, read_records
from odradek.records.record_survey import RecordSurvey

# A producer learns the fate of every record from the code; these are the reasons, and a batch of a million bad records needs no more.
RECORD_ERRORS_MAX: Final = 1000
# Records that are looked at without a pause: some tenths of a millisecond.
PORTION_RECORDS: Final = 4096

# What the records of one batch may take in memory here, unless the node says otherwise, and what each takes besides its bytes: from a
# compressed megabyte of zeroes come gigabytes of records.
OPENED_BYTES_MAX: Final = 128 << 20
RECORD_OVERHEAD_BYTES: Final = 256


class RecordError(NamedTuple):
    """Why one record of a batch was refused; `batch_index` counts from 0 within the batch."""

    batch_index: int
    message: str


@dataclass(frozen=True, slots=True)
class ValidationResult:
    """What becomes of a batch: with `replacement` None it stays as it is. `message` and `record_errors` are for the producer."""

    error_code: ErrorCode = ErrorCode.NONE
    replacement: bytes | None = None
    message: str | None = None
    record_errors: Sequence[RecordError] = ()


ACCEPTED_AS_IT_IS: Final = ValidationResult()


def do_not_pause() -> None:
    """For who is in a hurry."""


def validate_batch(
    data: bytes,
    rules: ProduceRules,
    now_ms: int,
    opened_bytes_max: int = OPENED_BYTES_MAX,
    *,
    position: int = 0,
    pause: Callable[[], None] = do_not_pause,
) -> ValidationResult:
    """Check every record of the batch at `position` that `check_batch` has accepted, and give the batch the form that the topic has.

    A large batch is gone through in portions, with a `pause` between two of them.
    """
    header = parse_header(data, position)
    overhead = RECORD_OVERHEAD_BYTES * header.record_count
    try:
        if overhead >= opened_bytes_max:
            raise TooMuchToOpen(f"{header.record_count} records take at least {overhead} bytes")
        body = batch_body(data, position, header, size_max=opened_bytes_max - overhead)
    except TooMuchToOpen as error:
        return ValidationResult(ErrorCode.MESSAGE_TOO_LARGE, message=f"{error}; odradek.opened.batch.max.bytes={opened_bytes_max}")
    except CorruptRecords as error:
        # Kafka's code for what its codecs trip over; the sentence is ours.
        return ValidationResult(ErrorCode.UNKNOWN_SERVER_ERROR, message=str(error))
    try:
        survey = None if header.is_log_append_time() else _survey(body, header, pause)
        if survey is not None and _is_good(survey, rules, now_ms):
            return _as_wanted(data, position, header, body, survey.max_timestamp, rules)
        records = read_records(body, header.record_count, header.base_offset, header.base_timestamp)
    except CorruptRecords as error:
        return ValidationResult(ErrorCode.INVALID_RECORD, message=str(error))
    if header.is_log_append_time():
        for record in records:
            record.timestamp = header.max_timestamp
    refusal = _error_in(records, header, rules, now_ms)
    if refusal is not None:
        return refusal
    codec = _codec_of(header, rules)
    # Some old clients number the records of a compressed batch wrongly; Kafka writes such a batch anew instead of refusing it.
    is_misnumbered = (codec is not Codec.NONE or codec != header.codec()) and any(
        record.offset != offset for offset, record in enumerate(records, header.base_offset)
    )
    if is_misnumbered:
        return _within_size(_renumbered(header, records, codec, rules.target_level), rules)
    return _as_wanted(data, position, header, body, max(record.timestamp for record in records), rules)


def _survey(body: bytes, header: BatchHeader, pause: Callable[[], None]) -> RecordSurvey | None:
    """What the records have in common; None where one of them is malformed."""
    survey = RecordSurvey(body, header.record_count, header.base_timestamp)
    try:
        while not survey.go_on(PORTION_RECORDS):
            pause()
    except NotPlain:
        return None
    return survey


def _is_good(survey: RecordSurvey, rules: ProduceRules, now_ms: int) -> bool:
    """Whether nothing is wrong with any record; if not, they are read to find out which it is."""
    if not survey.is_in_sequence or (rules.is_compacted and survey.has_null_key):
        return False
    is_in_time = now_ms - rules.timestamp_before_max_ms <= survey.min_timestamp and survey.max_timestamp <= rules.timestamp_latest_ms(
        now_ms
    )
    return rules.is_log_append_time or is_in_time


def _error_in(records: Sequence[Record], header: BatchHeader, rules: ProduceRules, now_ms: int) -> ValidationResult | None:
    reason_of_timestamp = _timestamp_check(header, rules, now_ms)
    record_errors: list[RecordError] = []
    has_wrong_timestamp = False
    for index, record in enumerate(records):
        if rules.is_compacted and record.key is None:
            reason = "a compacted topic takes no record without a key"
        else:
            reason = reason_of_timestamp(record.timestamp)
            if not reason:
                continue
            has_wrong_timestamp = True
        if len(record_errors) < RECORD_ERRORS_MAX:
            record_errors.append(RecordError(index, reason))
    if not record_errors:
        return None
    # Kafka returns the timestamp's code as soon as one record has a wrong one, whatever else is wrong.
    code = ErrorCode.INVALID_TIMESTAMP if has_wrong_timestamp else ErrorCode.INVALID_RECORD
    message = (
        f"{len(record_errors)} of {len(records)} records were refused; record {record_errors[0].batch_index}: {record_errors[0].message}"
    )
    return ValidationResult(code, message=message, record_errors=tuple(record_errors))


def _timestamp_check(header: BatchHeader, rules: ProduceRules, now_ms: int) -> Callable[[int], str]:
    """A function from a record's timestamp to the reason why it is refused, empty if it is not."""
    append_time_reason = "a producer must not set the timestamp type to LogAppendTime" if header.is_log_append_time() else ""
    earliest_ms = now_ms - rules.timestamp_before_max_ms
    latest_ms = now_ms + rules.timestamp_after_max_ms

    def reason(timestamp: int) -> str:
        # The type in the header only counts where there is no timestamp to check: so it is in Kafka.
        if rules.is_log_append_time or timestamp == NO_TIMESTAMP:
            return append_time_reason
        if earliest_ms <= timestamp <= latest_ms:
            return ""
        return f"the timestamp {timestamp} is out of range, this topic takes [{earliest_ms}, {latest_ms}]"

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
    buffer = bytearray(data[position : position + header.size])
    restamp_timestamps(buffer, 0, header.size, max_timestamp, False)
    return ValidationResult(replacement=bytes(buffer))


def _within_size(batch: bytes, rules: ProduceRules) -> ValidationResult:
    if len(batch) > rules.message_bytes_max:
        return ValidationResult(ErrorCode.MESSAGE_TOO_LARGE)
    return ValidationResult(replacement=batch)


def _recompressed(header: BatchHeader, body: bytes, max_timestamp: int, codec: Codec, level: int | None) -> bytes:
    """The same records under another codec; they are copied as they are, since nothing in them depends on it."""
    kept_attributes = header.attributes & ~(0x07 | LOG_APPEND_TIME_FLAG)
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
