"""How the settings of a node come together from what `up` chooses, a file, and options."""

from __future__ import annotations

from pathlib import Path

import pytest

from odradek.cli.common.assignments import parse_assignments
from odradek.cli.node.properties import data_directory_default, read_properties_file, up_properties
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.supervisor.node_defaults import controller_port

NOTHING: dict[str, str] = {}
DATA = Path("/somewhere/data")


def test_up_without_options_is_broker_and_controller_on_the_default_port() -> None:
    properties = up_properties(host=None, port=None, data=DATA, file=NOTHING, assignments=NOTHING)

    assert properties["process.roles"] == "broker,controller"
    assert properties["listeners"] == "PLAINTEXT://localhost:9092,CONTROLLER://127.0.0.1:10092"
    assert properties["controller.listener.names"] == "CONTROLLER"
    assert properties["controller.quorum.bootstrap.servers"] == "127.0.0.1:10092"
    assert properties["log.dirs"] == "/somewhere/data"


def test_up_replicates_internal_topics_once_because_there_is_one_node() -> None:
    properties = up_properties(host=None, port=None, data=DATA, file=NOTHING, assignments=NOTHING)

    factors = {name: value for name, value in properties.items() if name.endswith("replication.factor")}
    assert factors
    assert set(factors.values()) == {"1"}


def test_up_takes_any_free_port_for_the_controller_too_when_port_is_zero() -> None:
    properties = up_properties(host=None, port=0, data=DATA, file=NOTHING, assignments=NOTHING)

    assert properties["listeners"] == "PLAINTEXT://localhost:0,CONTROLLER://127.0.0.1:0"


def test_up_brackets_an_ipv6_host() -> None:
    properties = up_properties(host="::1", port=9092, data=DATA, file=NOTHING, assignments=NOTHING)

    assert properties["listeners"].startswith("PLAINTEXT://[::1]:9092,")


def test_up_keeps_the_listeners_and_directories_of_a_file_and_adds_the_controller() -> None:
    file = {"listeners": "PLAINTEXT://:19092", "log.dirs": "/from/file", "num.partitions": "7"}

    properties = up_properties(host=None, port=None, data=None, file=file, assignments=NOTHING)

    assert properties["listeners"] == "PLAINTEXT://:19092,CONTROLLER://127.0.0.1:20092"
    assert properties["log.dirs"] == "/from/file"
    assert properties["num.partitions"] == "7"


def test_up_prefers_an_option_to_the_file_and_an_assignment_to_both() -> None:
    file = {"listeners": "PLAINTEXT://:19092", "num.partitions": "7", "log.dirs": "/from/file"}

    properties = up_properties(host=None, port=29092, data=DATA, file=file, assignments={"num.partitions": "9"})

    assert properties["listeners"].startswith("PLAINTEXT://:29092,")
    assert properties["log.dirs"] == str(DATA)
    assert properties["num.partitions"] == "9"


def test_up_adds_no_controller_listener_when_one_is_named() -> None:
    file = {"listeners": "CLIENTS://:1,QUORUM://:2", "controller.listener.names": "QUORUM"}

    properties = up_properties(host=None, port=None, data=DATA, file=file, assignments=NOTHING)

    assert properties["listeners"] == "CLIENTS://:1,QUORUM://:2"
    assert "controller.quorum.bootstrap.servers" not in properties


ORDINARY_FILE = {
    "listeners": "CONTROLLER://localhost:20594, Clients://localhost:19594, OTHERS://:19700",
    "controller.listener.names": "CONTROLLER",
    "advertised.listeners": "CLIENTS://kafka.example:9092,OTHERS://others.example:9093",
}


@pytest.mark.parametrize(
    ("host", "port", "address"),
    [(None, 19595, "localhost:19595"), ("0.0.0.0", None, "0.0.0.0:19594"), ("::1", 1, "[::1]:1"), (None, None, "localhost:19594")],
)
def test_up_moves_the_client_listener_of_a_file_and_leaves_the_others(host: str | None, port: int | None, address: str) -> None:
    properties = up_properties(host=host, port=port, data=DATA, file=ORDINARY_FILE, assignments=NOTHING)

    listeners = [entry.strip() for entry in properties["listeners"].split(",")]
    assert listeners == ["CONTROLLER://localhost:20594", f"Clients://{address}", "OTHERS://:19700"]
    is_moved = (host, port) != (None, None)
    assert properties["advertised.listeners"] == ("OTHERS://others.example:9093" if is_moved else ORDINARY_FILE["advertised.listeners"])


def test_up_lowers_replication_settings_to_one(caplog: pytest.LogCaptureFixture) -> None:
    file = {"offsets.topic.replication.factor": "3", "default.replication.factor": "3", "transaction.state.log.min.isr": "1"}

    properties = up_properties(host=None, port=None, data=DATA, file=file, assignments={"min.insync.replicas": "2"})

    replication = {name: value for name, value in properties.items() if "replica" in name or name.endswith(".isr")}
    assert set(replication.values()) == {"1"}
    (line,) = [record.getMessage() for record in caplog.records]
    assert "offsets.topic.replication.factor, default.replication.factor, min.insync.replicas are lowered to 1" in line


def test_user_without_a_home_needs_a_data_directory(monkeypatch: pytest.MonkeyPatch) -> None:
    def no_home() -> Path:
        raise RuntimeError("Could not determine home directory.")

    monkeypatch.setattr(Path, "home", no_home)
    with pytest.raises(CommandFailed, match="no home directory") as failed:
        data_directory_default({})
    assert "--data" in (failed.value.help_line or "")


def test_data_directory_is_printed_as_an_absolute_path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)

    properties = up_properties(host=None, port=None, data=Path("here"), file=NOTHING, assignments=NOTHING)

    assert properties["log.dirs"] == str(tmp_path / "here")


def test_data_directory_with_a_comma_is_refused_because_it_would_be_two() -> None:
    with pytest.raises(CommandFailed, match="comma"):
        up_properties(host=None, port=None, data=Path("/a,b"), file=NOTHING, assignments=NOTHING)


def test_controller_port_stays_inside_the_range_of_ports() -> None:
    assert controller_port(9092) == 10092
    assert controller_port(64_535) == 65_535
    assert controller_port(64_536) == 63_536
    assert controller_port(0) == 0


def test_data_directory_follows_xdg_data_home_when_it_is_absolute(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", "/home/newcomer")

    assert data_directory_default({}) == Path("/home/newcomer/.local/share/odradek")
    assert data_directory_default({"XDG_DATA_HOME": "/data"}) == Path("/data/odradek")
    assert data_directory_default({"XDG_DATA_HOME": "relative"}) == Path("/home/newcomer/.local/share/odradek")


def test_assignment_splits_at_the_first_equals_sign() -> None:
    assert parse_assignments(["a.b=c=d", " e = f "], option="--set") == {"a.b": "c=d", "e": "f"}


@pytest.mark.parametrize("assignment", ["num.partitions", "=3", " =3"])
def test_assignment_is_wrong_usage_when_it_has_no_name_or_no_value(assignment: str) -> None:
    with pytest.raises(CommandFailed, match="name=value") as failed:
        parse_assignments([assignment], option="--set")

    assert failed.value.code == ExitCode.WRONG_USAGE


def test_properties_file_that_does_not_exist_is_named(tmp_path: Path) -> None:
    with pytest.raises(CommandFailed, match=r"cannot read .*missing\.properties: no such file or directory"):
        read_properties_file(tmp_path / "missing.properties")


def test_properties_file_that_is_not_text_is_named(tmp_path: Path) -> None:
    file = tmp_path / "binary"
    file.write_bytes(b"a=b\n\0\0")

    with pytest.raises(CommandFailed, match="line 2 is not UTF-8 text"):
        read_properties_file(file)


def test_letters_that_apache_kafka_reads_differently_are_reported(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    file = tmp_path / "server.properties"
    file.write_bytes("log.dirs=/donn\u00e9es".encode())

    assert read_properties_file(file).properties == {"log.dirs": "/donn\u00e9es"}
    assert "which changes log.dirs" in caplog.text


def test_properties_file_with_a_broken_escape_is_named(tmp_path: Path) -> None:
    file = tmp_path / "broken"
    file.write_text("a=\\u12")

    with pytest.raises(CommandFailed, match="is not a properties file"):
        read_properties_file(file)
