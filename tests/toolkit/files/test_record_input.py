"""Files become the same records however a program has saved them."""

from __future__ import annotations

import gzip
import io
import json
import random
import zipfile

import pytest

from odradek.base.errors import InvalidInput
from odradek.toolkit.files import record_input
from odradek.toolkit.files.record_input import CSV, JSON, LINES, RAW, RAW_LINES, RECORDS, field_of, format_of, line_blocks, records_in

TABLE = 'id,name\n007,"Müller, K."\n8,\n'
ROWS = [{"id": "007", "name": "Müller, K."}, {"id": "8", "name": ""}]


def read(data: bytes, format_: str, delimiter: bytes | None = None) -> list[bytes | None]:
    return [record.value for record in records_in(io.BytesIO(data), "file", format_, delimiter)]


@pytest.mark.parametrize("ending", ["\n", "\r\n"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
@pytest.mark.parametrize("delimiter", [",", ";", "\t"])
def test_table_is_read_as_spreadsheets_save_it(delimiter: str, encoding: str, ending: str) -> None:
    saved = TABLE.replace('"Müller, K."', "\0").replace(",", delimiter).replace("\0", '"Müller, K."')

    rows = read((saved + "\n").replace("\n", ending).encode(encoding), CSV)

    assert [json.loads(row or b"") for row in rows] == ROWS


@pytest.mark.parametrize(
    "saved",
    [
        b'id,name\r007,"M\xc3\xbcller, K."\r8,\r',
        b'sep=;\r\nid;name\r\n007;"M\xc3\xbcller, K."\r\n8;\r\n',
        b'\nid,name,,\n007,"M\xc3\xbcller, K.",,\n8,,,\n,,,\n',
        b'id, name\n007, "M\xc3\xbcller, K."\n8, \n',
    ],
    ids=["Macintosh", "named delimiter", "empty columns", "spaces"],
)
def test_table_is_the_same_with_what_programs_put_around_it(saved: bytes) -> None:
    assert [json.loads(row or b"") for row in read(saved, CSV)] == ROWS


def test_cell_may_be_long_and_have_any_separator_of_unicode() -> None:
    cell = "a\x0cb\u2028c" + "x" * 200_000

    (row,) = read(f"text\n{cell}\n".encode(), CSV)

    assert json.loads(row or b"") == {"text": cell}


@pytest.mark.parametrize(
    "saved",
    [
        '{"n": 1.10, "t": "a b"}\n{"n": 2}\n',
        '[{"n": 1.10, "t": "a b"}, {"n": 2}]',
        '[\n  {\n    "n": 1.10,\n    "t": "a b"\n  },\n  {"n": 2}\n]\n',
        '{\r\n  "n": 1.10,\r\n  "t": "a b"\r\n}\r\n{"n": 2}\r\n',
    ],
    ids=["lines", "list", "list over lines", "objects over lines"],
)
def test_objects_are_records_however_they_are_written(saved: str) -> None:
    records = list(records_in(io.BytesIO(saved.encode()), "file", JSON))

    assert [record.fields for record in records] == [{"n": 1.1, "t": "a b"}, {"n": 2}]
    assert [(record.value or b"").replace(b" ", b"") for record in records] == [b'{"n":1.10,"t":"ab"}', b'{"n":2}']


def test_lists_in_lines_are_records_of_their_own() -> None:
    assert read(b'[{"a": 1}]\n[{"a": 2}]\n', JSON) == [b'[{"a": 1}]', b'[{"a": 2}]']
    assert read(b"[1, 2]\n", JSON) == [b"[1, 2]"]


@pytest.mark.parametrize(
    ("data", "format_", "sentence"),
    [
        (b'{"a": 1}\n{oops\n', JSON, r"line 2: is not valid JSON"),
        (b'[\n {"a": 1},\n {"a" 2}\n]\n', JSON, r"line 3: is not valid JSON: Expecting ':' delimiter, column 7"),
        (b'{"a": "M\xfcller"}\n', JSON, r"line 1: is not UTF-8 text"),
        (b"a,a\n1,2\n", CSV, "name each column once"),
        (b"a,b\n1,2,3\n", CSV, r"line 2: has 3 cells, and the first row names 2: a, b"),
        (b'a,b\n1,"2\n3,4\n', CSV, r"line 3: is not valid CSV: unexpected end of data"),
        (b"", CSV, "has no table"),
        (b"a\nM\xfcller\n", CSV, r"line 2: is not UTF-8 text"),
        (b"a\rb\rM\x9fller\r", CSV, r"line 3: is not UTF-8 text"),
        (b"one\n5 \x80\n", LINES, r"line 2: is not UTF-8 text"),
        (b"one\n\xe2\x82", LINES, r"line 2: is not UTF-8 text"),
    ],
)
def test_file_that_cannot_be_read_names_the_line_and_what_is_wrong(data: bytes, format_: str, sentence: str) -> None:
    with pytest.raises(InvalidInput, match=sentence):
        read(data, format_)


def workbook():
    data = io.BytesIO()
    with zipfile.ZipFile(data, "w") as archive:
        archive.writestr(zipfile.ZipInfo("sheet.xml"), TABLE)
    return data.getvalue()


@pytest.mark.parametrize("format_", [LINES, CSV, JSON, RECORDS])
@pytest.mark.parametrize(
    "data",
    [TABLE.encode("utf-16"), TABLE.encode("utf-16-be"), gzip.compress(TABLE.encode(), mtime=0), workbook()],
    ids=["UTF-16", "UTF-16 without a mark", "gzip", "ZIP"],
)
def test_file_that_is_not_utf_8_yields_no_record(data, format_):
    with pytest.raises(InvalidInput, match="file, line 1: is not UTF-8 text") as raised:
        next(records_in(io.BytesIO(data), "file", format_))
    assert "needs its extension" in raised.value.remedy


@pytest.mark.parametrize("block_bytes", [1, 2, 5, 1_000])
def test_text_and_line_numbers_are_the_same_wherever_blocks_end(monkeypatch, block_bytes):
    monkeypatch.setattr(record_input, "BLOCK_BYTES", block_bytes)
    data = "5 €\n\ufeff😀\n".encode("utf-8-sig")

    assert read(data, LINES) == ["5 €".encode(), "\ufeff😀".encode()]
    with pytest.raises(InvalidInput, match="line 3: is not UTF-8 text"):
        read(data + b"5 \x80\n", LINES)


def test_lines_are_records_and_blank_ones_are_not() -> None:
    assert read(b"one\r\n\r\ntwo \r\nthree", LINES) == [b"one", b"two ", b"three"]
    assert read(b"\xef\xbb\xbfone\n", LINES) == [b"one"]
    assert read(b"one\n\xff\0\n", RAW_LINES) == [b"one", b"\xff\0"]
    assert read(b"one\ntwo\n", RAW) == [b"one\ntwo\n"]
    assert read(b"", LINES) == []


def test_key_stands_before_its_delimiter_or_in_a_field() -> None:
    (with_delimiter,) = records_in(io.BytesIO(b"k:v:w\n"), "file", LINES, b":")
    (with_field,) = records_in(io.BytesIO(b'{"customer": {"id": 7}}\n'), "file", JSON)

    assert (with_delimiter.key, with_delimiter.value) == (b"k", b"v:w")
    assert field_of(with_field, "customer.id") == b"7"
    with pytest.raises(InvalidInput, match=r"no field customer\.name: it has id"):
        field_of(with_field, "customer.name")
    with pytest.raises(InvalidInput, match="line 1: has no ':'"):
        list(records_in(io.BytesIO(b"kv\n"), "file", LINES, b":"))


def test_name_of_a_file_suggests_its_format() -> None:
    assert [format_of(name) for name in ("a.CSV", "b.jsonl", "c.txt", "-")] == [CSV, JSON, LINES, LINES]


@pytest.mark.parametrize("ending", [b"\n", b"\r\n"])
@pytest.mark.parametrize("size", [3, 300, 3_000])
def test_lines_are_the_same_wherever_blocks_of_the_file_end(monkeypatch: pytest.MonkeyPatch, size: int, ending: bytes) -> None:
    monkeypatch.setattr(record_input, "BLOCK_BYTES", 1_000)
    lines = [b"%d" % number * (size // len(b"%d" % number)) for number in range(100, 200)]

    assert read(ending.join(lines), LINES) == read(ending.join(lines) + ending, LINES) == lines


@pytest.mark.parametrize("seed", range(12))
def test_long_lines_are_found_one_by_one_as_all_at_once(monkeypatch: pytest.MonkeyPatch, seed: int) -> None:
    rng = random.Random(seed)
    ending = rng.choice([b"\n", b"\r\n"])
    kinds = [b"", b"  ", b"\r", b"x", rng.randbytes(400).replace(b"\n", b"-"), b"y" * 2_500]
    text = b"first" + ending + b"".join(rng.choice(kinds) + rng.choice([ending, ending, b"\n"]) for _ in range(80)) + rng.choice(kinds)
    monkeypatch.setattr(record_input, "BLOCK_BYTES", rng.choice([100, 1_000, 1 << 20]))

    def found(long_line_bytes: int, *, is_blank_kept: bool) -> list[bytes]:
        monkeypatch.setattr(record_input, "LONG_LINE_BYTES", long_line_bytes)
        return [line for lines in line_blocks(io.BytesIO(text), "file", is_blank_kept=is_blank_kept, is_text=False) for line in lines]

    always, never = 0, 1 << 30
    whole = text.split(b"\n")
    expected = [line.removesuffix(b"\r") if ending == b"\r\n" else line for line in (whole if whole[-1] else whole[:-1])]
    assert found(always, is_blank_kept=True) == found(never, is_blank_kept=True) == expected, f"seed {seed}"
    without_blank = [line for line in expected if line.strip()]
    assert found(always, is_blank_kept=False) == found(never, is_blank_kept=False) == without_blank, f"seed {seed}"


@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
def test_quoted_cell_keeps_its_line_breaks(line_end):
    text = f'a,b{line_end}"w\r\nx\ny\rz",1{line_end}'

    assert [one.fields for one in records_in(io.BytesIO(text.encode()), "file", CSV)] == [{"a": "w\r\nx\ny\rz", "b": "1"}]
