"""The limits of one run of a row plan."""

import time
from itertools import repeat

import pytest

from odradek.sql.serving.reads.rows.row_runs import RowRun, TooSlow


def test_a_run_that_is_not_scheduled_keeps_its_route():
    run = RowRun(None, cpu_s_max=0.01)
    assert run.evaluate(lambda row: time.sleep(0.02) or row, [(1,), (2,), (3,)]) == [(1,), (2,), (3,)]


def test_a_run_ends_when_it_has_used_its_cpu_time():
    with pytest.raises(TooSlow):
        RowRun(None, cpu_s_max=0.01).evaluate(lambda _: None, repeat(()))
