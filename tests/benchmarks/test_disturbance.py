"""Which attempt counts is decided by what the host took, and by nothing else."""

from __future__ import annotations

from collections.abc import Iterable

import pytest

from benchmarks.disturbance import (
    ALL_REPEATED_SECONDS_MAX,
    ATTEMPTS_MAX,
    REPEATED_SECONDS_MAX,
    STOLEN,
    Undisturbed,
    quiet_parts,
    stolen_percent,
)


class Host:
    """Takes the next of some shares from each attempt, whose figure is its number."""

    def __init__(self, percents: Iterable[float], elapsed_s: float = 10.0) -> None:
        self._percents = iter(percents)
        self._elapsed_s = elapsed_s
        self._now_s = self._stolen_s = 0.0
        self.attempts_count = 0
        self._undisturbed = Undisturbed(lambda: self._stolen_s, lambda: self._now_s)

    def measured(self, *, may_repeat: bool = True, is_of_tail: bool = False) -> dict[str, float]:
        return self._undisturbed.measured(lambda: None, self._attempt, may_repeat=may_repeat, is_of_tail=is_of_tail)

    def parts(self, count: int, attempts_max: int = ATTEMPTS_MAX) -> tuple[list[tuple[int, float]], float]:
        """The number of each part with that of its attempt, and what they have lost."""
        parts = quiet_parts(
            lambda number: (number, self._attempt()["number"]),
            count,
            is_of_tail=True,
            attempts_max=attempts_max,
            stolen_s=lambda: self._stolen_s,
            now_s=lambda: self._now_s,
        )
        return [part.outcome for part in parts], stolen_percent(parts)

    def _attempt(self) -> dict[str, float]:
        self.attempts_count += 1
        self._now_s += self._elapsed_s
        self._stolen_s += self._elapsed_s * next(self._percents) / 100
        return {"number": self.attempts_count}


@pytest.mark.parametrize(("percents", "counted"), [([1.0], 1), ([5.0, 0.5], 2), ([5.0, 3.0, 4.0], 2), ([2.0, 9.0, 9.0], 1)])
def test_first_quiet_attempt_counts_or_the_least_disturbed_of_three(percents: list[float], counted: int) -> None:
    host = Host(percents)

    assert host.measured() == {"number": counted, STOLEN: pytest.approx(percents[counted - 1])}
    assert host.attempts_count == len(percents)


def test_slowest_hundredth_asks_for_a_quieter_host() -> None:
    assert Host([1.0, 0.2]).measured(is_of_tail=True)["number"] == 2


def test_disturbed_part_is_made_again_behind_the_others() -> None:
    attempts, stolen = Host([0.0, 4.0, 0.1, 2.0, 0.2]).parts(3)

    assert attempts == [(0, 1), (1, 5), (2, 3)]
    assert stolen == pytest.approx(0.1)


def test_parts_end_on_a_host_that_is_never_quiet_and_the_least_disturbed_count() -> None:
    attempts, stolen = Host([5.0, 5.0, 2.0, 6.0, 3.0, 4.0]).parts(2)

    assert attempts == [(0, 3), (1, 6)]
    assert stolen == pytest.approx(3.0)


def test_more_attempts_wait_for_a_quiet_host_and_say_how_far_they_are(capsys: pytest.CaptureFixture[str]) -> None:
    attempts, stolen = Host([0.0, *[5.0] * 7, 0.0]).parts(2, attempts_max=9)

    assert (attempts, stolen) == ([(0, 1), (1, 9)], 0.0)
    assert capsys.readouterr().err == "1 of 2 parts are done; 0 to 2 minutes more, as the host allows\n"


def test_measurement_that_has_repeated_its_own_parts_is_made_once() -> None:
    figures = iter([{STOLEN: 9.0}])

    assert Undisturbed(lambda: 0.0).measured(lambda: None, lambda: next(figures), may_repeat=True) == {STOLEN: 9.0}


def test_long_measurement_and_one_without_a_floor_are_made_once() -> None:
    assert Host([9.0], REPEATED_SECONDS_MAX + 1).measured()["number"] == 1
    assert Host([9.0]).measured(may_repeat=False)["number"] == 1


def test_repeating_ends_on_a_host_that_is_never_quiet() -> None:
    host = Host([9.0] * 1000, 10.0)

    for _ in range(200):
        host.measured()

    assert host.attempts_count == 200 + ALL_REPEATED_SECONDS_MAX / 10.0
