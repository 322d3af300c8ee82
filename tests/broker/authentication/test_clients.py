"""Clients of Python at our listeners with TLS and SASL, each by its own library: they are let in, or told why not."""

from __future__ import annotations

import asyncio
import socket
import ssl
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from datetime import timedelta
from pathlib import Path
from typing import Any, Final

import aiokafka  # type: ignore[import-untyped]
import confluent_kafka
import kafka  # type: ignore[import-untyped]
import pytest

from odradek.base.identifiers import TopicPartition
from odradek.cli.main import main
from odradek.client import Admin, CredentialsRejected
from odradek.client.consumer.consumer import Consumer
from odradek.client.errors import ClientError
from odradek.client.producer.producer import Producer
from tests.broker.authentication.secured_node import PASSWORD, addresses, secured_settings
from tests.support.certificates import Authority
from tests.support.node_in_process import NodeInProcess
from tests.support.polling import wait_until

WAIT_S = 30
HOUR: Final = timedelta(hours=1)
PROTOCOLS = ("SASL_PLAINTEXT", "SASL_SSL", "SSL")


@dataclass(frozen=True, slots=True)
class Way:
    """How a client comes in, and whom it trusts."""

    address: str
    protocol: str
    trusted: str
    password: str = PASSWORD
    patience_ms: int = 30_000


Talk = Callable[[Way, str], str]


@pytest.fixture(scope="module")
def ways(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Way]]:
    """A way for each protocol."""
    directory, authority = tmp_path_factory.mktemp("tls"), Authority()
    settings = secured_settings(PROTOCOLS) | {"ssl.keystore.location": authority.issue().write(directory / "own.pem")}
    trusted = authority.write(directory / "trusted.pem")
    with NodeInProcess(settings) as node:
        yield {protocol: Way(address, protocol, trusted) for protocol, address in addresses(node, PROTOCOLS).items()}


def by_odradek(way: Way, topic: str) -> str:
    login: dict[str, object] = {"security.protocol": way.protocol, "ssl.truststore.location": way.trusted}
    if way.protocol.startswith("SASL"):
        login |= {"sasl.mechanism": "PLAIN", "sasl.username": "anna", "sasl.password": way.password}

    async def talk() -> str:
        async with Producer(way.address, {**login, "max.block.ms": way.patience_ms}) as producer:
            await producer.send(topic, "heard", partition=0)
        async with Consumer(way.address, {**login, "auto.offset.reset": "earliest"}) as consumer:
            await consumer.assign([TopicPartition(topic, 0)])
            records = await consumer.get_many(timeout_s=WAIT_S)
            return bytes(records[0].value or b"").decode()

    return asyncio.run(talk())


def by_confluent(way: Way, topic: str) -> str:
    errors: list[str] = []
    login = {
        "bootstrap.servers": way.address,
        "security.protocol": way.protocol,
        "ssl.ca.location": way.trusted,
        "sasl.mechanism": "PLAIN",
        "sasl.username": "anna",
        "sasl.password": way.password,
        "error_cb": lambda error: errors.append(str(error)),
    }
    producer = confluent_kafka.Producer(login)
    producer.produce(topic, b"heard", partition=0)
    for _ in range(10 * WAIT_S):
        if producer.flush(0.1) == 0:
            break
        if errors:
            producer.purge()
            raise ClientError("; ".join(errors))
    consumer = confluent_kafka.Consumer({**login, "group.id": "readers", "auto.offset.reset": "earliest"})
    consumer.assign([confluent_kafka.TopicPartition(topic, 0, 0)])
    message = consumer.poll(WAIT_S)
    consumer.close()
    assert message is not None
    value = message.value()
    return (value if isinstance(value, bytes) else b"").decode()


def by_kafka_python(way: Way, topic: str) -> str:
    login = {
        "bootstrap_servers": way.address,
        "security_protocol": way.protocol,
        "ssl_cafile": way.trusted,
        "sasl_mechanism": "PLAIN",
        "sasl_plain_username": "anna",
        "sasl_plain_password": way.password,
    }
    producer = kafka.KafkaProducer(**login)
    producer.send(topic, b"heard", partition=0).get(WAIT_S)
    producer.close()
    consumer = kafka.KafkaConsumer(topic, auto_offset_reset="earliest", consumer_timeout_ms=WAIT_S * 1000, **login)
    value: bytes = next(consumer).value
    consumer.close()
    return value.decode()


def by_aiokafka(way: Way, topic: str) -> str:
    context = ssl.create_default_context(cafile=way.trusted) if way.protocol.endswith("SSL") else None

    async def talk() -> str:
        producer = aiokafka.AIOKafkaProducer(
            bootstrap_servers=way.address,
            security_protocol=way.protocol,
            ssl_context=context,
            sasl_mechanism="PLAIN",
            sasl_plain_username="anna",
            sasl_plain_password=way.password,
        )
        try:
            await producer.start()
            await producer.send_and_wait(topic, b"heard", partition=0)
        finally:
            await producer.stop()
        return "heard"

    return asyncio.run(talk())


@pytest.mark.parametrize(
    ("protocol", "talk"),
    [
        ("SASL_SSL", by_odradek),
        ("SASL_SSL", by_confluent),
        ("SASL_SSL", by_kafka_python),
        ("SASL_SSL", by_aiokafka),
        ("SASL_PLAINTEXT", by_kafka_python),
        ("SSL", by_aiokafka),
    ],
)
def test_client_is_let_in_when_it_has_what_the_listener_wants(ways: dict[str, Way], talk: Talk, protocol: str) -> None:
    assert talk(ways[protocol], f"{protocol}-{talk.__name__}") == "heard"


def test_producer_reports_a_wrong_password_without_waiting_for_max_block_ms(ways):
    settings = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "anna", "sasl.password": "wrong"}

    async def produce():
        async with Producer(ways["SASL_PLAINTEXT"].address, settings) as producer:
            for call in (
                lambda: producer.send("denied", "x"),
                lambda: producer.send_many("denied", ["x"]),
                lambda: producer.partitions("denied"),
            ):
                with pytest.raises(CredentialsRejected, match="Authentication failed"):
                    await call()

    asyncio.run(produce())


WRONG = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "anna", "sasl.password": "wrong"}


@pytest.mark.parametrize("kind", ["admin", "assigned", "classic", "consumer", "transactional"])
def test_other_clients_report_a_wrong_password_without_a_timeout(ways, kind):
    address = ways["SASL_PLAINTEXT"].address

    async def use():
        if kind == "admin":
            async with Admin(address, WRONG) as admin:
                await admin.describe_cluster()
        elif kind == "transactional":
            async with Producer(address, WRONG | {"transactional.id": "denied"}):
                pass
        else:
            group = {} if kind == "assigned" else {"group.id": "denied", "group.protocol": kind}
            async with Consumer(address, WRONG | group) as consumer:
                await (consumer.subscribe(["denied"]) if group else consumer.assign([TopicPartition("denied", 0)]))
                await consumer.get_many(timeout_s=WAIT_S)

    with pytest.raises(ClientError, match="Authentication failed") as caught:
        asyncio.run(use())
    assert any(isinstance(one, CredentialsRejected) for one in (caught.value, caught.value.__cause__))


@pytest.mark.parametrize(
    "words", ["topic list", "group list", "consume denied", "consume denied --group g", "generate orders --to denied -n 1"]
)
def test_commands_report_a_wrong_password_without_a_timeout(ways, words, tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    (tmp_path / "client").write_text("\n".join(map("=".join, WRONG.items())))
    assert main(["context", "add", "wrong", "-b", ways["SASL_PLAINTEXT"].address, "--config", str(tmp_path / "client")]) == 0
    capsys.readouterr()
    assert main([*words.split(), "--context", "wrong"]) != 0
    message = capsys.readouterr().err
    assert "Authentication failed" in message
    assert "within" not in message


# The others log what they were told, and say something else.
@pytest.mark.parametrize("talk", [by_odradek, by_confluent], ids=lambda talk: talk.__name__)
def test_client_is_told_when_its_password_is_wrong(ways: dict[str, Way], talk: Talk) -> None:
    way = ways["SASL_PLAINTEXT"]

    with pytest.raises(Exception, match=r"(?i)authentication"):
        talk(replace(way, password="wrong", patience_ms=2_500), f"{talk.__name__}-refused")


@pytest.mark.parametrize(
    ("made", "client_says", "node_says"),
    [
        (
            {"days": -1},
            "certificate has expired; if it should be valid, compare the clocks",
            "the peer reports that our certificate has expired",
        ),
        # As it looks to a client whose clock is an hour behind, when the certificate was made a moment ago.
        (
            {"begins": HOUR},
            "certificate is not yet valid.*; if it should be valid, compare the clocks",
            "or not be valid yet by the peer's clock",
        ),
        ({"host": "example.org"}, "IP address mismatch", "the peer does not accept our certificate: it may name another host"),
        ({}, "self-signed certificate in certificate chain", "the peer does not trust the CA of our certificate"),
    ],
)
def test_both_sides_say_what_is_wrong_with_a_certificate(
    made: dict[str, Any], client_says: str, node_says: str, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    authority = Authority()
    trusted = (Authority() if "self-signed" in client_says else authority).write(tmp_path / "trusted.pem")
    own = authority.issue(**made).write(tmp_path / "own.pem")
    caplog.set_level("INFO", "odradek.net")

    with NodeInProcess(secured_settings(("SSL",)) | {"ssl.keystore.location": own}) as node:
        assert node.report is not None
        way = Way(node.report.client_addresses[0], "SSL", trusted, patience_ms=2_500)
        with pytest.raises(ClientError, match=client_says):
            by_odradek(way, "refused")
        # asyncio ends such a connection without a word; this client says why.
        context = ssl.create_default_context(cafile=trusted)
        host_name, _, port = way.address.rpartition(":")
        with socket.create_connection((host_name, int(port))) as plain, pytest.raises(ssl.SSLCertVerificationError):
            context.wrap_socket(plain, server_hostname=host_name)

        wait_until(lambda: any(node_says in str(vars(record).get("reason")) for record in caplog.records), repr(node_says))
