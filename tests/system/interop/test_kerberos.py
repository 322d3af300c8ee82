"""Listeners that take tickets of Kerberos, from a server of this test on loopback.

Ours with our client and with a tool of Apache Kafka, and our client at a listener of Apache Kafka.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

import pytest

from odradek.client.admin.admin import Admin
from odradek.client.errors import ClientError
from odradek.client.producer.producer import Producer
from tests.support import reference_kafka
from tests.support.kerberos_realm import REALM, SERVICE, USER, Realm, make_realm
from tests.support.node_in_process import NodeInProcess
from tests.support.odradek_node import free_port
from tests.support.reference_kafka import ReferenceNode

pytest.importorskip("gssapi")

WAIT_S: Final = 30
SETTINGS: Final = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "GSSAPI"}
PROTOCOLS: Final = "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"


@pytest.fixture(scope="module")
def realm(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Realm]:
    with make_realm(tmp_path_factory.mktemp("kerberos")) as made:
        yield made


@pytest.fixture
def known_realm(realm: Realm, monkeypatch: pytest.MonkeyPatch) -> Realm:
    """The realm, which this process knows too."""
    for name, value in realm.environment.items():
        monkeypatch.setenv(name, value)
    return realm


def node_settings(realm: Realm) -> dict[str, str]:
    return {
        "listener.security.protocol.map": PROTOCOLS,
        "sasl.enabled.mechanisms": "GSSAPI",
        "sasl.kerberos.service.name": "kafka",
        "sasl.kerberos.principal.to.local.rules": "RULE:[1:$1]/U,DEFAULT",
        "listener.name.sasl_plaintext.gssapi.sasl.jaas.config": realm.login_module(SERVICE),
        "delegation.token.secret.key": "of the test",
        # The node logs in at itself, too.
        "security.inter.broker.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism.inter.broker.protocol": "GSSAPI",
    }


async def write(address: str, settings: Mapping[str, str] = SETTINGS) -> int | None:
    async with Producer(address, {**settings, "max.block.ms": 5_000}) as producer:
        return (await producer.send("tickets", "one")).offset


def test_node_lets_in_who_has_a_ticket_by_the_name_of_its_rules(known_realm: Realm, monkeypatch: pytest.MonkeyPatch) -> None:
    by_keytab = SETTINGS | {"sasl.jaas.config": known_realm.login_module(f"{USER}@{REALM}")}
    # A ticket is for a name: clients must not be told 127.0.0.1.
    at = f"localhost:{free_port()}"
    own = {"listeners": f"SASL_PLAINTEXT://{at},CONTROLLER://localhost:0", "advertised.listeners": f"SASL_PLAINTEXT://{at}"}
    with NodeInProcess(node_settings(known_realm) | own):

        async def owner() -> str:
            async with Admin(at, SETTINGS) as admin:
                return (await admin.tokens.create()).owner

        assert (asyncio.run(write(at)), asyncio.run(owner())) == (0, "User:ANNA")
        monkeypatch.setenv("KRB5CCNAME", f"FILE:{known_realm.directory}/none")
        monkeypatch.setenv("KRB5_CLIENT_KTNAME", str(known_realm.directory / "none.keytab"))
        assert asyncio.run(write(at, by_keytab)) == 1
        with pytest.raises(ClientError, match="Kerberos authentication to kafka/localhost failed"):
            asyncio.run(write(at))
        _check_tool_of_kafka(at, known_realm)


def _check_tool_of_kafka(at: str, realm: Realm) -> None:
    if reason := reference_kafka.missing_reason():
        pytest.skip(reason)
    login = realm.directory / "client.properties"
    module = realm.login_module(f"{USER}@{REALM}")
    login.write_text(
        f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=GSSAPI\nsasl.kerberos.service.name=kafka\nsasl.jaas.config={module}\n"
    )
    options = reference_kafka.short_run("-Xmx256m", f"-Djava.security.krb5.conf={realm.configuration}")
    listed = reference_kafka.run_tool(
        "org.apache.kafka.tools.TopicCommand",
        ["--bootstrap-server", at, "--command-config", str(login), "--list"],
        java_options=options,
    )
    assert (listed.text.split(), listed.exit_code) == (["tickets"], 0), listed.errors


def test_client_is_let_in_by_apache_kafka_with_its_ticket(known_realm: Realm, tmp_path: Path) -> None:
    if reason := reference_kafka.missing_reason():
        pytest.skip(reason)
    plain, safe, controller = (f"localhost:{free_port()}" for _ in range(3))
    listeners = f"PLAINTEXT://{plain},SASL_PLAINTEXT://{safe},CONTROLLER://{controller}"
    settings = {
        "listeners": listeners,
        "advertised.listeners": listeners,
        "controller.quorum.bootstrap.servers": controller,
        "listener.security.protocol.map": PROTOCOLS,
        "sasl.enabled.mechanisms": "GSSAPI",
        "sasl.kerberos.service.name": "kafka",
        "listener.name.sasl_plaintext.gssapi.sasl.jaas.config": known_realm.login_module(SERVICE),
    }
    options = reference_kafka.short_run("-Xms384m", "-Xmx768m", f"-Djava.security.krb5.conf={known_realm.configuration}")
    node = ReferenceNode(tmp_path, settings, java_options=options)
    node.start()
    try:
        assert asyncio.run(asyncio.wait_for(write(safe), WAIT_S)) == 0
    finally:
        node.stop()
