"""Reads records from lines, JSON, CSV, Parquet or whole files. Text may be compressed.

Text must be UTF-8. It is accepted as programs and spreadsheets save it: with a byte-order mark, CRLF, semicolons, tabs or blank rows.
"""

from __future__ import annotations

import io
import json
import os
from collections.abc import Callable, Iterator
from functools import partial
from itertools import chain
from typing import Any, BinaryIO, Final, final

from odradek.base.errors import InvalidInput, invalid_line
from odradek.base.install_hint import install_command
from odradek.base.utf8 import NotUtf8, decoded_pieces
from odradek.client.producer.core.line_block import LineBlock
from odradek.toolkit.display.record_json import printed_bytes, printed_headers, printed_value
from odradek.toolkit.files.csv_rows import CsvOptions, rows_in
from odradek.toolkit.files.csv_totals import noting_totals
from odradek.toolkit.files.decompression import compression_of, decompressed
from odradek.toolkit.files.input_record import InputRecord
from odradek.toolkit.files.json_values import elements_in, values_in

_NOT_TEXT_REMEDY: Final = (
    'save the file as UTF-8 ("CSV UTF-8" in a spreadsheet). A compressed or Parquet file needs its extension, such as .gz, and an archive '
    "must be unpacked. --format raw-lines and --format raw send any bytes"
)
# The size of one read. A pipe may return less.
BLOCK_BYTES: Final = 1 << 20
# This much of a block is sampled to find out whether its lines are long.
SAMPLE_BYTES: Final = 4 << 10
LONG_LINE_BYTES: Final = 250
LINES: Final = "lines"
JSON: Final = "json"
CSV: Final = "csv"
RAW: Final = "raw"
RAW_LINES: Final = "raw-lines"
RECORDS: Final = "records"
PARQUET: Final = "parquet"
FORMATS: Final = (LINES, JSON, CSV, PARQUET, RAW, RAW_LINES, RECORDS)
_FORMAT_BY_ENDING: Final = {"csv": CSV, "tsv": CSV, "json": JSON, "ndjson": JSON, "jsonl": JSON, "parquet": PARQUET, "pq": PARQUET}


def format_of(name: str) -> str:
    """The format that the name of a file suggests."""
    stem, _, ending = name.lower().rpartition(".")
    return _FORMAT_BY_ENDING.get(stem.rpartition(".")[2] if compression_of(name) else ending, LINES)


def records_in(
    file: BinaryIO,
    name: str,
    format_: str,
    key_delimiter: bytes | None = None,
    *,
    csv: CsvOptions | None = None,
    array_path: str | None = None,
    on_note: Callable[[str], None] = lambda _: None,
) -> Iterator[InputRecord]:
    """Yield the records of one file as it is read. In JSON, `array_path` selects a nested array that has the records.

    Raises:
        InvalidInput: a line does not match the format. The message names the line.
    """
    if format_ == RAW:
        yield InputRecord(file.read())
        return
    if format_ in (JSON, RECORDS):
        stream = _utf8_stream(file, name)
        for number, text, parsed in values_in(stream, name) if array_path is None else elements_in(stream, name, array_path):
            yield InputRecord(text, fields=parsed) if format_ == JSON else _printed_record(parsed, text, name, number)
        return
    if format_ in (CSV, PARQUET):
        yield from _csv_records(file, name, csv or CsvOptions(), on_note) if format_ == CSV else _parquet_records(file, name, on_note)
        return
    for number, line in enumerate(chain.from_iterable(line_blocks(file, name, is_text=format_ != RAW_LINES)), 1):
        if not line.strip():
            continue
        if key_delimiter is not None:
            key, separator, value = line.partition(key_delimiter)
            if not separator:
                raise invalid_line(name, number, f"has no {os.fsdecode(key_delimiter)!r} between key and value", "add it, or omit -K")
            yield InputRecord(value, key)
        else:
            yield InputRecord(line)


def _csv_records(file: BinaryIO, name: str, options: CsvOptions, on_note: Callable[[str], None]) -> Iterator[InputRecord]:
    from odradek.toolkit.files.csv_types import typed_rows

    rows = noting_totals(rows_in(_utf8_stream(file, name), name, options.header_line, on_note), name, on_note)
    untyped = ((row.cells, json.dumps(row.cells, ensure_ascii=False)) for row in rows)
    for cells, text in typed_rows(rows, name, options, on_note) if options.infers_types else untyped:
        yield InputRecord(text.encode(), fields=cells, is_row=True)


def _parquet_records(file: BinaryIO, name: str, on_note: Callable[[str], None]) -> Iterator[InputRecord]:
    try:
        from odradek.toolkit.files.parquet_rows import parquet_records
    except ImportError as error:
        raise InvalidInput(f"reading {name} needs pyarrow, which is not installed", install_command("tables")) from error
    return parquet_records(file, name, on_note)


def _printed_record(printed: Any, line: bytes, name: str, number: int) -> InputRecord:
    """A record as `consume -o json`, `consume -o kcat` or `kcat -J` prints it."""
    remedy = "`odradek consume TOPIC -o json` prints such records; --format json sends objects unchanged"
    if not isinstance(printed, dict) or not {"value", "payload"} & set(printed):
        raise invalid_line(name, number, "is not a printed record", remedy)
    timestamp_ms = printed.get("timestamp", printed.get("ts"))
    partition = printed.get("partition")
    try:
        return InputRecord(
            printed_value(printed, line),
            printed_bytes(printed.get("key")),
            printed.get("value"),
            headers=printed_headers(printed),
            timestamp_ms=timestamp_ms if type(timestamp_ms) is int and 0 <= timestamp_ms < 2**63 else None,
            partition=partition if type(partition) is int and partition >= 0 else None,
        )
    except ValueError as error:
        raise invalid_line(name, number, f"is not a valid printed record: {error}", remedy) from error


def field_of(record: InputRecord, path: str) -> bytes | None:
    """The text of a field, or None if it is null. `customer.id` is the field of that name, or else the field `id` of `customer`.

    Raises:
        InvalidInput: the value has no such field.
    """
    found = record.fields
    if found is None and record.value is not None:
        try:
            found = json.loads(record.value)
        except ValueError:
            found = None
    rest = path
    while not (isinstance(found, dict) and rest in found):
        name, _, rest = rest.partition(".")
        if not isinstance(found, dict) or name not in found:
            known = f"it has {', '.join(list(found)[:8])}" if isinstance(found, dict) else "it is not a JSON object"
            raise InvalidInput(f"a value has no field {path}: {known}")
        found = found[name]
    if found[rest] is None:
        return None
    return (found[rest] if isinstance(found[rest], str) else json.dumps(found[rest])).encode(errors="backslashreplace")


def _utf8_stream(file: BinaryIO, name: str) -> io.BufferedReader:
    return io.BufferedReader(_ChunkStream(_utf8_chunks(file, name)), BLOCK_BYTES)


def _chunks(file: BinaryIO, name: str) -> Iterator[bytes]:
    """The file in chunks as they arrive, decompressed if its name has such an extension."""
    # On a pipe, a buffered `read` would wait for a whole block.
    read: Callable[[int], bytes] = getattr(file, "read1", file.read)
    chunks = iter(partial(read, BLOCK_BYTES), b"")
    if compression := compression_of(name):
        pieces = decompressed(io.BufferedReader(_ChunkStream(chunks)), name, compression)
        return iter(partial(io.BufferedReader(_ChunkStream(pieces)).read, BLOCK_BYTES), b"")
    return chunks


def _utf8_chunks(file: BinaryIO, name: str) -> Iterator[bytes]:
    """Like `_chunks`, without a byte-order mark. Raises InvalidInput if the file is not UTF-8 text."""
    try:
        yield from (text.encode() for text in decoded_pieces(_chunks(file, name)) if text)
    except NotUtf8 as error:
        raise invalid_line(name, error.line, "is not UTF-8 text", _NOT_TEXT_REMEDY) from error


@final
class _ChunkStream(io.RawIOBase):
    """Chunks as a raw stream."""

    def __init__(self, chunks: Iterator[bytes]) -> None:
        self._chunks = chunks
        self._rest = memoryview(b"")

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        rest = self._rest or memoryview(next(self._chunks, b""))
        count = min(len(buffer), len(rest))
        buffer[:count], self._rest = rest[:count], rest[count:]
        return count


def line_blocks(file: BinaryIO, name: str, *, is_blank_kept: bool = True, is_text: bool = True) -> Iterator[LineBlock]:
    """The lines of a file without their line breaks, in blocks as they arrive.

    Raises:
        InvalidInput: the file cannot be decompressed, or `is_text` is set and it is not UTF-8 text.
    """
    # The start of a line, which can span many blocks.
    begun: list[bytes] = []
    has_returns: bool | None = None
    for rest in _utf8_chunks(file, name) if is_text else _chunks(file, name):
        first_end, last_end = rest.find(b"\n"), rest.rfind(b"\n")
        if first_end < 0:
            begun.append(rest)
        else:
            first = b"".join([*begun, rest[:first_end]])
            has_returns = first.endswith(b"\r") if has_returns is None else has_returns
            begun = [rest[last_end + 1 :]]
            # `split` examines every byte, so long lines are faster to read without it.
            if rest.count(b"\n", 0, SAMPLE_BYTES) * LONG_LINE_BYTES < min(len(rest), SAMPLE_BYTES):
                yield LineBlock([first], rest, first_end + 1, last_end + 1, has_returns=has_returns, is_blank_kept=is_blank_kept)
            else:
                lines = rest[:last_end].split(b"\n")
                lines[0] = first
                yield _listed(lines, has_returns=has_returns, is_blank_kept=is_blank_kept)
    last = b"".join(begun)
    if last:
        yield _listed([last], has_returns=has_returns or False, is_blank_kept=is_blank_kept)


def _listed(lines: list[bytes], *, has_returns: bool, is_blank_kept: bool) -> LineBlock:
    return LineBlock(lines, b"", 0, 0, has_returns=has_returns, is_blank_kept=is_blank_kept)
