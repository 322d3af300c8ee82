"""`odradek feature ...` on a node of ours."""

from __future__ import annotations

from odradek.cli.problems import ExitCode
from tests.cli.conftest import Shell


def levels(shell: Shell) -> dict[object, dict[str, object]]:
    return {row["feature"]: row for row in shell("feature", "list", "-o", "json").rows}


def test_features_are_listed_with_their_levels(shell: Shell) -> None:
    found = levels(shell)

    assert found["metadata.version"]["level"] == found["metadata.version"]["highest"]
    assert shell("feature", "list").table[0] == ["feature", "level", "lowest", "highest"]


def test_feature_goes_down_and_up_again(shell: Shell) -> None:
    before = levels(shell)["transaction.version"]["level"]
    assert isinstance(before, int)

    dry = shell("feature", "set", f"transaction.version={before - 1}", "--dry-run", "-o", "json")
    assert dry.rows == [{"feature": "transaction.version", "before": before, "level": before - 1, "result": "would change"}]
    assert levels(shell)["transaction.version"]["level"] == before

    assert shell("feature", "set", f"transaction.version={before - 1}", "--yes").code == ExitCode.DONE
    assert levels(shell)["transaction.version"]["level"] == before - 1
    assert shell("feature", "set", f"transaction.version={before}", "--yes").code == ExitCode.DONE
    again = shell("feature", "set", f"transaction.version={before}", "--yes", "-o", "json")
    assert again.rows[0]["result"] == "as it was"


def test_level_that_nobody_knows_and_feature_that_does_not_exist_are_refused(shell: Shell) -> None:
    too_high = shell("feature", "set", "metadata.version=9999", "--yes")
    unknown = shell("feature", "set", "metadata.versions=1", "--yes")
    malformed = shell("feature", "set", "metadata.version", "--yes")

    assert (too_high.code, unknown.code, malformed.code) == (ExitCode.REFUSED, ExitCode.REFUSED, ExitCode.WRONG_USAGE)
    assert "cannot change feature 'metadata.version'" in too_high.err
    assert "the cluster has no feature 'metadata.versions'" in unknown.err
