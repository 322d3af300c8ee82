"""Pins the plans and the bytes of views. After a release, a difference means that existing views could not continue.

Before a format is released, `python -m tests.sql.engines.views.test_stored_format` records it again.
"""

import hashlib
import json
import math
from decimal import Decimal
from pathlib import Path

import pytest

from odradek.sql.engines.views.encoding import order_encoder, pack, unpack
from odradek.sql.engines.views.relations import SortKey, Variable
from odradek.sql.language.syntax.parser import parse_type
from odradek.streams.errors import FatalError
from tests.sql.engines.views.circuits import REPARTITION, STATE, RunningView
from tests.sql.engines.views.test_operators import QUERIES, VALUES

RECORDED = Path(__file__).with_name("stored_format_1.json")
WINDOWED = "SELECT k, WINDOWSTART, COUNT(*) FROM s WINDOW HOPPING (SIZE 2 HOURS, ADVANCE BY 1 HOUR, RETENTION 1 DAY) GROUP BY k"
ORDERED = [
    "SELECT id, SUM(d) OVER w, RANK() OVER w, LAG(t) OVER w, FIRST_VALUE(t) OVER w FROM a WINDOW w AS (PARTITION BY k ORDER BY id)",
    "SELECT k, MEDIAN(x), STRING_AGG(t, ',' ORDER BY id) FROM s WINDOW SESSION (1 HOUR) GROUP BY k",
    "SELECT id FROM a WHERE x > UNIX_TIMESTAMP() - 1800000000000",
    "SELECT id, NTILE(3) OVER (ORDER BY x) FROM a",
]


def stored_by(query):
    view = RunningView(query)
    for topic in view.plan.topics:
        for key in range(6):
            view.send(topic, key, {name: each[key % len(each)] for name, each in VALUES.items()})
    contents = [sorted(view.compacted(topic).items()) for topic in (STATE, "v-rows-changelog", "out")]
    return f"plan {view.plan.fingerprint}, data {hashlib.sha256(repr(contents).encode()).hexdigest()[:16]}"


def test_plans_and_state_have_the_recorded_format():
    recorded = json.loads(RECORDED.read_text())
    assert {query: stored_by(query) for query in recorded} == recorded


def test_a_view_does_not_read_the_data_of_another_plan():
    old, new = RunningView("SELECT SUM(x) FROM s"), RunningView("SELECT SUM(k) FROM s")
    old.send("s", 1, {"X": 1})
    old.step()
    new.logs, new.waiting = old.logs, old.waiting
    with pytest.raises(FatalError, match="was written for the plan"):
        new.step()
    with pytest.raises(FatalError, match="was written for the plan"):
        new.restart(REPARTITION, 0)


@pytest.mark.parametrize("descending", [False, True])
@pytest.mark.parametrize(
    ("type_text", "values"),
    [
        ("BIGINT", [-(2**63), -1, 0, 256, 2**63 - 1]),
        ("DOUBLE", [-math.inf, -1.0, -5e-324, 0.0, 5e-324, 1e308, math.inf, math.nan]),
        ("DECIMAL(60, 2)", list(map(Decimal, ["-1e50", "-2.56", "-2.55", "0", "0.01", "2.55", "2.56", "1e50"]))),
        ("STRING", ["", "\0", "\0\0", "\1", "a", "a\0", "ab", "\uffff", "😀"]),
    ],
)
def test_sort_keys_keep_the_order_of_their_values(type_text, values, descending):
    column = Variable("X", number=0, type=parse_type(type_text))
    encode = order_encoder([SortKey(column, descending)], [column])
    keys = [encode((value,)) + b"\xff" for value in [*(values[::-1] if descending else values), None]]
    assert keys == sorted(set(keys))


def test_large_integers_and_invalid_text_are_stored_exactly():
    value = [-(2**70), "\ud83d", {"\ud83d": ["é", 1]}]
    assert unpack(pack(value)) == value


if __name__ == "__main__":
    RECORDED.write_text(json.dumps({query: stored_by(query) for query in [*QUERIES, WINDOWED, *ORDERED]}, indent=1) + "\n")
