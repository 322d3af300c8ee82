"""The commands of docs/disaster-recovery.md work as printed, in their order."""

import re
import shlex
import subprocess
from contextlib import ExitStack

import pytest

from tests.docs.code_blocks import code_blocks
from tests.support.odradek_node import free_port
from tests.support.polling import wait_until
from tests.support.regions import Process, odradek
from tests.support.shell_line import run_line

PAGE = "disaster-recovery.md"


def follow(block):
    for step in re.split(r"^\$ ", block, flags=re.MULTILINE)[1:]:
        line, shown = step.split("\n", 1)
        if line.startswith("cp "):
            subprocess.run(shlex.split(line), check=True)
            continue
        typed = re.match(r"echo (\w+) \| ", line)
        ran = run_line(line) if typed is None else run_line(line[typed.end() :], f"{typed[1]}\n".encode())
        assert ran.code == 0, (line, ran.err)
        assert not shown or ran.out == shown, line


@pytest.mark.timeout(600)
def test_guide_survives_a_disaster_switches_back_and_restores_a_backup(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    ports = {port: str(free_port()) for port in ("9092", "9192", "9292")}

    def blocks(language):
        return [re.sub("|".join(ports), lambda port: ports[port[0]], block) for block in code_blocks(PAGE, language)]

    contexts, first_record, promotion, rejoin, switch, backup, fork, drill = blocks("console")
    up_east, up_west, up_drill = "".join(blocks("bash")).splitlines()
    with ExitStack() as stack:

        def start(line):
            words = shlex.split(line)
            process = Process(tmp_path, words[3], odradek(*words[1:]))
            stack.callback(process.kill)
            wait_until(process.output, line, accept=lambda output: "serves Kafka clients" in output or not process.is_running)
            assert process.is_running, process.output()
            return process

        follow(contexts)
        east, west = start(up_east), start(up_west)
        follow(first_record)
        east.kill()
        follow(promotion)
        start(up_east)
        follow(rejoin)
        follow(switch)
        west.stop()
        follow(backup)
        start(up_west)
        follow(fork)
        start(up_drill)
        follow(drill)

        assert run_line("odradek produce orders --context east", b"third\n").code == 0
        assert run_line("odradek standby status --wait --context west").code == 0
        assert run_line("odradek consume orders --context west -e").out == "first\nsecond\nthird\n"
