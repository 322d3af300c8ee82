"""`make search` passes its options on to each target."""

from itertools import count

import pytest

from tests.searches import BY_NAME, main, make_arguments
from tests.tooling.test_make import planned
from tests.tooling.test_make import pytestmark as pytestmark


@pytest.mark.parametrize("name", BY_NAME)
def test_seed_and_count_reach_the_commands_of_the_target(name):
    goal, *variables = make_arguments(name, 910_000, 737)

    plan = planned("RELEASE_PYTHON=python", *variables, goal=goal)

    assert plan.returncode == 0, plan.stderr
    assert "910000" in plan.stdout or not BY_NAME[name].seed
    assert "737" in plan.stdout or not BY_NAME[name].count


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
