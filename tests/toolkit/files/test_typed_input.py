"""CSV titles and types, and compressed files."""

import bz2
import gzip
import io
import json
import lzma
import tracemalloc

import lz4.frame
import pytest
import zstandard

from odradek.base.errors import InvalidInput
from odradek.toolkit.files.csv_rows import CsvOptions
from odradek.toolkit.files.record_input import CSV, LINES, format_of, records_in

COMPRESSORS = {"gz": gzip.compress, "zst": zstandard.compress, "bz2": bz2.compress, "xz": lzma.compress, "lz4": lz4.frame.compress}


def read(text, **options):
    notes = []
    records = records_in(io.BytesIO(text.encode()), "f", CSV, csv=CsvOptions(**options), on_note=notes.append)
    return [json.loads(one.value) for one in records], notes


@pytest.mark.parametrize(
    "above",
    ["# exported\n# by the shop\n", "# a, b, c\n", "Sales\n\n", "Sales, May\n", "Sales,,\n,,\n", "From,May\nTo,June\n\n", "# x\n" * 200],
    ids=lambda text: text[:12],
)
def test_lines_above_the_header_are_skipped_with_a_note(above):
    rows, (note,) = read(above + "id,shop,2026\n1,a,2\n#2,b,3\n")
    assert rows == [{"id": "1", "shop": "a", "2026": "2"}, {"id": "#2", "shop": "b", "2026": "3"}]
    assert f"line {len(above.splitlines()) + 1}" in note


@pytest.mark.parametrize("first", ["#", "#id", "# id"])
def test_header_can_start_with_a_number_sign(first):
    assert read(f"{first},name\n1,a\n") == ([{first: "1", "name": "a"}], [])


@pytest.mark.parametrize("text", ["a,b\nx,1,2\ny,3,4\n", "name,city\nann,rome,it\nbob,oslo,no\n", "name\nSmith, John\nDoe, Jane\n"])
def test_malformed_row_is_not_taken_for_the_header(text):
    with pytest.raises(InvalidInput, match="line 2"):
        read(text)


@pytest.mark.parametrize("above", ["Customers\n", "Customers, May\n", "Customers,May,\n", "Month,May\n\n", "# a,b\n"])
def test_title_above_rows_of_text_is_skipped(above):
    assert read(above + "name,city,country\nann,rome,it\n")[0] == [{"name": "ann", "city": "rome", "country": "it"}]


def test_file_that_two_delimiters_fit_needs_a_sep_line():
    text = "Item;Price, EUR\r\nTea;1,50\r\nCoffee;2,75\r\n"
    with pytest.raises(InvalidInput, match="could be ',' or ';'"):
        read(text)
    assert read(f"sep=;\n{text}")[0] == [{"Item": "Tea", "Price, EUR": "1,50"}, {"Item": "Coffee", "Price, EUR": "2,75"}]
    assert read('"a","b;c"\n"1","x;y"\n')[0] == [{"a": "1", "b;c": "x;y"}]


@pytest.mark.parametrize("delimiter", [";", "\t", "|"])
@pytest.mark.parametrize(("column", "prices"), [("Price, EUR", ["1,50", "2"]), ("Price, EUR, net", ["1,50", "2,75"])])
def test_rows_decide_between_the_delimiters_in_a_header(delimiter, column, prices):
    text = f"Item{delimiter}{column}\n" + "".join(f"Tea{delimiter}{price}\n" for price in prices)
    assert read(text) == ([{"Item": "Tea", column: price} for price in prices], [])


def test_header_line_can_be_given():
    assert read("Names\nname\nAda\n", header_line=2) == ([{"name": "Ada"}], [])


@pytest.mark.parametrize(
    ("cells", "expected"),
    [
        ("9|100|-25||N/A", [9, 100, -25, None, None]),
        ("10|10.5|1e-3", [10.0, 10.5, 0.001]),
        ("1012.5|1e3|NA|12E3", [1012.5, 1000.0, None, 12000.0]),
        ("1|inf|-Infinity", [1.0, "Infinity", "-Infinity"]),
        ("1.234|1.234,5|0,25", [1234.0, 1234.5, 0.25]),
        ("1,234|1,234,567", [1234, 1234567]),
        ("(9.25)|9.25-", [-9.25, -9.25]),
        ("TRUE|false", [True, False]),
        ("01/02/2026|1/13/2026 1:05 PM", ["2026-01-02", "2026-01-13T13:05:00"]),
        ("2024-01-01 10:00:00.5+02|", ["2024-01-01T10:00:00.5+02:00", None]),
        ("01.02.2026", ["2026-02-01"]),
        ("1-Feb-2026|Feb 1, 2026|2026/02/01", ["2026-02-01"] * 3),
        *[(text, text.split("|")) for text in ("7|007", "1|1234567890123456", "+420123", "12E3", "INF", "1|1e999", "NA|DE|", "1.2.10")],
    ],
)
def test_column_gets_the_type_that_fits_all_its_cells(cells, expected):
    rows, _ = read("id;a\n" + "".join(f"1;{one}\n" for one in cells.split("|")), infers_types=True)
    assert repr([one["a"] for one in rows]) == repr(expected)


def test_late_odd_cell_keeps_its_column_text_with_a_note():
    rows, notes = read("a,b\n" + "1,1\n" * 2_000 + "many,2\n", infers_types=True)
    assert (rows[0], notes) == ({"a": "1", "b": 1}, ["f: the column 'a' stays text because of 'many' in line 2,002"])
    assert read("a,b\nkg,x\n1,y\n2,z\n", infers_types=True)[1] == ["f: the column 'a' stays text because of 'kg' in line 2"]


@pytest.mark.parametrize(
    ("cell", "option", "evidence", "expected"),
    [("1,234", {"decimal_separator": ","}, "0,5", 1.234), ("01/02/2026", {"date_order": "dmy"}, "31/01/2026", "2026-02-01")],
)
def test_ambiguity_is_named_unless_an_option_or_another_column_decides(cell, option, evidence, expected):
    with pytest.raises(InvalidInput, match=f"line 2: has '{cell}' in the column 'a'"):
        read(f"a;b\n{cell};x\n", infers_types=True)
    assert read(f"a;b\n{cell};x\n", infers_types=True, **option)[0][0]["a"] == expected
    assert read(f"a;b\n{cell};{evidence}\n", infers_types=True)[0][0]["a"] == expected


@pytest.mark.parametrize("suffix", COMPRESSORS)
def test_compressed_file_is_read_to_its_end_or_rejected(suffix):
    data, name = COMPRESSORS[suffix](b"a,b\n1,2\n") + COMPRESSORS[suffix](b"3,4\n"), f"rows.csv.{suffix}"
    assert [one.fields["b"] for one in records_in(io.BytesIO(data), name, format_of(name))] == ["2", "4"]
    with pytest.raises(InvalidInput, match="cannot be decompressed"):
        list(records_in(io.BytesIO(data[:-3]), name, CSV))
    with pytest.raises(InvalidInput, match="cannot be decompressed"):
        list(records_in(io.BytesIO(b"a,b\n1,2\n"), name, CSV))
    with pytest.raises(InvalidInput, match="line 1: is not UTF-8 text"):
        next(records_in(io.BytesIO(data), "rows", LINES))


@pytest.mark.parametrize("suffix", ["gz", "zst"])
def test_compressed_file_is_not_held_in_memory(suffix):
    data = COMPRESSORS[suffix](b"x" * (2**18 - 1) + b"\n") * 256
    tracemalloc.start()
    try:
        assert sum(1 for _ in records_in(io.BytesIO(data), f"f.{suffix}", LINES)) == 256
        assert tracemalloc.get_traced_memory()[1] < 32 << 20
    finally:
        tracemalloc.stop()


def test_ip_addresses_are_not_numbers_and_do_not_imply_a_decimal_comma():
    rows, (note,) = read("host,load\n192.168.100.200,1.500\n", infers_types=True)
    assert rows == [{"host": "192.168.100.200", "load": 1.5}]
    assert "'host' stays text" in note
    assert read("a\n1.100.200.100\n1.000.000.000\n", infers_types=True) == ([{"a": 1_100_200_100}, {"a": 10**9}], [])


def test_single_column_with_decimal_commas_names_the_cause_and_a_remedy():
    text = "amount\n9,5\n100,25\n"
    with pytest.raises(InvalidInput) as raised:
        read(text, infers_types=True)
    assert "9,5 looks like a number with a decimal comma" in raised.value.remedy
    assert read(f"sep=;\n{text}", infers_types=True)[0] == [{"amount": 9.5}, {"amount": 100.25}]


@pytest.mark.parametrize("infers_types", [False, True])
@pytest.mark.parametrize(
    ("last", "is_total"),
    [("Total;;3", True), ("Grand total:;;3,00 €", True), (";Summe;3", True), (";;3", True), ("Totally;x;3", False), ("c;;3", False)],
)
def test_last_row_of_totals_is_kept_and_named(last, is_total, infers_types):
    rows, notes = read(f"shop;city;amount\na;x;1\nb;y;2\n{last}\n;;\n", infers_types=infers_types)
    assert (len(rows), any(f"{last!r} in line 4, looks like a row of totals" in one for one in notes)) == (3, is_total)


def test_long_integers_and_empty_text_cells_are_named():
    _, notes = read("id,city,n\n1234567890123456,,\n2,Brno,1\n", infers_types=True)
    assert notes == [
        "f: the column 'id' stays text because of '1234567890123456' in line 2",
        "f: empty cells and markers such as NA stay text in 'city'; in SQL, omit them with NULLIF",
    ]


def test_first_short_row_is_named():
    assert read("a,b\n1,2\nx\ny\n")[1] == ["f: line 3 has only 1 of 2 cells; such rows are loaded"]
