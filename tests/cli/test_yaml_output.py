"""`-o yaml` says what `-o json` says."""

from __future__ import annotations

import json

import pytest
import yaml  # type: ignore[import-untyped]

from odradek.cli.output.yaml_output import yaml_output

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


def test_nothing_is_an_empty_list(capsys: pytest.CaptureFixture[str]) -> None:
    with yaml_output():
        pass

    assert yaml.safe_load(capsys.readouterr().out) == []
