"""Exports and imports records as JSON Lines and CSV. JSON Lines is the format of `odradek consume -o json`.

An import recognizes both exports, and restores their keys, values, headers, timestamps and partitions.
"""

from __future__ import annotations

import csv
import io
import json
from base64 import b64encode
from collections.abc import Callable, Iterable, Iterator, Sequence
from datetime import datetime
from typing import Final, NamedTuple

from odradek.base.errors import InvalidInput
from odradek.client import ConsumerRecord, Header
from odradek.console.errors import Failure
from odradek.console.view.csv_cells import TEXT_MARK, csv_line, text_cell
from odradek.console.view.formats import iso_time
from odradek.toolkit.display.record_json import RAW_HEADERS, header_pairs, json_line, printed_bytes, printed_headers, text_of
from odradek.toolkit.display.shown_data import Decoded, compact_json
from odradek.toolkit.files.csv_rows import CsvOptions
from odradek.toolkit.files.record_input import CSV, JSON, RECORDS, field_of, format_of, records_in

CSV_HEADER: Final = b"partition,offset,timestamp,key,value,headers\r\n"
AUTOMATIC: Final = "auto"
# The other keys are the formats of `odradek produce`.
IMPORT_FORMATS: Final = {
    AUTOMATIC: "Detect from the file",
    "json": "JSON Lines, or a JSON array of objects",
    "records": "Exported records",
    "csv": "CSV with a header row",
}
IMPORT_PARTITIONS: Final = {"exported": "As exported", "key": "By the key"}
_EXPORTED_MEMBERS: Final = frozenset({"topic", "partition", "offset", "timestamp", "key", "headers", "value"})
# The start of a cell that has binary data. A text with the same start is marked as text.
_BASE64_START: Final = '{"base64":'


class NewRecord(NamedTuple):
    key: bytes | None
    value: bytes | None
    headers: Sequence[Header] = ()
    timestamp_ms: int | None = None
    partition: int | None = None


def json_lines(records: Iterable[ConsumerRecord]) -> bytes:
    return "".join(json_line(record) + "\n" for record in records).encode(errors="backslashreplace")


def csv_lines(records: Iterable[ConsumerRecord]) -> bytes:
    return b"".join(map(_csv_line, records))


def _csv_line(record: ConsumerRecord) -> bytes:
    named = {header.key: text_of(header.value) for header in record.headers}
    headers = header_pairs(record.headers) if len(named) < len(record.headers) else named
    time_cell = text_cell(iso_time(record.timestamp_ms)) if record.timestamp_ms >= 0 else ""
    headers_cell = text_cell(compact_json(headers)) if headers else ""
    return csv_line([str(record.partition), str(record.offset), time_cell, _data_cell(record.key), _data_cell(record.value), headers_cell])


def _data_cell(data: bytes | Decoded | None) -> str:
    if data is None:
        return ""
    # A text file cannot have a zero byte.
    if isinstance(data, bytes) and b"\0" in data:
        return text_cell(compact_json({"base64": b64encode(data).decode()}))
    shown = text_of(data)
    if isinstance(data, bytes) and not isinstance(shown, str):
        return text_cell(compact_json(shown))
    text = shown if isinstance(shown, str) else compact_json(shown)
    return text_cell(text, is_marked=text.startswith(_BASE64_START))


def is_csv_export(text: str) -> bool:
    return text.startswith((CSV_HEADER.decode(), CSV_HEADER.decode().replace("\r", "")))


def detected_format(text: str, file_name: str) -> str:
    """One of `IMPORT_FORMATS`."""
    if is_csv_export(text):
        return RECORDS
    if format_of(file_name) == CSV:
        return CSV
    try:
        first = json.loads(text.lstrip().partition("\n")[0])
    except ValueError, RecursionError:
        return JSON
    return RECORDS if isinstance(first, dict) and first.keys() >= _EXPORTED_MEMBERS else JSON


def _exported_json_records(data: bytes) -> Iterator[NewRecord]:
    """Raises InvalidInput."""
    for record in records_in(io.BytesIO(data), "The file", RECORDS):
        yield NewRecord(record.key, record.value, record.headers, record.timestamp_ms, record.partition)


def _exported_csv_records(text: str) -> Iterator[NewRecord]:
    """Raises InvalidInput."""
    csv.field_size_limit(max(csv.field_size_limit(), len(text)))
    rows = csv.reader(io.StringIO(text, newline=""), quoting=csv.QUOTE_NOTNULL, strict=True)
    try:
        next(rows)
        for partition, _, time, key, value, headers in filter(None, rows):
            index = int(partition) if partition else None
            yield NewRecord(_cell_data(key), _cell_data(value), _cell_headers(headers), _cell_time_ms(time), index)
    except (csv.Error, ValueError, TypeError, RecursionError) as error:
        raise InvalidInput(f"line {rows.line_num} is not an exported record: {error}", "for other rows, choose the format CSV") from error


def _cell_data(cell: str | None) -> bytes | None:
    if cell is None:
        return None
    return printed_bytes(json.loads(cell)) if cell.startswith(_BASE64_START) else cell.removeprefix(TEXT_MARK).encode()


def _cell_headers(cell: str | None) -> Sequence[Header]:
    headers = json.loads(cell or "{}")
    return printed_headers({"headers": dict(headers), RAW_HEADERS: headers})


def _cell_time_ms(cell: str | None) -> int | None:
    if not cell:
        return None
    # A time after the year 9999 is exported as a number.
    if cell.removesuffix("Z").isdecimal():
        return int(cell.removesuffix("Z"))
    time = datetime.fromisoformat(cell)
    if time.tzinfo is None:
        raise ValueError("its timestamp has no time zone")
    return round(time.timestamp() * 1_000)


def parse_records(
    text: str,
    file_format: str,
    key_field: str,
    csv_options: CsvOptions | None = None,
    on_note: Callable[[str], None] = lambda _: None,
    *,
    has_schema: bool = False,
) -> Iterator[NewRecord]:
    """The records of an uploaded file, as `odradek produce` reads them. `key_field` is the path of the key. Raises Failure."""
    keeps_cells = has_schema or csv_options is None or not csv_options.infers_types
    data = text.encode(errors="surrogatepass")
    try:
        if file_format == RECORDS:
            yield from _exported_csv_records(text) if is_csv_export(text) else _exported_json_records(data)
            return
        for record in records_in(io.BytesIO(data), "The file", file_format, csv=csv_options, on_note=on_note):
            value = compact_json(record.fields).encode() if record.is_row and keeps_cells else record.value
            yield NewRecord(field_of(record, key_field) if key_field else record.key, value, record.headers, record.timestamp_ms)
    except InvalidInput as error:
        raise Failure("The file cannot be imported, so nothing was written", "; ".join(filter(None, (str(error), error.remedy)))) from None
