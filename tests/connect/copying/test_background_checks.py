"""The sample of recent rows, and the budget of whole checks. test_real_copies.py restores and alters real targets."""

import random
from types import SimpleNamespace

import pytest

from odradek.connect.copying.background_checks import whole_interval_s
from odradek.connect.copying.check import restore_delays
from odradek.connect.copying.copies import Copies, SinkMemory
from odradek.connect.copying.recent_rows import FEW_KEYS_MAX, PART_KEYS_MAX, RecentRows
from odradek.connect.copying.session import _INSPECTIONS_PER_S
from odradek.connect.copying.withheld import EXTRA_ROW_PREFIX
from tests.sampling import random_seed


def change(key, value):
    return str(key).encode(), (key,), None if value is None else (key, value)


def test_sample_is_small_and_has_the_last_change_of_each_of_its_keys():
    seed = random_seed()
    rng, recent, last = random.Random(seed), RecentRows(), {}
    for _ in range(2_000):
        changes = [change(rng.randrange(60), rng.choice([None, rng.random()])) for _ in range(rng.randint(1, 20))]
        recent.add(changes)
        last |= {written[0]: written for written in changes}
        if rng.random() < 0.02:
            recent.on_checked()
        assert changes[-1] in recent.changes, f"seed {seed}"
        assert all(last[sampled[0]] == sampled for sampled in recent.changes), f"seed {seed}"
        assert len(recent.changes) <= 2 * PART_KEYS_MAX + FEW_KEYS_MAX, f"seed {seed}"


@pytest.mark.parametrize("lost", [range(995, 1_001), range(1_300, 1_500), range(1_999, 2_000)])
def test_sample_of_a_busy_sink_has_a_write_that_a_restore_has_undone(lost):
    recent = RecentRows()
    for number in range(2_000):
        if number == 1_000:
            recent.on_checked()
        recent.add([change(number, 1)])
    assert any(key in lost for _, (key,), _ in recent.changes)


def test_sample_reveals_a_restore_after_most_of_its_rows_are_written_again():
    recent = RecentRows()
    recent.add([change(key, "lost") for key in range(20)])
    recent.on_checked()
    assert len(recent.changes) == FEW_KEYS_MAX
    recent.add([change(key, "later") for key in range(20) if key != 7])
    assert change(7, "lost") in recent.changes


def test_inspections_continue_in_the_next_session():
    memory, inspected = SinkMemory(), []
    for _ in range(3):
        copies = Copies(None, None, None, None, memory)
        copies.by_relation = {name: name for name in "abc"}
        inspected.append(copies._next_to_inspect())
    assert inspected == ["a", "b", "c"]


def test_sample_omits_the_extra_row_that_a_repair_has_deleted():
    recent = RecentRows()
    recent.add([(EXTRA_ROW_PREFIX + b"7", (7,), None)])
    recent.add([change(7, 1)])
    assert recent.changes == [change(7, 1)]


def test_whole_checks_take_a_hundredth_of_the_time_within_their_limits():
    assert [whole_interval_s(duration_s, finds_rows=True) for duration_s in (0.1, 60, 3_600)] == [600, 6_000, 86_400]
    assert whole_interval_s(0.1, finds_rows=False) == 40


def test_large_sink_inspects_its_latest_copy_every_ten_seconds_and_the_others_in_turn():
    copies = Copies(None, None, None, None, SinkMemory())
    copies.by_relation = {
        f"t{number}": SimpleNamespace(number=number, recent_rows=SimpleNamespace(written_ms=number == 250)) for number in range(300)
    }
    inspected = [copies._next_to_inspect().number for _ in range(180 * _INSPECTIONS_PER_S)]
    window = 10 * _INSPECTIONS_PER_S
    assert all(250 in inspected[start : start + window] for start in range(len(inspected) - window))
    assert set(inspected) == set(range(300))


def test_check_warns_of_the_restores_that_take_longer_than_a_minute_to_notice():
    def warnings(table_count, *, can_find):
        target = SimpleNamespace(can_find=lambda _: can_find)
        return " ".join(map(str, restore_delays(target, range(table_count))))

    assert warnings(100, can_find=True) == ""
    assert "with 250 tables, the sink needs up to 3 minutes" in warnings(250, can_find=True)
    assert "40 seconds to 24 hours" in warnings(1, can_find=False)
