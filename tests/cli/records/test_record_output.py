"""What a terminal is shown of a record, and what a pipe gets."""

from __future__ import annotations

import re
from decimal import Decimal

import pytest

from odradek.cli.records.record_output import JSON, KCAT, RAW, VALUE, YAML, printer
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.records.record import Header
from odradek.toolkit.display.shown_data import Decoded

ORDER = Decoded({"id": 7, "amount": Decimal("12.50")})


def shown(value: object, output: str = VALUE, *, is_terminal: bool = False, is_coloured: bool = False) -> str:
    record = ConsumerRecord("orders", 0, 5, 1_000, b"k", value)
    return printer(output, None, is_terminal=is_terminal, is_coloured=is_coloured)(record).decode("utf-8", "surrogateescape")


@pytest.mark.parametrize(
    ("value", "on_terminal", "in_pipe"),
    [
        (b"text", "text\n", "text\n"),
        (b"\x1b[31mred", "\\x1b[31mred\n", "\x1b[31mred\n"),
        (b"\xff\x00", "ff00\n", "\udcff\x00\n"),
        (None, "null\n", "\n"),
        (ORDER, '{"id":7,"amount":"12.50"}\n', '{"id":7,"amount":"12.50"}\n'),
        (Decoded("text"), "text\n", "text\n"),
    ],
)
def test_terminal_is_shown_no_commands_and_a_pipe_gets_every_byte(value: object, on_terminal: str, in_pipe: str) -> None:
    assert (shown(value, is_terminal=True), shown(value)) == (on_terminal, in_pipe)


def test_yaml_has_each_record_as_an_item_of_a_list() -> None:
    assert shown(ORDER, YAML) == (
        "- topic: orders\n  partition: 0\n  offset: 5\n  timestamp: 1000\n  key: k\n  headers: {}\n"
        '  value:\n    id: 7\n    amount: "12.50"\n'
    )


def test_decoded_value_stands_as_an_object_in_json_and_in_kcats() -> None:
    assert '"value":{"id":7,"amount":"12.50"}' in shown(ORDER, JSON)
    assert '"payload":{"id":7,"amount":"12.50"}' in shown(ORDER, KCAT)
    assert shown(b"raw", RAW) == "raw"


@pytest.mark.parametrize("output", [VALUE, JSON, KCAT])
def test_colours_change_nothing_but_the_colour(output: str) -> None:
    coloured = shown(b'{"id":7}', output, is_terminal=True, is_coloured=True)

    assert coloured != shown(b'{"id":7}', output)
    assert re.sub(r"\x1b\[\d+m", "", coloured) == shown(b'{"id":7}', output)


def test_control_character_in_json_reaches_no_terminal() -> None:
    assert "\x9b" not in shown("\x9b31m".encode(), JSON, is_terminal=True)
    assert "\x9b" in shown("\x9b31m".encode(), JSON)


def test_format_string_escapes_control_sequences_on_a_terminal_only():
    record = ConsumerRecord("orders", 0, 5, 1_000, b"\x1b[2J", b"\x1b]0;title\x07", [Header("\x1b", b"\x9b")])
    on_terminal, in_pipe = (printer(VALUE, r"\x1b[1m%k %s %h\n", is_terminal=is_terminal)(record) for is_terminal in (True, False))

    assert on_terminal == b"\x1b[1m\\x1b[2J \\x1b]0;title\\x07 1b3d9b\n"
    assert in_pipe == b"\x1b[1m\x1b[2J \x1b]0;title\x07 \x1b=\x9b\n"
