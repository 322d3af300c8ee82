"""What the comparison accepts as a RUNNING sink."""

from tests.connect.sinks.statement.watch import _is_running


def is_running(problem, dropped):
    tables = [{"relation": name, "phase": "dropped", "problem": "it was dropped"} for name in dropped]
    return _is_running({"phase": "streaming", "problem": problem, "tables": tables})


def test_running_sink_may_report_its_dropped_tables_and_nothing_else():
    reports = "a: it was dropped. b: it was dropped. c: it was dropped."
    assert is_running(reports, "abc")
    assert is_running(f"{reports} In all, 4 tables have problems.", "abcd")
    assert not is_running(f"{reports} In all, 5 tables have problems.", "abcd")
    assert not is_running(reports, "ab")
    assert not is_running(f"The sink waits for its target. {reports}", "abc")
