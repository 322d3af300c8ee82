"""Our reader of MessagePack beside the usual library, and what it refuses."""

from __future__ import annotations

from datetime import UTC, datetime

import msgpack  # type: ignore[import-untyped]
import pytest

from odradek.toolkit.display.message_pack import DEPTH_MAX, NoMessagePack, unpacked

MOMENT = datetime(2026, 1, 31, 12, 0, 0, 250_000, tzinfo=UTC)


@pytest.mark.parametrize(
    "value",
    [
        {"id": 7, "name": "Müller", "tags": ["a", None, True, False], "nested": {"amount": -12.5}},
        [0, 127, 128, 65_535, 2**32, 2**63, -1, -32, -33, -(2**15), -(2**31), -(2**63)],
        {"text": "x" * 40, "long": "y" * 70_000, "bytes": b"\0\xff" * 200, "many": list(range(70_000))},
        {str(number): number for number in range(300)},
        [MOMENT, datetime(1969, 1, 1, tzinfo=UTC), datetime(2026, 1, 31, tzinfo=UTC)],
    ],
)
def test_object_or_list_is_read_as_the_usual_library_reads_it(value: object) -> None:
    data = msgpack.packb(value, datetime=True)

    assert unpacked(data) == msgpack.unpackb(data, timestamp=3) == value


def test_names_that_are_numbers_become_text_and_unknown_extensions_keep_their_bytes() -> None:
    assert unpacked(msgpack.packb({7: msgpack.ExtType(5, b"abcd")})) == {"7": {"type": 5, "data": b"abcd"}}


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"text",
        b"\x07",
        "Überall".encode(),
        msgpack.packb({"id": 7}) + b"\0",
        msgpack.packb({"id": "seven"})[:-1],
        b"\xdf\xff\xff\xff\xff",
        b"\x91\xc1",
        b"\x91" * (DEPTH_MAX + 1) + b"\0",
        b"\x81\x91\x01\x01",
        b"\x91\xa1\xff",
    ],
)
def test_anything_else_is_refused(data: bytes) -> None:
    with pytest.raises(NoMessagePack):
        unpacked(data)
