"""Colours: where they are, and that nothing else changes."""

from __future__ import annotations

import io
import re

import pytest

from odradek.cli.output.colours import ALWAYS, AUTO, NEVER, coloured_json, is_coloured


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


@pytest.mark.parametrize(
    ("choice", "is_terminal", "environment", "expected"),
    [
        (AUTO, True, {}, True),
        (AUTO, False, {}, False),
        (AUTO, True, {"NO_COLOR": "1"}, False),
        (AUTO, True, {"NO_COLOR": ""}, True),
        (AUTO, True, {"TERM": "dumb"}, False),
        (ALWAYS, False, {"NO_COLOR": "1"}, True),
        (NEVER, True, {}, False),
    ],
)
def test_terminal_gets_colours_unless_somebody_objects(choice: str, is_terminal: bool, environment: dict[str, str], expected: bool) -> None:
    assert is_coloured(choice, Terminal() if is_terminal else io.StringIO(), environment) is expected


@pytest.mark.parametrize("text", ['{"a":"b: \\"7\\"","c":[-1.5e3,true,null],"d":{}}', "plain 7 true", '["open', "{}", ""])
def test_coloured_json_reads_the_same_without_its_colours(text: str) -> None:
    assert re.sub(r"\x1b\[\d*m", "", coloured_json(text)) == text


def test_name_text_number_and_constant_differ() -> None:
    colours = re.findall(r"\x1b\[([1-9]\d*)m", coloured_json('{"a":"b","c":7,"d":null}'))

    assert colours == ["34", "32", "34", "36", "34", "35"]
