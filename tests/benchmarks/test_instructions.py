"""The broker's instructions per operation stay within 5% of their recorded values. CONTRIBUTING.md says how to record them again."""

from __future__ import annotations

import json
import shutil
import sys
from pathlib import Path

import pytest

from benchmarks.instructions import callgrind
from benchmarks.instructions.cluster import NODE_IDS, PROTOCOLS, node_settings
from benchmarks.instructions.loads import LOADS
from benchmarks.instructions.measuring import RECORDED, count_instructions, per_operation, risen, toolchain
from odradek.base.interpreted import is_compiled
from odradek.config.broker.node_settings import METADATA_MAX_IDLE_INTERVAL_MS
from odradek.raft.replica import RaftTimeouts

DUMP = """\
fl=(1) native.c
fn=(1) CPyDef_plan___read_one
10 100
cfl=(2) ???
cfn=(2) _PyEval_EvalFrameDefault'2
calls=1 0
11 5000
fi=(3) object.h
500 7
fl=(2)
fn=(2)
0 5000
"""


@pytest.mark.slow
@pytest.mark.timeout(1200)
def test_no_count_exceeds_its_recorded_value() -> None:
    recorded = json.loads(RECORDED.read_text())
    if not is_compiled("odradek.broker.dispatch"):
        pytest.skip("the modules are not compiled")
    if toolchain() != recorded["toolchain"]:
        pytest.skip("the counts were recorded with another Python or compiler")
    if shutil.which("valgrind") is None:
        pytest.skip("valgrind is not installed")

    measured = per_operation(count_instructions(sys.executable, LOADS))

    assert risen(measured, recorded["instructions"]) == {}


def test_every_load_has_a_recorded_count() -> None:
    assert list(json.loads(RECORDED.read_text())["instructions"]) == list(LOADS)


def test_no_op_record_is_due_before_a_parked_quorum_fetch_expires(tmp_path: Path) -> None:
    settings = node_settings(1, {node_id: dict.fromkeys(PROTOCOLS, 0) for node_id in NODE_IDS}, tmp_path)

    interval_ms = settings.get(METADATA_MAX_IDLE_INTERVAL_MS.name, METADATA_MAX_IDLE_INTERVAL_MS.default)

    # Each of the two timers can be off by a millisecond.
    assert int(str(interval_ms)) + 2 < RaftTimeouts().fetch_wait_max_ms


def test_only_a_rise_of_over_five_percent_is_reported() -> None:
    recorded = {"write": 1000, "commit": 1000, "idle": 1000}

    found = risen({"write": 1050, "commit": 1051, "idle": 500}, recorded)

    assert found == {"commit": "1,051 instructions, 5.1% above the recorded 1,000"}


def test_cost_of_a_call_is_counted_only_in_the_called_function() -> None:
    assert list(callgrind.own_costs(DUMP)) == [
        ("CPyDef_plan___read_one", "native.c", 10, 100),
        ("CPyDef_plan___read_one", "object.h", 500, 7),
        ("_PyEval_EvalFrameDefault", "???", 0, 5000),
    ]


def test_generic_call_is_attributed_to_its_python_line(tmp_path: Path) -> None:
    generated = tmp_path / "native.c"
    generated.write_text(
        "cpy_r_r1 = PyObject_Vectorcall(cpy_r_now_s, 0, 0, 0);\n"
        "if (unlikely(cpy_r_r1 == NULL)) {\n"
        '    CPy_AddTraceback("src/odradek/net/turn.py", "end", 274, CPyStatic_turn___globals);\n'
    )

    place = callgrind.place_of("CPyDef_turn___Turn___end", str(generated), 1)

    assert place == callgrind.Place("generic calls", "turn.Turn.end", "src/odradek/net/turn.py:274")
