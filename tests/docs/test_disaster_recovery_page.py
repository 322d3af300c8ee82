"""The commands of docs/disaster-recovery.md work as printed, secured and in their order."""

import re
import shlex
import subprocess
from contextlib import ExitStack

import pytest

from odradek.cli.node.security_folder import current_secret, security_folder_of
from tests.docs.code_blocks import code_blocks
from tests.support.odradek_node import free_port
from tests.support.polling import wait_until
from tests.support.regions import Process, files_containing, odradek
from tests.support.shell_line import run_line

PAGE = "disaster-recovery.md"


def follow(block):
    for step in re.split(r"^\$ ", block, flags=re.MULTILINE)[1:]:
        line, shown = step.split("\n", 1)
        if line.startswith("cp "):
            subprocess.run(shlex.split(line), check=True)
            continue
        typed = re.match(r"echo ([\w-]+) \| ", line)
        ran = run_line(line) if typed is None else run_line(line[typed.end() :], f"{typed[1]}\n".encode())
        assert ran.code == 0, (line, ran.err)
        assert not shown or ran.out == shown, line


def check_permissions(port):
    """The page's ACLs are enough for a command on the standby, and a user with only Alter learns what is missing."""
    follow(
        "$ echo change-me-soon | odradek user create intern --password-stdin --context east\n"
        "$ odradek acl create --user intern --alter cluster: --context east --yes\n"
        "$ odradek standby status --context west --wait\n"
    )
    for user in ("oncall", "intern"):
        login = f"--user {user} --password-stdin --tls-ca west.security/certificate.pem"
        follow(f"$ echo change-me-soon | odradek context add {user} -b 127.0.0.1:{port} {login}\n")
    follow("$ odradek standby promote --cancel --context oncall --yes\n$ odradek standby saved --context oncall\n")
    assert "both Alter and AlterConfigs" in run_line("odradek standby promote --force --context intern --yes").err


@pytest.mark.timeout(600)
def test_guide_survives_a_disaster_switches_back_and_restores_a_backup(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    ports = {port: str(free_port()) for port in ("9092", "9192", "9292")}

    def blocks(language):
        return [re.sub("|".join(ports), lambda port: ports[port[0]], block) for block in code_blocks(PAGE, language)]

    context, first_record, operator, promotion, rejoin, switch, backup, fork, drill = blocks("console")
    up_east, up_west, up_drill = "".join(blocks("bash")).splitlines()
    with ExitStack() as stack:

        def start(line):
            words = shlex.split(line)
            process = Process(tmp_path, words[words.index("--data") + 1], odradek(*words[1:]))
            stack.callback(process.kill)
            wait_until(process.output, line, accept=lambda output: "serves Kafka clients" in output or not process.is_running)
            assert process.is_running, process.output()
            return process

        east = start(up_east)
        follow(context)
        west = start(up_west)
        follow(first_record)
        follow(operator)
        check_permissions(ports["9192"])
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
        passwords = current_secret(security_folder_of(tmp_path / "east")).password_by_user.values()
        for name in ("east", "west", "backup", "drill"):
            assert [path for password in passwords for path in files_containing(tmp_path / name, password)] == []
