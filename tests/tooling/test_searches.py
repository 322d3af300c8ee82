"""`make search` passes its options on to each target."""

import os
import subprocess
import sys
from itertools import count

import pytest

from tests.searches import BY_NAME, main, make_arguments
from tests.tooling.test_make import PROJECT
from tests.tooling.test_make import pytestmark as pytestmark

PROGRAM = f"""#!/bin/sh
[ "$2" != tests.searches ] || exec {sys.executable} -S "$@"
echo "$@"
exit ${{EXIT_CODE:-0}}
"""


@pytest.fixture
def make(tmp_path):
    """Runs a target in an environment whose programs only print their arguments."""
    programs = tmp_path / "bin"
    programs.mkdir()
    for name in ("python", "pytest", "uv", "micromamba"):
        (programs / name).write_text(PROGRAM)
        (programs / name).chmod(0o755)
    installed = [f"--old-file={tmp_path}/{stamp}" for stamp in (".development", ".compiled")]

    def run(*words):
        command = ["make", f"VENV={tmp_path}", *installed, *words]
        return subprocess.run(command, cwd=PROJECT, env={"PATH": f"{programs}:{os.environ['PATH']}"}, capture_output=True, text=True)

    return run


@pytest.mark.parametrize("name", BY_NAME)
def test_seed_and_count_reach_the_commands_of_the_target(make, name):
    result = make("RELEASE_PYTHON=python", *make_arguments(name, 910_000, 737))

    assert result.returncode == 0, result.stderr
    assert "910000" in result.stdout or not BY_NAME[name].seed
    assert "737" in result.stdout or not BY_NAME[name].count


@pytest.mark.parametrize("split", ["SPLIT_NETWORK=1", "CABLES=1"])
def test_variables_reach_the_recipe(make, split):
    assert make("torture-cluster", "SECONDS=9", split).stdout.endswith(" --rounds 1 --seconds 9 --cables\n")


def test_recipe_stops_at_its_first_failure(make):
    result = make("sql-reads", "EXIT_CODE=1")

    assert (result.returncode, len(result.stdout.splitlines())) == (2, 1)


@pytest.mark.parametrize(("exit_code", "rounds"), [(0, 3), (2, 1)])
def test_rounds_get_fresh_seeds_until_the_time_is_over_or_a_round_fails(exit_code, rounds):
    commands = []

    def run(command):
        commands.append(tuple(command))
        return exit_code

    assert main(["torture", "--seed=7", "--minutes=3"], run, count(step=60).__next__) == exit_code
    assert "SEED=7" in commands[0]
    assert len(set(commands)) == rounds


def test_option_that_a_search_lacks_is_an_error(capsys):
    with pytest.raises(SystemExit):
        main(["hosts", "--count=2"])

    assert "hosts takes no COUNT" in capsys.readouterr().err
