"""Records from what people have: lines, JSON, CSV, files. Each is read as programs and spreadsheets save it: with a byte-order mark, in
UTF-16, with Windows' line ends, with semicolons or tabs, with blank rows.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Callable, Iterator, Mapping
from itertools import chain
from typing import Any, BinaryIO, Final, final

from odradek.base.byte_order_mark import ENCODING_BY_MARK
from odradek.base.quick_dataclass import dataclass
from odradek.cli.common.input_error import mistake
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.records.json_values import values_in
from odradek.cli.records.table_rows import rows_in
from odradek.client.producer.core.line_block import LineBlock

# Files of other programs that somebody may take for text, by their first bytes.
_PACKED: Final = (
    (b"\x1f\x8b", "packed with gzip", "gunzip -c FILE | odradek produce TOPIC"),
    (b"\x28\xb5\x2f\xfd", "packed with zstd", "zstdcat FILE | odradek produce TOPIC"),
    (b"PK\x03\x04", "a ZIP file or a workbook", 'save the table as "CSV UTF-8", or unpack the file'),
    (b"PAR1\x15", "a Parquet file", "convert it to CSV or JSON lines"),
    (b"Obj\x01", "a file of Avro", "convert it to JSON lines"),
)
# Read at once, or as much as a pipe has.
BLOCK_BYTES: Final = 1 << 20
# Whether lines are long is told by the beginning of a block.
SAMPLE_BYTES: Final = 4 << 10
LONG_LINE_BYTES: Final = 250
LINES: Final = "lines"
JSON: Final = "json"
CSV: Final = "csv"
RAW: Final = "raw"
RECORDS: Final = "records"
FORMATS: Final = (LINES, JSON, CSV, RAW, RECORDS)
_FORMAT_BY_ENDING: Final = {"csv": CSV, "tsv": CSV, "json": JSON, "ndjson": JSON, "jsonl": JSON}


@final
@dataclass(frozen=True, slots=True)
class InputRecord:
    """The bytes of a record, and the fields of its value where it is an object. Headers and time are there where the file has them."""

    value: bytes | None
    key: bytes | None = None
    fields: Any = None
    headers: Mapping[str, bytes | None] | None = None
    timestamp_ms: int | None = None
    # Whether the fields are cells of a table, which do not say what is a number.
    is_row: bool = False


def format_of(name: str) -> str:
    """The format that the name of a file suggests."""
    return _FORMAT_BY_ENDING.get(name.rpartition(".")[2].lower(), LINES)


def records_in(file: BinaryIO, name: str, format_: str, key_delimiter: bytes | None = None) -> Iterator[InputRecord]:
    """The records of one file, as it is read.

    Raises:
        CommandFailed: a line is not what the format has; the message names it.
    """
    if format_ == RAW:
        yield InputRecord(file.read())
        return
    lines = _lines(file, name)
    if format_ == CSV:
        for fields in rows_in(lines, name):
            yield InputRecord(json.dumps(fields, ensure_ascii=False).encode(), fields=fields, is_row=True)
        return
    if format_ in (JSON, RECORDS):
        for number, text, said in values_in(lines, name):
            yield InputRecord(text, fields=said) if format_ == JSON else _printed_record(said, name, number)
        return
    for number, line in enumerate(lines, 1):
        if not line.strip():
            continue
        if key_delimiter is not None:
            key, separator, value = line.partition(key_delimiter)
            if not separator:
                raise mistake(name, number, f"has no {key_delimiter.decode()!r} between key and value", "write one, or leave -K out")
            yield InputRecord(value, key)
        else:
            yield InputRecord(line)


def _printed_record(printed: Any, name: str, number: int) -> InputRecord:
    """A record as `consume -o json`, `consume -o kcat` or `kcat -J` prints it."""
    if not isinstance(printed, dict) or not {"value", "payload"} & set(printed):
        raise mistake(
            name, number, "is no printed record", "`odradek consume TOPIC -o json` prints such; --format json sends objects as they are"
        )
    headers = printed.get("headers") or {}
    if isinstance(headers, list):
        headers = dict(zip(headers[::2], headers[1::2], strict=False))
    timestamp_ms = printed.get("timestamp", printed.get("ts"))
    return InputRecord(
        _bytes_of(printed.get("value", printed.get("payload"))),
        _bytes_of(printed.get("key")),
        printed.get("value"),
        headers={str(key): _bytes_of(value) for key, value in headers.items()},
        timestamp_ms=timestamp_ms if isinstance(timestamp_ms, int) else None,
    )


def _bytes_of(printed: Any) -> bytes | None:
    """The opposite of `record_output.decoded`."""
    if printed is None or isinstance(printed, str):
        return None if printed is None else printed.encode()
    if isinstance(printed, dict) and list(printed) == ["base64"] and isinstance(printed["base64"], str):
        return base64.b64decode(printed["base64"])
    return json.dumps(printed, ensure_ascii=False, separators=(",", ":")).encode()


def field_of(record: InputRecord, path: str) -> bytes:
    """The text of a field of the value; `customer.id` is one inside another.

    Raises:
        CommandFailed: the value has none.
    """
    found = record.fields
    if found is None and record.value is not None:
        try:
            found = json.loads(record.value)
        except ValueError:
            found = None
    for name in path.split("."):
        if not isinstance(found, dict) or name not in found:
            known = f"it has {', '.join(list(found)[:8])}" if isinstance(found, dict) else "it is no JSON object"
            raise CommandFailed(f"a value has no field {path}: {known}", code=ExitCode.WRONG_USAGE)
        found = found[name]
    return (found if isinstance(found, str) else json.dumps(found)).encode()


def _lines(file: BinaryIO, name: str) -> Iterator[bytes]:
    """Lines without their ends, in UTF-8 or in whatever bytes a file without a mark has."""
    return chain.from_iterable(line_blocks(file, name))


def line_blocks(file: BinaryIO, name: str, *, is_blank_kept: bool = True) -> Iterator[LineBlock]:
    """The same, many at once: as many as there are when a block is asked for.

    Raises:
        CommandFailed: it is not the text that its byte-order mark promises.
    """
    # Of a pipe `read` would wait for a whole block; what is not buffered gives what is there by itself.
    read: Callable[[int], bytes] = getattr(file, "read1", file.read)
    rest = read(BLOCK_BYTES)
    while rest and any(len(rest) < len(mark) and mark.startswith(rest) for mark, _ in ENCODING_BY_MARK) and (more := read(BLOCK_BYTES)):
        rest += more
    for mark, what, help_line in _PACKED:
        if rest.startswith(mark):
            help_line += "; --format raw sends it as it is"
            raise CommandFailed(f"{name} is {what}, and no text", help_line=help_line, code=ExitCode.WRONG_USAGE)
    for mark, encoding in ENCODING_BY_MARK:
        if rest.startswith(mark):
            rest = rest[len(mark) :]
            if encoding != "utf-8":
                yield _listed(_decoded(rest + file.read(), encoding, name), has_returns=True, is_blank_kept=is_blank_kept)
                return
            break
    # A line that has begun, and may go on for many blocks.
    begun: list[bytes] = []
    has_returns: bool | None = None
    while rest:
        first_end, last_end = rest.find(b"\n"), rest.rfind(b"\n")
        if first_end < 0:
            begun.append(rest)
        else:
            first = b"".join([*begun, rest[:first_end]])
            has_returns = first.endswith(b"\r") if has_returns is None else has_returns
            begun = [rest[last_end + 1 :]]
            # Splitting looks at each byte in turn, which long lines are read faster without.
            if rest.count(b"\n", 0, SAMPLE_BYTES) * LONG_LINE_BYTES < min(len(rest), SAMPLE_BYTES):
                yield LineBlock([first], rest, first_end + 1, last_end + 1, has_returns=has_returns, is_blank_kept=is_blank_kept)
            else:
                lines = rest[:last_end].split(b"\n")
                lines[0] = first
                yield _listed(lines, has_returns=has_returns, is_blank_kept=is_blank_kept)
        rest = read(BLOCK_BYTES)
    last = b"".join(begun)
    if last:
        yield _listed([last], has_returns=has_returns or False, is_blank_kept=is_blank_kept)


def _listed(lines: list[bytes], *, has_returns: bool, is_blank_kept: bool) -> LineBlock:
    return LineBlock(lines, b"", 0, 0, has_returns=has_returns, is_blank_kept=is_blank_kept)


def _decoded(data: bytes, encoding: str, name: str) -> list[bytes]:
    try:
        text = data.decode(encoding)
    except UnicodeDecodeError as error:
        raise CommandFailed(f"{name} is not text in {encoding.upper()}", help_line="save it as UTF-8", code=ExitCode.WRONG_USAGE) from error
    lines = text.encode().split(b"\n")
    return lines if lines[-1] else lines[:-1]
