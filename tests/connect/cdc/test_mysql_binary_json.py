"""MySQL's binary JSON, which MariaDB does not have. The expected values are those that MySQL returns in a query."""

import struct

import pytest

from odradek.connect.cdc.mysql.binary_json import document_text


def temporal(field_type, whole, microseconds=0, sign=1):
    return bytes([15, field_type, 8]) + struct.pack("<q", sign * (whole << 24 | microseconds))


DAY = ((2020 * 13 + 1) << 5 | 2) << 17


@pytest.mark.parametrize(
    ("data", "text"),
    [
        (temporal(10, DAY), '"2020-01-02"'),
        (temporal(12, DAY | 3 << 12 | 4 << 6 | 5), '"2020-01-02 03:04:05.000000"'),
        (temporal(7, DAY, 5), '"2020-01-02 00:00:00.000005"'),
        (temporal(11, 30 << 12 | 2 << 6 | 3, sign=-1), '"-30:02:03.000000"'),
        (bytes.fromhex("0f 0f 02 ff01"), '"base64:type15:/wE="'),
        (bytes.fromhex("0f f6 04 0302 8132"), "1.50"),
        (bytes.fromhex("0c 8001") + b"x" * 128, f'"{"x" * 128}"'),
        (bytes.fromhex("00 0100 1a00 0b00 0100 02 0c00 61 0200 0e00 04 0100 07 0a00 00000100"), '{"a":[true,65536]}'),
        (bytes.fromhex("03 02000000 15000000 07 ffffffff 0c 12000000 02c3a9"), '[-1,"é"]'),
        (b"", "null"),
    ],
)
def test_a_document_has_the_values_of_a_snapshot(data, text):
    assert document_text(data) == text
