"""A command typed from rpk habit gets a suggestion for ours."""

from itertools import takewhile

import pytest

from odradek.cli.equivalents import EQUIVALENT_COMMANDS
from odradek.cli.main import main


@pytest.mark.parametrize(("theirs", "ours"), EQUIVALENT_COMMANDS.items())
def test_rpk_command_suggests_a_command_that_exists(theirs, ours, capsys):
    assert main([*theirs.split(), "orders"]) == 2
    assert f"use `odradek {ours}`" in capsys.readouterr().err
    assert main([*takewhile(str.islower, ours.split()), "--help"]) == 0
