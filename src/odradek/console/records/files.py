"""Exports and imports records as JSON Lines and CSV. JSON Lines is the lossless format of `odradek consume -o json`."""

from __future__ import annotations

import csv
import io
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from odradek.base.errors import InvalidInput
from odradek.client import ConsumerRecord, Header
from odradek.console.errors import Failure
from odradek.console.view.formats import iso_time
from odradek.toolkit.display.record_json import header_pairs, json_line, text_of
from odradek.toolkit.display.shown_data import compact_json
from odradek.toolkit.files.csv_rows import CsvOptions
from odradek.toolkit.files.record_input import field_of, records_in

CSV_HEADER: Final = b"partition,offset,timestamp,key,value,headers\r\n"
# The keys are the formats of `odradek produce`.
IMPORT_FORMATS: Final = {
    "json": "JSON Lines, or a JSON array of objects",
    "records": "JSON Lines: exported records",
    "csv": "CSV with a header row",
}
# Spreadsheets evaluate a cell that starts with one of these, also in their full-width forms.
_FORMULA_STARTS: Final = tuple("=+-@＝＋－＠")


class NewRecord(NamedTuple):
    key: bytes | None
    value: bytes | None
    headers: Sequence[Header] = ()
    timestamp_ms: int | None = None


def json_lines(records: Iterable[ConsumerRecord]) -> bytes:
    return "".join(json_line(record) + "\n" for record in records).encode(errors="backslashreplace")


def csv_lines(records: Iterable[ConsumerRecord]) -> bytes:
    out = io.StringIO()
    # Quoting all text keeps a semicolon or a tab from starting a new cell where spreadsheets use those as delimiters.
    writer = csv.writer(out, quoting=csv.QUOTE_NONNUMERIC)
    for record in records:
        headers = {header.key: text_of(header.value) for header in record.headers}
        cells = (
            text_of(record.key),
            text_of(record.value),
            header_pairs(record.headers) if len(headers) < len(record.headers) else headers or None,
        )
        writer.writerow([record.partition, record.offset, _cell(iso_time(record.timestamp_ms)), *map(_cell, cells)])
    return out.getvalue().encode(errors="backslashreplace")


def _cell(data: object) -> str:
    """Text that a spreadsheet cannot take for a formula."""
    text = "" if data is None else data if isinstance(data, str) else compact_json(data)
    is_risky = text.lstrip().startswith(_FORMULA_STARTS) or (text != "" and not text[0].isprintable())
    return f"'{text}" if is_risky else text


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
    try:
        for record in records_in(
            io.BytesIO(text.encode(errors="surrogatepass")), "The file", file_format, csv=csv_options, on_note=on_note
        ):
            value = compact_json(record.fields).encode() if record.is_row and keeps_cells else record.value
            yield NewRecord(field_of(record, key_field) if key_field else record.key, value, record.headers, record.timestamp_ms)
    except InvalidInput as error:
        raise Failure("The file cannot be imported, so nothing was written", "; ".join(filter(None, (str(error), error.remedy)))) from None
