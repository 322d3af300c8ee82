"""`odradek generate`: data that look alive, join, and come again with their seed."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from odradek.cli.common.rate_limiter import PAUSE_S, Pace
from tests.support.node_in_process import NodeInProcess
from tests.support.shell_line import run_line


@pytest.fixture(scope="module")
def bootstrap() -> Iterator[str]:
    with NodeInProcess({"num.partitions": "3"}) as node:
        yield f"127.0.0.1:{node.port}"


@pytest.fixture(autouse=True)
def _without_contexts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))


def made(words: str) -> list[dict[str, Any]]:
    ran = run_line(f"odradek generate {words}")
    assert (ran.code, ran.err) == (0, "")
    return [json.loads(line) for line in ran.out.splitlines()]


@pytest.mark.parametrize("kind", ["people", "orders", "clicks", "sensors"])
def test_same_seed_gives_the_same_records(kind: str) -> None:
    first = made(f"{kind} --seed a -n 20")

    assert made(f"{kind} --seed a -n 20") == first
    assert len({json.dumps(record) for record in first}) == 20
    if kind != "people":
        assert made(f"{kind} --seed b -n 20") != first


def test_orders_and_clicks_are_those_of_people() -> None:
    people = {person["id"] for person in made("people")}

    assert len(people) == 100
    assert {order["customer"] for order in made("orders -n 500")} <= people
    assert {click["person"] for click in made("clicks -n 500")} <= people


def test_skew_makes_some_busier() -> None:
    even, skewed = (Counter(order["customer"] for order in made(f"orders -n 3000 --seed x --skew {skew}")) for skew in (0, 1))

    # One of a hundred, and one part of 1 + 1/2 + 1/3 + ... = 5.19.
    assert even["person-1"] < 3_000 / 50
    assert 3_000 / 7 < skewed["person-1"] < 3_000 / 4


def test_records_of_a_topic_have_the_key_of_whom_they_are_about(bootstrap: str) -> None:
    ran = run_line(f"odradek generate orders --to orders -n 50 --seed 1 --rate 10000 -b {bootstrap}")
    assert (ran.code, ran.err) == (0, "50 records written to orders\n")

    records = [json.loads(line) for line in run_line(f"odradek consume orders -e -o json -b {bootstrap}").out.splitlines()]

    assert [record["key"] for record in records] == [record["value"]["customer"] for record in records]
    written = sorted((record["value"] for record in records), key=lambda order: order["id"])
    assert written == sorted(made("orders -n 50 --seed 1 --rate 10000"), key=lambda order: order["id"])


def test_pace_keeps_its_rate_and_does_not_make_up_for_a_long_sleep() -> None:
    pace = Pace(100, began_s=0.0)
    assert pace.pause_s(0.0) == 0
    pace.count(50)
    assert pace.pause_s(0.2) == pytest.approx(0.3)
    assert pace.pause_s(0.4999) == PAUSE_S
    assert pace.pause_s(0.5) == 0

    # An hour later a second's worth is due at once, and no more.
    assert pace.pause_s(3_600.0) == 0
    pace.count(100)
    assert pace.pause_s(3_600.0) == 0
    pace.count()
    assert pace.pause_s(3_600.0) == pytest.approx(PAUSE_S)
    assert Pace(None, began_s=0.0).pause_s(0.0) == 0


@pytest.mark.parametrize("words", ["cats", "people --rate 0", "people -n 0", "orders --skew x"])
def test_what_makes_no_sense_is_wrong_usage(words: str) -> None:
    assert run_line(f"odradek generate {words}").code == 2
