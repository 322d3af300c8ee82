"""Every script of Kafka's that is listed is there, has a short page of help, and can be written as a file."""

from __future__ import annotations

import shlex
from importlib import import_module
from pathlib import Path

import pytest

from odradek.cli.kafka_scripts.script import SCRIPTS
from odradek.cli.main import main

# Options of one script, and a few lines around them.
HELP_LINES_MAX = 52


@pytest.mark.parametrize("name", SCRIPTS)
def test_help_of_a_script_is_short_and_its_examples_are_understood(name: str, capsys: pytest.CaptureFixture[str]) -> None:
    script = import_module(SCRIPTS[name].module).SCRIPT

    assert (main([name, "--help"]), script.name, len(script.examples)) == (0, name, 2)
    assert len(capsys.readouterr().out.splitlines()) <= HELP_LINES_MAX
    for example in script.examples:
        command, *words = shlex.split(example.partition(" < ")[0].partition(" > ")[0])
        used = import_module(SCRIPTS[command].module).SCRIPT
        assert used.options.read(words).given(used.options.declared)


def test_scripts_are_written_as_executable_files_and_no_other_file_is_replaced(tmp_path: Path) -> None:
    assert main(["kafka-scripts", "--into", str(tmp_path)]) == 0

    written = tmp_path / "kafka-topics.sh"
    assert written.read_text() == '#!/bin/sh\nexec odradek kafka-topics "$@"\n'
    assert written.stat().st_mode & 0o111
    assert {file.name for file in tmp_path.iterdir()} == {f"{name}.sh" for name in SCRIPTS}

    written.write_text("somebody's own")
    assert main(["kafka-scripts", "--into", str(tmp_path)]) == 1
    assert written.read_text() == "somebody's own"
