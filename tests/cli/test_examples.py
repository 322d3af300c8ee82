"""The examples in `--help` do what they say, with a node that has what they speak of. `test_documents` has all of them understood."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest

from odradek.cli.commands import COMMANDS
from odradek.cli.entry import Entry
from odradek.cli.main import main
from tests.support.cluster_work import ClusterWork
from tests.support.node_in_process import NodeInProcess
from tests.support.shell_line import run_line

# `test_cluster_command` runs those of the other commands that ask a cluster.
RUN_HERE = {
    "produce",
    "consume",
    "generate",
    "bench",
    "context",
    "completion",
    "config",
    "user",
    "quota",
    "certificate",
    "topic grow",
    "topic copy",
    "topic truncate",
}


def examples_of(commands: Mapping[str, Entry], path: str = "") -> Iterator[tuple[str, str]]:
    """Each command with each of its examples."""
    for name, entry in commands.items():
        yield from ((f"{path}{name}", example) for example in entry.examples)
        yield from examples_of(entry.verbs or {}, f"{path}{name} ")


EXAMPLES = list(examples_of(COMMANDS))


@pytest.fixture(scope="module")
def node() -> Iterator[NodeInProcess]:
    with NodeInProcess({"num.partitions": "1", "offsets.topic.num.partitions": "1", "group.initial.rebalance.delay.ms": "0"}) as node:
        yield node


@pytest.fixture
def workplace(node: NodeInProcess, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A directory with the files of the examples, and a cluster with their topics and groups."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    address = f"127.0.0.1:{node.port}"
    orders = [{"id": number, "customer": f"customer-{number % 3}", "amount": 60 * number} for number in range(6)]
    (tmp_path / "orders.ndjson").write_text("".join(json.dumps(order) + "\n" for order in orders))
    (tmp_path / "customers.csv").write_text("id,name\n1,Anna\n2,Berta\n")
    (tmp_path / "secret.txt").write_text("a long secret\n")
    (tmp_path / "client.properties").write_text(f"bootstrap.servers={address}\n")
    for name in ("local", "production"):
        assert main(["context", "add", name, "-b", address]) == 0
    work = ClusterWork("127.0.0.1", node.port)
    missing = {"orders", "customers"} - {json.loads(line)["topic"] for line in run_line("odradek topic list -o json").out.splitlines()}
    for topic in missing:
        work.create_topic(topic, 1)
    work.close()
    assert run_line("odradek produce orders < orders.ndjson").code == 0


RUN = [example for command, example in EXAMPLES if {command, command.partition(" ")[0]} & RUN_HERE]


@pytest.mark.parametrize("example", RUN)
@pytest.mark.usefixtures("workplace")
def test_example_does_what_it_says(example: str, node: NodeInProcess) -> None:
    if "readers" in example:
        assert run_line("odradek consume orders -g readers -n 1").code == 0
    if example.startswith("odradek user"):
        run_line("odradek user delete alice --yes")
        if " create " not in example:
            assert run_line("odradek user create alice --password-file secret.txt").code == 0
    if example.startswith("odradek certificate show"):
        assert run_line("odradek certificate create alice").code == 0
    # What goes on for ever ends here, and what is new there is not.
    further = " -n 1" if example.startswith("odradek consume") else " --replace" if "context add" in example else ""
    if example.startswith("odradek status"):
        # A busy machine misses the default deadline.
        further = " --timeout 60s"

    # No example asks a cluster of this machine that is not the test's.
    ran = run_line(re.sub(r"127\.0\.0\.1:\d+", f"127.0.0.1:{node.port}", example) + further)

    assert ran.code == 0, ran.err
