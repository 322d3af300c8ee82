"""The command line and the console show and find Java's numeric keys, and every value of a repeated header."""

import struct

import pytest

from odradek.cli.records.record_output import YAML, printer
from odradek.client import ConsumerRecord, Header
from odradek.console.records.files import csv_lines
from odradek.console.records.values import Decoder
from odradek.sql.engines.adhoc.record_filter import sql_condition
from odradek.toolkit.selection.condition import condition
from odradek.toolkit.selection.text_search import contains, key_is


def keyed(key):
    return ConsumerRecord("t", 0, 0, 0, key, b"v", [Header("via", b"leeds"), Header("via", b"york")])


@pytest.mark.parametrize(
    ("layout", "number"), [(">q", 4711), (">i", 200), (">q", -1), (">h", 10), (">q", 2**62 + 1), (">d", 1.5), (">f", 0.1)]
)
def test_numeric_key_is_found_and_shown(layout, number):
    record, other = keyed(struct.pack(layout, number)), keyed(struct.pack(layout, 99))
    searches = [key_is(str(number)), key_is(record.key.hex(" ")), contains(str(number)), sql_condition(f"ROWKEY = {number}")]
    searches += map(condition, [f"key == {number}", f"key == '{number}'", f"key in [{number}]"])
    assert [(one(record), one(other)) for one in searches] == [(True, False)] * len(searches)
    assert Decoder(None, "float" if isinstance(number, float) else "integer").row(record).key.text == str(number)


def test_integer_keys_are_ordered_as_numbers():
    assert [condition("key > 100")(keyed(struct.pack(">q", one))) for one in (-200, 9, 200)] == [False, False, True]


@pytest.mark.parametrize("town", ["leeds", "york", "hull"])
def test_every_value_of_a_repeated_header_is_printed_and_matched(town):
    record = keyed(None)
    found = [town.encode() in one for one in (printer(YAML, None, is_terminal=False)(record), csv_lines([record]))]
    found += [condition(one)(record) for one in (f"headers.via == '{town}'", f"not headers.via != '{town}'", f"'{town}' in headers.via")]
    assert found == [town != "hull"] * 5
