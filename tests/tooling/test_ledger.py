"""The list of conformance scenarios that pass notices what leaves it."""

from __future__ import annotations

from pathlib import Path

from tests.system.conformance.ledger import lost_scenarios


def test_scenario_is_lost_when_its_test_or_its_file_has_gone(tmp_path: Path) -> None:
    for subject in ("records", "groups"):
        (tmp_path / f"test_{subject}.py").touch()
    listed = ["records/reads", "records/writes", "groups/join", "renamed/says_it_all"]

    assert lost_scenarios(listed, ["records/reads"], tmp_path) == ["records/writes", "renamed/says_it_all"]
