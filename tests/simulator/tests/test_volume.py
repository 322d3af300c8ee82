"""The command that runs seeds of every scenario, and counts them."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.simulator import volume
from tests.simulator.machine.virtual_loop import InlineExecutor


def test_next_call_goes_on_behind_the_last_seed(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    ran: list[int] = []

    def run(seed: int) -> str | None:
        ran.append(seed - volume.FIRST_SEED)
        return "it forgot a vote" if ran[-1] == 3 else None

    monkeypatch.setattr(volume, "SHARES", {"quorum": (2, run)})
    counts = tmp_path / "seeds.txt"
    counts.write_text("quorum 2 seeds 0 failed\n")
    tallies = volume.read_counts(counts)

    volume.run_round(tallies, float("inf"), InlineExecutor(), shares_count=2)
    volume.write_counts(counts, tallies)

    assert ran == [2, 3, 4, 5]
    assert "it forgot a vote" in capsys.readouterr().out
    assert volume.read_counts(counts) == {"quorum": volume.Tally(6, [volume.FIRST_SEED + 3])}


def test_every_scenario_is_covered() -> None:
    assert volume.SCENARIOS.keys() - volume.SHARES.keys() == set()


def test_seeds_behind_an_interrupted_share_run_again(monkeypatch: pytest.MonkeyPatch) -> None:
    seconds = iter(range(100))
    monkeypatch.setattr(volume, "time", SimpleNamespace(monotonic=lambda: next(seconds)))
    monkeypatch.setattr(volume, "SHARES", {"quorum": (4, lambda seed: "it forgot a vote")})
    tallies = {"quorum": volume.Tally()}

    volume.run_round(tallies, 3, InlineExecutor(), shares_count=2)

    assert tallies == {"quorum": volume.Tally(3, [volume.FIRST_SEED, volume.FIRST_SEED + 1, volume.FIRST_SEED + 2])}
