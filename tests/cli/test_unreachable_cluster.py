"""Every command that talks to a cluster says in the same words that no broker is there, and at once."""

from __future__ import annotations

import argparse
import gc
import re
import socket
import threading
from collections.abc import Iterator, Mapping
from importlib import import_module
from pathlib import Path

import pytest

from odradek.cli.commands import COMMANDS
from odradek.cli.entry import Entry
from odradek.cli.problems import ExitCode
from tests.support.certificates import Authority
from tests.support.node_in_process import NodeInProcess
from tests.support.shell_line import run_line

# What asks for a broker later, or never.
NOT_ASKED = {
    "backup restore": "it reads its bucket first",
    **{f"cluster secret {verb}": "it reads its security folder first" for verb in ("use", "retire", "cancel", "status")},
    "connect try": "it reads its connector first",
    "console": "it starts, and its pages report the outage",
    "context add": "it saves the address",
    "doctor": "it says more",
    "rest": "it starts, and its log and /readyz report the outage",
    "schema breaks": "it asks a registry first",
    "sql definition": "it queries a SQL server, and only prints the brokers' address",
    "standby rejoin": "it reads the context of the primary first",
    "status": "its verdict reports the outage, and it still checks the services",
    "streams check": "it loads its program first",
    "streams rebuild": "it loads its program first",
    "streams run": "it waits for the cluster",
    "tier check": "it reads the settings of a node first",
    "worker run": "it loads its program first",
}
# Where the first example does not ask a cluster, or listens at a port that somebody may have.
LINES = {
    # With the example's bucket and no keys, the store's library would request credentials from the instance metadata service.
    "backup run": "odradek backup run bucket",
    "backup verify": "odradek backup verify bucket --compare",
    "generate": "odradek generate clicks --to clicks -n 1",
    "connect run": "odradek connect run --port 0",
    "registry": "odradek registry --port 0",
    "standby promote": "odradek standby promote",
    "streams reset": "odradek streams reset word-count",
}


def lines_of(commands: Mapping[str, Entry], path: str = "") -> Iterator[tuple[str, str]]:
    """A line for each command that can be given a broker."""
    for name, entry in commands.items():
        command = f"{path}{name}"
        yield from lines_of(entry.verbs or {}, f"{command} ")
        if entry.module and command not in NOT_ASKED:
            parser = argparse.ArgumentParser()
            import_module(entry.module).add_arguments(parser)
            if "--bootstrap" in parser.format_help():
                line = re.sub(r" -b \S+| --dry-run| --watch", "", LINES.get(command, entry.examples[0]))
                yield command, line + (" --yes" if "--yes" in parser.format_help() and "--yes" not in line else "")


@pytest.fixture(scope="module")
def refusing_port() -> Iterator[int]:
    """A port at which nobody listens, and nobody can begin to."""
    with socket.socket() as kept:
        kept.bind(("127.0.0.1", 0))
        yield kept.getsockname()[1]


@pytest.fixture(scope="module")
def closing_port() -> Iterator[int]:
    """A port of somebody who hears a request and hangs up."""
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        listener.listen()

        def hang_up() -> None:
            while True:
                try:
                    connection, _ = listener.accept()
                except OSError:
                    return
                with connection:
                    connection.recv(4096)

        thread = threading.Thread(target=hang_up)
        thread.start()
        yield listener.getsockname()[1]
        listener.shutdown(socket.SHUT_RDWR)
        thread.join()


@pytest.mark.parametrize("line", [pytest.param(line, id=command) for command, line in lines_of(COMMANDS)])
def test_command_says_why_there_is_no_broker(
    line: str, refusing_port: int, closing_port: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    (tmp_path / "orders.ndjson").write_text('{"id": 1}\n')
    if line.startswith("odradek apply"):
        (tmp_path / "platform").mkdir()
        (tmp_path / "platform/topics.yaml").write_text("topics: {orders: {partitions: 1}}")
    refused, closed = f"127.0.0.1:{refusing_port}", f"127.0.0.1:{closing_port}"

    before, mark, source = line.partition(" < ")
    said = [run_line(f"{before} -b {address}{mark}{source}") for address in (refused, closed)]

    assert gc.isenabled(), "whoever calls the command from a program of his own goes on without a collector"
    assert [one.code for one in said] == [ExitCode.REFUSED, ExitCode.REFUSED]
    assert [one.err for one in said] == [
        f"error: cannot reach {refused}: connection refused\n"
        "  help: is a broker running there? use -b for another address, or `odradek up` to start one\n",
        f"error: cannot reach {closed}: the broker closed the connection\n"
        f"  help: it may require TLS or SASL: check with `odradek doctor -b {closed}`\n",
    ]


@pytest.mark.parametrize(
    ("password", "trusted_ca", "reason"),
    [("WRONG", "ca.pem", "Invalid username or password"), ("SECRET", "other-ca.pem", "certificate is not accepted")],
    ids=["wrong password", "untrusted certificate"],
)
def test_failed_authentication_does_not_suggest_starting_a_broker(
    password: str, trusted_ca: str, reason: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    authority = Authority()
    authority.write(tmp_path / "ca.pem")
    authority.issue().write(tmp_path / "node.pem")
    Authority().write(tmp_path / "other-ca.pem")
    (tmp_path / "client.properties").write_text(
        f"security.protocol=SASL_SSL\nssl.truststore.location={trusted_ca}\n"
        f"sasl.mechanism=PLAIN\nsasl.username=admin\nsasl.password={password}\n"
    )
    jaas_entry = 'PlainLoginModule required username="admin" password="SECRET" user_admin="SECRET";'
    settings = {
        "listeners": "SASL_SSL://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
        "listener.security.protocol.map": "SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT",
        "security.inter.broker.protocol": "SASL_SSL",
        "ssl.keystore.location": str(tmp_path / "node.pem"),
        "ssl.truststore.location": str(tmp_path / "ca.pem"),
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "listener.name.sasl_ssl.plain.sasl.jaas.config": jaas_entry,
    }

    with NodeInProcess(settings) as node:
        assert run_line(f"odradek context add secured -b 127.0.0.1:{node.port} --config client.properties").code == 0
        result = run_line("odradek topic list")

    error_line, help_line = result.err.splitlines()
    assert result.code == ExitCode.REFUSED
    assert reason in error_line
    assert help_line == "  help: check the context's credentials and CA certificate; `odradek doctor` names the setting to change"
