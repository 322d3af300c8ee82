"""Clients that a node with TLS, logins and access control does not let in, and which setting the doctor names to each."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest

from tests.broker.authentication.secured_node import addresses, jaas
from tests.support.certificates import Authority
from tests.support.node_in_process import NodeInProcess
from tests.support.shell_line import run_line

LISTENERS = ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL", "EXPIRED", "ELSEWHERE", "MUTUAL")
PASSWORD = "secret"
TLS = {"security.protocol": "SSL", "ssl.truststore.location": "trusted.pem"}
LOGIN = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "anna", "sasl.password": PASSWORD}

WELL = """\
ok    HERE accepts this client
ok    broker 1 advertises HERE, which can be reached
ok    the cluster doctors has 1 broker
ok    all partitions of 0 topics have leaders
ok    consumer groups have a coordinator
ok    the clocks agree
all is well: a client can work with this cluster
"""


@pytest.fixture(scope="module")
def directory(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("certificates")


@pytest.fixture(scope="module")
def at(directory: Path) -> Iterator[Mapping[str, str]]:
    """The addresses of one node with a listener for each trouble."""
    authority = Authority()
    trusted = authority.write(directory / "trusted.pem")
    settings = {
        "listeners": ",".join(f"{name}://127.0.0.1:0" for name in (*LISTENERS, "CONTROLLER")),
        "listener.security.protocol.map": ",".join(f"{name}:{name if name.endswith(('PLAINTEXT', 'SSL')) else 'SSL'}" for name in LISTENERS)
        + ",CONTROLLER:PLAINTEXT",
        "inter.broker.listener.name": "PLAINTEXT",
        "ssl.keystore.location": authority.issue().write(directory / "own.pem"),
        "ssl.truststore.location": trusted,
        "listener.name.elsewhere.ssl.keystore.location": authority.issue(host="kafka.example").write(directory / "elsewhere.pem"),
        "listener.name.mutual.ssl.client.auth": "required",
        "sasl.enabled.mechanisms": "PLAIN",
        **{
            f"listener.name.{name}.plain.sasl.jaas.config": jaas("plain.PlainLoginModule", user_anna=PASSWORD)
            for name in ("sasl_plaintext", "sasl_ssl")
        },
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:anna",
        "transaction.state.log.replication.factor": "1",
    }
    # This one needs a separate node, because `doctor` reports an expired certificate of any listener.
    expired = {"listener.name.expired.ssl.keystore.location": authority.issue(days=-1).write(directory / "expired.pem")}
    with NodeInProcess(settings) as node, NodeInProcess(settings | expired) as other:
        yield {**addresses(node, LISTENERS), "EXPIRED": addresses(other, LISTENERS)["EXPIRED"]}


@pytest.fixture(autouse=True)
def home(directory: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Contexts of the test alone, and certificates in the working directory."""
    monkeypatch.chdir(directory)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))


def examined(address: str, settings: Mapping[str, str]) -> tuple[int, str]:
    """What the doctor says to a client with these settings, and the exit code."""
    given = " ".join(f"--set {name}={value}" for name, value in settings.items())
    assert run_line(f"odradek context add tried -b {address} {given}").code == 0
    ran = run_line("odradek doctor --context tried --timeout 20s")
    return ran.code, (re.sub(r"the cluster \S+", "the cluster doctors", ran.out + ran.err)).replace(address, "HERE")


@pytest.mark.parametrize(
    ("listener", "settings", "what", "help_line"),
    [
        ("SSL", {}, "speaks TLS", "set security.protocol to SSL"),
        (
            "SASL_SSL",
            {},
            "speaks TLS and requires authentication with PLAIN",
            "set security.protocol to SASL_SSL, sasl.mechanism to PLAIN, and",
        ),
        (
            "SASL_SSL",
            TLS,
            "requires authentication with PLAIN",
            "set security.protocol to SASL_SSL, sasl.mechanism to PLAIN, and sasl.username",
        ),
        ("PLAINTEXT", TLS, "does not speak TLS", "set security.protocol to PLAINTEXT"),
        ("PLAINTEXT", LOGIN, "does not use SASL", "set security.protocol to PLAINTEXT"),
        (
            "SSL",
            {"security.protocol": "SSL"},
            "has a certificate that this client does not accept: self-signed",
            "set ssl.truststore.location",
        ),
        ("EXPIRED", TLS, "has a certificate that this client does not accept: certificate has expired", "renew the broker's certificate ("),
        (
            "ELSEWHERE",
            TLS,
            "has a certificate that this client does not accept: IP address mismatch",
            "use a host name that is in the certificate, add",
        ),
        ("MUTUAL", TLS, "requires a trusted client", "set ssl.keystore.location"),
        (
            "SASL_PLAINTEXT",
            LOGIN | {"sasl.password": "x"},
            "failed to authenticate this client: Authentication failed",
            "check sasl.username and",
        ),
        (
            "SASL_PLAINTEXT",
            LOGIN | {"sasl.mechanism": "SCRAM-SHA-256"},
            "supports the SASL mechanism PLAIN, not SCRAM",
            "set sasl.mechanism to PLAIN",
        ),
    ],
)
def test_client_that_does_not_get_in_reads_which_setting_to_change(
    listener: str, settings: Mapping[str, str], what: str, help_line: str, at: Mapping[str, str]
) -> None:
    code, printed = examined(at[listener], settings)

    assert printed.startswith(f"BAD   HERE {what}")
    assert f"\n      help: {help_line}" in printed
    assert code == 1


@pytest.mark.parametrize("listener", ["SSL", "SASL_PLAINTEXT"])
def test_command_that_was_hung_up_on_names_the_doctor(listener: str, at: Mapping[str, str]) -> None:
    ran = run_line(f"odradek topic list -b {at[listener]}")

    assert ran.err.endswith(f"\n  help: it may require TLS or SASL: check with `odradek doctor -b {at[listener]}`\n")


def test_client_without_rights_reads_who_gives_them(at: Mapping[str, str]) -> None:
    code, printed = examined(at["PLAINTEXT"], {})

    assert "BAD   this client has no permissions: it can describe no topic and cannot use a consumer group\n" in printed
    assert "odradek acl create --user NAME --read TOPIC --read group:ID" in printed
    assert code == 1


def test_client_with_the_right_settings_gets_in(at: Mapping[str, str]) -> None:
    assert examined(at["SASL_SSL"], LOGIN | TLS | {"security.protocol": "SASL_SSL"}) == (0, WELL)


def test_doctor_with_the_right_settings_causes_no_warning_at_the_broker(at: Mapping[str, str], caplog: pytest.LogCaptureFixture) -> None:
    with caplog.at_level("WARNING"):
        examined(at["SASL_SSL"], LOGIN | TLS | {"security.protocol": "SASL_SSL"})

    about_listener = [record for record in caplog.records if getattr(record, "listener", None) == "SASL_SSL"]
    assert [(record.msg, getattr(record, "reason", "")) for record in about_listener] == []
