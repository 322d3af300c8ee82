"""Values, pages of records and files are exact. These rules need no server."""

import asyncio
import io
import json
from datetime import UTC
from decimal import Decimal
from tempfile import TemporaryFile

import pyarrow as pa
import pytest
from hypothesis import example, given
from hypothesis import strategies as st
from pyarrow import parquet

from odradek.client import ConsumerRecord, Header
from odradek.client.consumer.core.reading_plan import OffsetRange
from odradek.connect.connectors.files import FileSink
from odradek.connect.dry_run import preview_rows
from odradek.connect.plugin.errors import ConnectError
from odradek.console.cluster.drafts import CHARACTERS_MAX, Draft, Drafts
from odradek.console.records.files import CSV_HEADER, csv_lines, detected_format, json_lines, parse_records
from odradek.console.records.scan import Scan
from odradek.console.records.values import Decoder, Row, Shown, shown_bytes
from odradek.console.results.parquet_files import ParquetResultFile
from odradek.sql.client.batches import declared_columns
from odradek.sql.errors import SqlError
from odradek.sql.language.syntax.parser import parse

NULL = Shown("null")


def preview(text):
    return shown_bytes(text.encode(), "auto", 240, 0)


@pytest.mark.parametrize("start", ['[INFO] user "ada" has', '[12:00] "GET /', '{user} said "hi"', '[1] "a" b'])
def test_long_log_line_is_not_taken_for_json(start):
    line = start + " two  spaces" * 30

    assert preview(line) == Shown("text", line[:240], 0, is_cut=True)


@pytest.mark.parametrize("padding", range(205, 240))
def test_json_stays_json_wherever_it_is_cut(padding):
    text = '{"' + "x" * padding + '": [false, -1.5e-7, "\\u00e9\\\\é€\ufffd"], "rest": "' + "y" * 50 + '"}'

    shown = preview(text)

    assert (shown.kind, text.startswith(shown.text)) == ("json", True)


def test_columns_keep_the_digits_of_numbers():
    record = ConsumerRecord("t", 0, 0, 0, None, b'{"a": 1.10, "b": [12345678901234567890.123456789], "c": [NaN, 1e-7]}', ())

    fields = Decoder(None, "auto", has_fields=True).row(record).fields

    assert [field.text for field in fields.values()] == ["1.10", "[12345678901234567890.123456789]", "[NaN,1e-7]"]


@given(
    st.lists(st.lists(st.tuples(st.integers(0, 9), st.booleans()), max_size=30), min_size=1, max_size=4), st.integers(1, 4), st.booleans()
)
@example(steps=[[(1, True)] * 3, [(9, True), (1, False), (1, False)]], limit=2, is_backward=True)
def test_page_has_the_newest_or_oldest_matches_of_all_partitions(steps, limit, is_backward):
    """Each record has the time since the previous one, and whether it matches."""
    times = [[sum(step for step, _ in log[: offset + 1]) for offset in range(len(log))] for log in steps]
    matches = [
        [Row(index, at, times[index][at], NULL, NULL, 0) for at, (_, hit) in enumerate(log) if hit] for index, log in enumerate(steps)
    ]
    scan = Scan({index: OffsetRange(0, len(log)) for index, log in enumerate(steps)}, limit, is_backward=is_backward)

    for index, window in scan.windows():
        scan.add([row for row in matches[index] if window.first <= row.offset < window.until])
        scan.reach(index, times[index][window.first if is_backward else window.until - 1])

    expected = sorted((row.timestamp_ms for log in matches for row in log), reverse=is_backward)
    assert [row.timestamp_ms for row in scan.rows] == expected[:limit]


AWKWARD = ["", "'", "'=1", "=1+1", "-5", " @a", '{"base64":"AA=="}', '{"a": 1.10}', "a\r\nb\r", "null", '"', "\0", "\ufeff"]
DATA = st.none() | st.binary(max_size=8) | (st.text(max_size=8) | st.sampled_from(AWKWARD)).map(str.encode)
HEADERS = st.lists(st.builds(Header, st.sampled_from(["a", "=b", ""]), DATA), max_size=3)


@pytest.mark.parametrize("extension", ["csv", "jsonl"])
@given(st.lists(st.tuples(DATA, DATA, HEADERS, st.integers(0, 2**42) | st.just(2**62)), min_size=1, max_size=3))
def test_export_imports_as_it_was(extension, originals):
    records = [ConsumerRecord("t", 2, 0, time_ms, key, value, tuple(headers)) for key, value, headers, time_ms in originals]
    text = (CSV_HEADER + csv_lines(records) if extension == "csv" else json_lines(records)).decode()

    imported = parse_records(text, detected_format(text, f"t.{extension}"), "")

    assert [tuple(record) for record in imported] == [(*original, 2) for original in originals]


def test_objects_with_a_value_field_are_not_taken_for_an_export():
    assert detected_format(json.dumps({"key": "a", "value": 1}), "readings.jsonl") == "json"


@pytest.mark.parametrize(
    ("batches", "arrow_type"),
    [([[None], ["1.5"], ["123456.789"]], pa.decimal128(9, 3)), ([["1.5"], ["1" * 90]], pa.string())],
)
def test_parquet_column_fits_the_numbers_of_every_batch(batches, arrow_type):
    numbers = [[text and Decimal(text) for text in batch] for batch in batches]
    with TemporaryFile() as spool:
        file = ParquetResultFile(declared_columns("n DECFLOAT"), UTC, spool)
        data = b"".join([file.write([(number,) for number in batch]) for batch in numbers]) + b"".join(file.finish())

    column = parquet.read_table(io.BytesIO(data))["N"]
    assert column.type == arrow_type
    assert [value and Decimal(value) for value in column.to_pylist()] == [number for batch in numbers for number in batch]


def test_drafts_keep_the_latest_version_for_its_own_session_within_a_limit():
    drafts = Drafts()
    drafts.save("ada", "1", Draft(2, "later"))
    drafts.save("ada", "1", Draft(1, "overtaken"))
    assert (drafts.get("ada", "1"), drafts.get("bob", "1")) == (Draft(2, "later"), None)

    drafts.save("ada", "2", Draft(1, "x" * CHARACTERS_MAX))
    assert drafts.get("ada", "1") is None


@pytest.mark.parametrize(
    ("text", "meant"), [("SELECT * FORM orders", "FROM"), ("SELECT a FORM order_items", "FROM"), ("SELECT * FROM t WHER orders", "WHERE")]
)
def test_hint_names_the_misspelled_keyword(text, meant):
    with pytest.raises(SqlError) as raised:
        parse(text)

    assert raised.value.hint == f"Did you mean `{meant}`?"


def test_dry_run_rejects_a_file_sink_without_its_directory(tmp_path):
    with pytest.raises(ConnectError, match="does not exist"):
        asyncio.run(preview_rows(FileSink, {}, {"file": str(tmp_path / "missing" / "out"), "topics": "t"}, 1))
