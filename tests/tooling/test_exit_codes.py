"""Commands exit as in the last release against a dead, a denied and a damaged cluster.

Each part runs the first example of each command. `python -m tools.check_release COMMIT --exit-codes` runs all examples.
"""

import socket
import subprocess

import pytest

from tools import check_release
from tools.check_release import LAST_RELEASE, PROJECT, compared_lines, corrected_exit_codes, unpack_source
from tools.exit_codes import comparison, runner
from tools.exit_codes.lines import NEEDED_SERVICES, Line

SOURCE = PROJECT / "src"
# A kind of cluster, and the lines that run against it. Only one part starts the damaged cluster's services.
PARTS = {
    "dead": ("dead", lambda line: True),
    "denied": ("denied", lambda line: True),
    "damaged-services": ("damaged", lambda line: line.top_level_command in NEEDED_SERVICES),
    "damaged-a-to-l": ("damaged", lambda line: line.top_level_command not in NEEDED_SERVICES and line.command < "m"),
    "damaged-m-to-z": ("damaged", lambda line: line.top_level_command not in NEEDED_SERVICES and line.command >= "m"),
}


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("part", PARTS)
def test_commands_keep_the_exit_codes_of_the_last_release(part, tmp_path):
    if subprocess.run(["git", "cat-file", "-e", LAST_RELEASE], cwd=PROJECT, check=False).returncode != 0:
        pytest.skip("the checkout lacks the commit of the release")
    release = unpack_source(LAST_RELEASE, tmp_path)
    kind, is_selected = PARTS[part]
    lines = [line for line in compared_lines(release) if is_selected(line) and not line.is_second_example]
    assert lines

    assert comparison.differences(release, SOURCE, kind, lines, corrected_exit_codes()) == {}


def test_only_a_difference_that_recurs_and_is_not_listed_is_reported(monkeypatch):
    lines = [Line(name, name, "") for name in ("equal", "slow", "corrected", "regressed")]

    def outcomes(source, kind, lines, pace):
        changed = {"corrected", "regressed"} | ({"slow"} if pace == comparison.FIRST_PASS else set())
        return {line: comparison.Outcome("0" if source == SOURCE and line.command in changed else "1", "") for line in lines}

    monkeypatch.setattr(comparison, "outcomes", outcomes)

    found = comparison.differences(PROJECT / "release", SOURCE, "dead", lines, [comparison.Difference("dead", "corrected", "1", "0")])

    assert list(found) == [comparison.Difference("dead", "regressed", "1", "0")]


def test_removed_commands_are_not_compared(monkeypatch):
    kept, removed = Line("dlq list", "dlq list orders", ""), Line("connect dlq list", "connect dlq list orders", "")
    monkeypatch.setattr(check_release, "lines_of_source", lambda source: [kept, removed])
    monkeypatch.setattr(check_release, "deliberate_removals", lambda: {"flags of connect dlq list", "flags of dlq list: --limit"})

    assert compared_lines(SOURCE) == [kept]


def test_line_ends_before_it_connects_to_a_port_that_is_not_the_clusters():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setblocking(False)
        # Only addresses with a port of four digits are replaced with those of the cluster.
        line = Line("topic list", f"topic list --bootstrap=127.0.0.1:{listener.getsockname()[1]}", "")

        (outcome,) = comparison.outcomes(SOURCE, "dead", [line], comparison.CONFIRMATION).values()

        assert outcome.code == runner.FOREIGN_ADDRESS
        with pytest.raises(BlockingIOError):
            listener.accept()
