"""The listeners that `odradek up --advertise` generates."""

import argparse
import datetime

import pytest

from odradek.cli.main import main
from odradek.cli.node.advertise import advertised_address, public_and_internal
from odradek.cli.problems import ExitCode
from odradek.config.broker.listeners import broker_listeners, inter_broker_listener_name
from odradek.security.self_signed import is_good
from tests.support.odradek_node import free_port


@pytest.fixture
def up(tmp_path, monkeypatch):
    """Returns the settings of the node that `up` would have run."""
    nodes = []
    monkeypatch.setattr("odradek.cli.node.up.run_node", lambda settings, *_, **__: nodes.append(settings) or ExitCode.DONE)
    monkeypatch.setattr("odradek.cli.node.run.is_port_in_use", lambda host, port: False)

    def run(*words):
        assert main(["up", "--data", str(tmp_path / "data"), *words]) == ExitCode.DONE
        return nodes.pop()

    return run


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("kafka", ("kafka", 0)),
        ("kafka:19092", ("kafka", 19092)),
        ("fd00::1", ("fd00::1", 0)),
        ("[fd00::1]", ("fd00::1", 0)),
        ("[fd00::1]:1", ("fd00::1", 1)),
    ],
)
def test_port_is_optional(text, expected):
    assert advertised_address(text) == expected


@pytest.mark.parametrize(
    "text", ["", ":9092", "0.0.0.0", "kafka:", "kafka:0", "kafka:70000", "a:1,b:1", "PLAINTEXT://kafka:9092", "two words"]
)
def test_address_that_no_client_could_use_is_rejected(text):
    with pytest.raises(argparse.ArgumentTypeError):
        advertised_address(text)


def test_clients_get_the_advertised_address_and_peers_an_internal_port(up):
    settings = up("--host", "0.0.0.0", "--advertise", "public:19092", "--set", "listener.name.plaintext.max.connections=7")

    assert list(map(str, broker_listeners(settings))) == ["PLAINTEXT://127.0.0.1:11092", "ADVERTISED://0.0.0.0:9092"]
    assert inter_broker_listener_name(settings) == "PLAINTEXT"
    assert settings.given["listener.name.advertised.max.connections"] == "7"
    assert public_and_internal(settings, ["127.0.0.1:11092", "localhost:9092"]) == (["public:19092"], ["127.0.0.1:11092"])


def test_existing_certificate_is_reissued_for_the_advertised_name(up, tmp_path):
    def is_valid_for(*hosts):
        return is_good((tmp_path / "data.security/node.pem").read_bytes(), hosts, datetime.datetime.now(datetime.UTC))

    up("--secure", "--host", "127.0.0.2")
    assert not is_valid_for("public")

    settings = up("--host", "127.0.0.2", "--advertise", "public")

    assert is_valid_for("public", "127.0.0.2")
    assert [listener.security_protocol.name for listener in broker_listeners(settings)] == ["SASL_SSL", "SASL_SSL"]


def test_certificate_gets_the_name_of_a_load_balancer(up, tmp_path, capsys):
    words = ["--certificate-name", "balancer:9092", "--certificate-name", "10.0.0.9"]
    assert main(["up", "--data", str(tmp_path / "data"), *words]) == ExitCode.WRONG_USAGE
    assert "applies only to the certificate that --secure generates" in capsys.readouterr().err

    up("--secure", *words)

    certificate = (tmp_path / "data.security/node.pem").read_bytes()
    assert is_good(certificate, ["balancer", "10.0.0.9", "localhost"], datetime.datetime.now(datetime.UTC))


def test_node_on_loopback_warns_of_a_remote_advertised_address(up, capsys):
    up("--advertise", "public")

    assert "listens only on loopback" in capsys.readouterr().err


def test_own_listeners_conflict_with_the_option(tmp_path, capsys):
    words = ["--data", str(tmp_path), "--port", str(free_port()), "--advertise", "public", "--set", "advertised.listeners=PLAINTEXT://a:1"]

    assert main(["up", *words]) == ExitCode.WRONG_USAGE
    assert "advertised.listeners conflicts" in capsys.readouterr().err
