"""A sample of the comparison of programs with no options, and the former defaults as planted faults."""

import pytest

from odradek.client import blocking
from tests.sampling import random_seed
from tests.system.default_programs import comparison, expected, programs


@pytest.mark.parametrize("draw", range(2))
def test_programs_give_the_right_result_or_an_exception(tmp_path, draw):
    seed = random_seed()
    print(f"seed {seed}")
    comparison.compare(seed, tmp_path)


def loop_that_reads_aborted_records(bootstrap, attempt):
    with blocking.Consumer(bootstrap, group_id="loop", isolation_level="read_uncommitted") as consumer:
        consumer.subscribe(programs.INPUT)
        for record in consumer:
            programs.deliver("loop", record)


def test_comparison_finds_a_loop_that_reads_aborted_records(tmp_path, monkeypatch):
    monkeypatch.setitem(programs.VARIANTS, "loop", (loop_that_reads_aborted_records,))
    monkeypatch.setattr(comparison, "EVENT_COUNT", 0)
    monkeypatch.setattr(comparison.Run, "abort", lambda run: (run.write(is_aborted=True), run.write()))
    # Later records in other partitions could complete the result before the aborted ones are read.
    monkeypatch.setattr(comparison, "PARTITIONS_MAX", 1)
    with pytest.raises(expected.Wrong, match="loop: orders that were never committed"):
        comparison.compare(random_seed(), tmp_path)


ORDERS = expected.Orders({1: "anna", 2: "anna", 3: "ben"}, deleted={1})


@pytest.mark.parametrize(
    "check",
    [
        lambda: expected.missing_exactly_once(ORDERS, [2, 3, 2]),
        lambda: expected.missing_from_lists(ORDERS, [("anna", [1, 2]), ("anna", [1, 2, 2])]),
        lambda: expected.missing_from_lists(ORDERS, [("anna", [1]), ("anna", [2])]),
        lambda: expected.check_script([0], programs.script_values(0)[1:]),
        lambda: expected.check_script([1], ["0-1", "0-0"]),
    ],
)
def test_checks_reject_repeated_split_and_silently_lost_records(check):
    with pytest.raises(expected.Wrong):
        check()


def test_only_deleted_orders_are_excused():
    assert expected.missing_at_least_once(ORDERS, [3, 3]) == {2}
