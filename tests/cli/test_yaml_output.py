"""`-o yaml` says what `-o json` says."""

from __future__ import annotations

import json
import re

import pytest
import yaml  # type: ignore[import-untyped]
from hypothesis import example, given
from hypothesis import strategies as st

from odradek.cli.output.yaml_output import item_text, yaml_output

ROWS: list[object] = [
    {"topic": "orders", "partitions": [{"partition": 0, "replicas": [1, 2]}, {"partition": 1, "replicas": []}], "settings": {}},
    {
        "text": "yes",
        "number as text": "007",
        "empty": "",
        "colon": "a: b",
        "hash": "a #b",
        "dash": "- a",
        "null": None,
        "far": "x\x85\u2028y",
    },
    {
        "": {"deep": {"deeper": [[1, [2, {"a": "b"}]], "c"]}},
        "ratio": 0.25,
        "is": True,
        "emoji": "😀 é",
        "lines": "a\nb",
        "date": "2026-01-31",
    },
    [],
    "text",
    [{"a": 1}],
]


def test_yaml_has_the_same_values_as_json(capsys: pytest.CaptureFixture[str]) -> None:
    with yaml_output():
        for row in ROWS:
            print(json.dumps(row, ensure_ascii=False))

    assert yaml.safe_load(capsys.readouterr().out) == ROWS


TEXTS = (
    st.text() | st.text("01e.+-_:xo ~#'\"\\\n\t\x1b\x7f\x85\x9b\xa0\u2028\ufeff\ud83dé") | st.sampled_from(["=", "<<", "null", "No", "---"])
)
VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | TEXTS,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(TEXTS, inner, max_size=3),
    max_leaves=8,
)


@given(VALUES)
@example([1e20, 1e-07, float("inf"), float("nan"), "x\x85y", "\x1b[31m\x9b"])
def test_any_value_is_read_back_and_has_no_control_codes(value):
    text = item_text(value)

    assert json.dumps(yaml.safe_load(text)) == json.dumps([value])
    assert not re.search(r"[\x00-\x09\x0b-\x1f\x7f-\x9f]", text)


def test_strings_that_yaml_1_2_reads_as_numbers_are_quoted():
    assert item_text(["1e3", "0o17", "089", "é"]) == '- - "1e3"\n  - "0o17"\n  - "089"\n  - é\n'


def test_nothing_is_an_empty_list(capsys: pytest.CaptureFixture[str]) -> None:
    with yaml_output():
        pass

    assert yaml.safe_load(capsys.readouterr().out) == []
