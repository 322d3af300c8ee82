"""`odradek completion`: what Tab offers, in the shells themselves."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from odradek.cli.commands import COMMANDS
from odradek.cli.completion.words import FILES, candidates
from odradek.cli.main import main
from tests.support.cluster_work import ClusterWork
from tests.support.node_in_process import NodeInProcess
from tests.support.odradek_node import free_port

TOPICS = ["orders", "orders.late", "payments"]


@pytest.fixture(scope="module")
def node() -> Iterator[NodeInProcess]:
    with NodeInProcess({"num.partitions": "1"}) as node:
        work = ClusterWork("127.0.0.1", node.port)
        for topic in TOPICS:
            work.create_topic(topic, 1)
        work.close()
        yield node


@pytest.fixture
def context(node: NodeInProcess, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The node is the current cluster."""
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    assert main(["context", "add", "here", "-b", f"127.0.0.1:{node.port}"]) == 0
    # Somebody at a keyboard waits less than a busy machine may need.
    monkeypatch.setattr("odradek.cli.completion.known_names.TIMEOUT_S", 60.0)


def offered(line: str) -> list[str]:
    return [candidate.text for candidate in candidates(line.split(" "))]


def test_commands_and_their_verbs_are_offered() -> None:
    assert offered("") == list(COMMANDS)
    assert offered("comp") == ["completion"]
    assert offered("group del") == ["delete", "delete-offsets"]
    assert offered("gruop ") == []


def test_options_are_offered_by_their_first_long_name_unless_given() -> None:
    assert offered("topic list --ex") == ["--exclude-internal"]
    assert offered("topic list --exclude-internal --ex") == []
    assert offered("topic list --bootstrap-s") == ["--bootstrap-server"]
    assert {"--bootstrap", "--output", "--watch"} < set(offered("topic list --"))


@pytest.mark.usefixtures("context")
def test_values_are_offered_by_what_the_place_takes() -> None:
    assert offered("topic list -o ") == ["table", "json", "yaml"]
    assert offered("topic list --output=y") == ["--output=yaml"]
    assert offered("topic describe ord") == ["orders", "orders.late"]
    assert offered("topic describe orders pay") == ["payments"]
    assert offered("consume -n 5 p") == ["payments"]
    assert offered("topic list --context ") == ["here"]
    assert candidates(["produce", "orders", ""]) is FILES


def test_nothing_is_offered_and_nothing_said_without_a_cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    main(["context", "add", "gone", "-b", f"127.0.0.1:{free_port()}"])

    assert offered("topic describe ") == []
    assert offered("topic describe --context nowhere ") == []


@pytest.fixture
def shell_environment(tmp_path: Path) -> dict[str, str]:
    """`odradek` is a command there."""
    folder = tmp_path / "bin"
    folder.mkdir()
    command = folder / "odradek"
    command.write_text(f'#!/bin/sh\nexec "{sys.executable}" -m odradek "$@"\n')
    command.chmod(0o755)
    return {**os.environ, "PATH": f"{folder}:{os.environ['PATH']}", "PYTHONPATH": os.pathsep.join(sys.path), "HOME": str(tmp_path)}


BASH = """
eval "$(odradek completion bash)"
COMP_LINE='odradek topic list --context=h' COMP_POINT=30; _odradek; printf '%s\\n' "${COMPREPLY[@]}"
"""
# `_describe` fills the menu of an interactive shell; here it only says what it was given.
ZSH = """
compdef() { :; }
eval "$(odradek completion zsh)"
_describe() { print -l -- "${(P@)2%%:*}"; }
words=(odradek topic list --context=h) CURRENT=4; _odradek
"""
FISH = """
odradek completion fish | source
complete -C 'odradek topic list --context=h' | string split -f1 \\t
"""


@pytest.mark.parametrize(
    ("shell", "program", "offered"), [("bash", BASH, "here"), ("zsh", ZSH, "--context=here"), ("fish", FISH, "--context=here")]
)
@pytest.mark.usefixtures("context")
def test_shell_offers_what_we_say(shell: str, program: str, offered: str, shell_environment: dict[str, str]) -> None:
    path = shutil.which(shell)
    if path is None:
        pytest.skip(f"{shell} is not installed")

    done = subprocess.run([path, "-c", program], env=shell_environment, capture_output=True, text=True, timeout=100, check=False)

    assert (done.stdout.split(), done.stderr) == ([offered], "")
