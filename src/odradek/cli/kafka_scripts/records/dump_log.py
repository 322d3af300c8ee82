"""`kafka-dump-log`: prints segments, indexes and producer snapshots (`DumpLogSegments`). `odradek log dump` decodes more and has JSON
output.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

from odradek.base.errors import CorruptRecords
from odradek.cli.kafka_scripts.common.script_options import OptionMistake, Options, OptionTable
from odradek.cli.kafka_scripts.script import FAILED, Script
from odradek.log_dump.segment import raw_batches
from odradek.log_dump.small_files import offset_index, time_index, transaction_index
from odradek.records.batch import check_crc, decode_records, iterate_batches
from odradek.records.compression import Codec
from odradek.records.control import ControlType, control_type_of, end_marker_of
from odradek.records.header import BatchHeader
from odradek.records.record import Record
from odradek.storage.files.names import offset_of
from odradek.storage.producers.snapshot import decode_snapshot

OPTIONS: Final = OptionTable("""
--files FILE,...  the files: .log, .index, .timeindex, .txnindex, .snapshot
--print-data-log  print keys and values too
--deep-iteration  print every record, not only batches
--skip-record-metadata  only keys and values of records
--max-bytes N  read at most N bytes of each .log
--index-sanity-check  only sanity-check indexes
--verify-index-only  only compare indexes with their .log

Accepted for compatibility:
--max-message-size N  ignored
--key-decoder-class [CLASS]  keys are printed as text
--value-decoder-class [CLASS]  values are printed as text
""")
_TEXT_DECODERS: Final = ("key-decoder-class", "value-decoder-class")
_NO_SEQUENCE: Final = -1
_SEQUENCES: Final = 1 << 31


def run(options: Options) -> int:
    options.require("files")
    for name in _TEXT_DECODERS:
        value = options.value(name)
        if value is not None and not value.endswith("StringDecoder"):
            raise OptionMistake(f"{value} is a Java class", "keys and values are printed as text")
    exit_code = 0
    for name in ",".join(options.values("files")).split(","):
        path = Path(name.strip())
        print(f"Dumping {path}")
        lines = _lines_by_ending(options).get(path.suffix)
        if lines is None:
            print(f"Ignoring unknown file {path}", file=sys.stderr)
            continue
        try:
            for line in lines(path):
                print(line)
        except (CorruptRecords, ValueError, OSError) as error:
            print(f"error: {path}: {error}", file=sys.stderr)
            exit_code = FAILED
    return exit_code


def _lines_by_ending(options: Options) -> dict[str, Callable[[Path], Iterator[str]]]:
    return {
        ".log": lambda path: _log(path, options),
        ".index": lambda path: _index(path, options),
        ".timeindex": lambda path: _time_index(path, options),
        ".txnindex": _transaction_index,
        ".snapshot": _snapshot,
    }


def _log(path: Path, options: Options) -> Iterator[str]:
    yield f"Log starting offset: {offset_of(path.name) or 0}"
    has_content = options.has("print-data-log") or bool(options.given(_TEXT_DECODERS))
    has_records = has_content or options.has("deep-iteration")
    bytes_max = options.number("max-bytes")
    read = 0
    try:
        for position, batch in raw_batches(path):
            if bytes_max is not None and position + len(batch) > bytes_max:
                return
            read = position + len(batch)
            (found,) = iterate_batches(batch)
            yield _batch_line(found.header, position, is_valid=_is_valid(batch, found.header))
            for record in decode_records(batch) if has_records else ():
                yield record_line(record, found.header, has_metadata=not options.has("skip-record-metadata"), has_content=has_content)
    except CorruptRecords:
        yield f"Found {path.stat().st_size - read} invalid bytes at the end of {path.name}"


def _is_valid(batch: bytes, header: BatchHeader) -> bool:
    try:
        check_crc(batch, 0, header)
    except CorruptRecords:
        return False
    return True


def _batch_line(header: BatchHeader, position: int, *, is_valid: bool) -> str:
    # With the delete horizon flag, the base timestamp is the time after which tombstones and markers may be removed (KIP-534).
    horizon = f"OptionalLong[{header.base_timestamp}]" if header.has_delete_horizon() else "OptionalLong.empty"
    return (
        f"baseOffset: {header.base_offset} lastOffset: {header.last_offset()} count: {header.record_count} "
        f"baseSequence: {header.base_sequence} lastSequence: {header.last_sequence()} producerId: {header.producer_id} "
        f"producerEpoch: {header.producer_epoch} partitionLeaderEpoch: {header.partition_leader_epoch} "
        f"isTransactional: {_java(header.is_transactional())} isControl: {_java(header.is_control())} deleteHorizonMs: {horizon} "
        f"position: {position} {_time_kind(header)}: {header.max_timestamp} size: {header.size} magic: {header.magic} "
        f"compresscodec: {Codec(header.codec()).name.lower()} crc: {header.crc} isvalid: {_java(is_valid)}"
    )


def record_line(record: Record, header: BatchHeader, *, has_metadata: bool, has_content: bool) -> str:
    """Format the line of one record in a batch."""
    parts: list[str] = []
    if has_metadata:
        sequence = _NO_SEQUENCE
        if header.base_sequence >= 0:
            sequence = (header.base_sequence + record.offset - header.base_offset) % _SEQUENCES
        parts += [
            f"offset: {record.offset} {_time_kind(header)}: {record.timestamp}",
            f"keySize: {_size(record.key)} valueSize: {_size(record.value)}",
            f"sequence: {sequence} headerKeys: [{','.join(one.key for one in record.headers)}]",
        ]
        if header.is_control():
            parts.append(_control_text(record))
    if has_content and not header.is_control():
        parts += [f"key: {_text(record.key)}"] if record.key is not None else []
        parts += [f"payload: {_text(record.value)}"] if record.value is not None else []
    return f"| {' '.join(parts)}" if parts else ""


def _control_text(record: Record) -> str:
    control_type = control_type_of(record.key)
    if control_type in (ControlType.ABORT, ControlType.COMMIT):
        return f"endTxnMarker: {control_type.name} coordinatorEpoch: {end_marker_of(record).coordinator_epoch}"
    return f"controlType: {control_type.name}({int(control_type)})"


def _time_kind(header: BatchHeader) -> str:
    return "LogAppendTime" if header.is_log_append_time() else "CreateTime"


def _size(data: bytes | None) -> int:
    return -1 if data is None else len(data)


def _text(data: bytes) -> str:
    return data.decode("utf-8", "replace")


def _java(value: bool) -> str:
    return str(value).lower()


def _index(path: Path, options: Options) -> Iterator[str]:
    entries = [(int(str(one["offset"])), int(str(one["position"]))) for one in offset_index(path)]
    if not entries:
        yield f"{path} is empty."
        return
    if options.has("index-sanity-check"):
        yield f"{path} passed sanity check."
        return
    last_offsets = {
        position: next(iterate_batches(batch)).header.last_offset() for position, batch in raw_batches(path.with_suffix(".log"))
    }
    wrong = [(offset, last_offsets.get(position, -1)) for offset, position in entries if last_offsets.get(position) != offset]
    if not options.has("verify-index-only"):
        yield from (f"offset: {offset} position: {position}" for offset, position in entries)
    if wrong:
        print(f"Mismatches in :{path.absolute()}", file=sys.stderr)
        for offset, found in wrong:
            print(f"  Index offset: {offset}, log offset: {found}", file=sys.stderr)


def _time_index(path: Path, options: Options) -> Iterator[str]:
    entries = list(time_index(path))
    if options.has("index-sanity-check"):
        yield f"{path} passed sanity check."
    elif not options.has("verify-index-only"):
        yield from (f"timestamp: {one['timestamp_ms']} offset: {one['offset']}" for one in entries)


def _transaction_index(path: Path) -> Iterator[str]:
    for one in transaction_index(path):
        offsets = f"firstOffset: {one['first_offset']} lastOffset: {one['last_offset']} lastStableOffset: {one['last_stable_offset']}"
        yield f"version: 0 producerId: {one['producer_id']} {offsets}"


def _snapshot(path: Path) -> Iterator[str]:
    for one in decode_snapshot(path.read_bytes()):
        first_offset = f"OptionalLong[{one.transaction_first_offset}]" if one.transaction_first_offset >= 0 else "OptionalLong.empty"
        line = (
            f"producerId: {one.producer_id} producerEpoch: {one.epoch} coordinatorEpoch: {one.coordinator_epoch} "
            f"currentTxnFirstOffset: {first_offset} lastTimestamp: {one.last_timestamp} "
        )
        if one.last_data_offset() >= 0:
            delta, last_sequence = one.last_offset_delta(), one.last_sequence()
            line += (
                f"firstSequence: {(last_sequence - delta) % _SEQUENCES} lastSequence: {last_sequence} "
                f"lastOffset: {one.last_data_offset()} offsetDelta: {delta} timestamp: {one.last_timestamp}"
            )
        yield line


SCRIPT: Final = Script(
    name="kafka-dump-log",
    summary="Prints segments, indexes and producer snapshots. `odradek log dump` decodes internal topics too, and has JSON.",
    options=OPTIONS,
    examples=(
        "kafka-dump-log --files data/orders-0/00000000000000000000.log --print-data-log",
        "kafka-dump-log --files data/orders-0/00000000000000000000.index --index-sanity-check",
    ),
    run=run,
)
