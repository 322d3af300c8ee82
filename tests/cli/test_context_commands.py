"""`odradek context`, and how the other commands find their cluster."""

from __future__ import annotations

import argparse
import io
import json
from pathlib import Path

import pytest

from odradek.cli.common.chosen_cluster import BOOTSTRAP_DEFAULT, choose_cluster
from odradek.cli.main import main
from odradek.cli.problems import CommandFailed
from tests.support.node_in_process import NodeInProcess

SECRET = "hunter2"


@pytest.fixture(autouse=True)
def configuration(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A configuration folder of the test's own."""
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.delenv("ODRADEK_CONTEXT", raising=False)
    return tmp_path / "odradek" / "contexts.properties"


def chosen(configuration: Path, *, bootstrap: str | None = None, context: str | None = None, variable: str = "") -> tuple[str, set[str]]:
    """The address that a command asks, and the names of the settings that it uses there."""
    options = argparse.Namespace(bootstrap=bootstrap, context=context)
    choose_cluster(options, {"XDG_CONFIG_HOME": str(configuration.parent.parent), "ODRADEK_CONTEXT": variable})
    return options.bootstrap, set(options.client_settings)


def test_what_is_named_most_closely_is_asked(configuration: Path) -> None:
    assert chosen(configuration) == (BOOTSTRAP_DEFAULT, set())

    assert main(["context", "add", "one", "-b", "one:1"]) == 0
    assert main(["context", "add", "two", "-b", "two:2", "--set", "client.id=me"]) == 0

    assert chosen(configuration) == ("one:1", set())
    assert chosen(configuration, variable="two") == ("two:2", {"client.id"})
    assert chosen(configuration, variable="two", context="one") == ("one:1", set())
    assert chosen(configuration, context="two", bootstrap="other:3") == ("other:3", {"client.id"})
    assert main(["context", "use", "two"]) == 0
    assert chosen(configuration) == ("two:2", {"client.id"})
    # A password is for the cluster that it was saved with.
    assert chosen(configuration, bootstrap="other:3") == ("other:3", set())
    assert main(["context", "remove", "two"]) == 0
    assert chosen(configuration) == (BOOTSTRAP_DEFAULT, set())
    with pytest.raises(CommandFailed, match="context two does not exist, set by ODRADEK_CONTEXT"):
        chosen(configuration, variable="two")


def test_passwords_are_never_printed(
    configuration: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(f"{SECRET}\r\n".encode("utf-8-sig"))))
    file = tmp_path / "client.properties"
    file.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=me\nssl.key.password={SECRET}\n")

    assert main(["context", "add", "production", "-b", "kafka:9092", "--config", str(file), "--password-stdin"]) == 0
    assert configuration.read_text().count(SECRET) == 2
    with configuration.open("a") as opened:
        opened.write(f"my.token = {SECRET}\nproxy.url = http://me:{SECRET}@proxy\n")
    for output in ("table", "json", "yaml"):
        assert main(["context", "show", "-o", output]) == 0
        assert main(["context", "list", "-o", output]) == 0
    assert main(["context", "add", "Production", "-b", "kafka:9092"]) == 1

    printed = capsys.readouterr()
    assert "sasl.username=me" in printed.out
    assert SECRET not in printed.out + printed.err


def test_warns_when_others_can_read_passwords(configuration: Path, capsys: pytest.CaptureFixture[str]) -> None:
    main(["context", "add", "a", "-b", "a:1", "--set", f"ssl.key.password={SECRET}"])
    configuration.chmod(0o644)
    capsys.readouterr()

    assert main(["context", "list"]) == 0

    assert f"chmod 600 {configuration}" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("setting", "complaint"),
    [
        ("sasl.pasword=x", "unknown setting 'sasl.pasword'; did you mean sasl.password?"),
        ("security.protocol=TLS", "security.protocol"),
        ("security.protocol=SASL_SSL", "SASL needs sasl.username and sasl.password"),
        ("bootstrap.servers=a:b", "a:b"),
    ],
)
def test_mistake_is_told_before_it_is_saved(setting: str, complaint: str, configuration: Path, capsys: pytest.CaptureFixture[str]) -> None:
    bootstrap = [] if setting.startswith("bootstrap") else ["-b", "kafka:9092"]
    mechanism = ["--set", "sasl.mechanism=PLAIN"]

    assert main(["context", "add", "a", *bootstrap, *mechanism, "--set", setting]) == 2

    assert complaint in capsys.readouterr().err
    assert not configuration.exists()


def test_commands_ask_the_cluster_of_the_context(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    lines = tmp_path / "lines.txt"
    lines.write_text("hello\n")
    with NodeInProcess({"num.partitions": "1"}) as node:
        assert main(["context", "add", "here", "-b", f"127.0.0.1:{node.port}"]) == 0
        assert main(["context", "add", "nowhere", "-b", "127.0.0.1:1", "--use"]) == 0
        assert main(["produce", "greetings", str(lines), "--context", "here"]) == 0
        assert main(["context", "use", "here"]) == 0
        capsys.readouterr()

        assert main(["consume", "greetings", "-e"]) == 0
        assert capsys.readouterr().out == "hello\n"
        assert main(["topic", "list", "-o", "json"]) == 0
        assert json.loads(capsys.readouterr().out)["topic"] == "greetings"
