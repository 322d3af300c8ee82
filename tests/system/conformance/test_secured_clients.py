"""Every third-party client, and our own, at listeners with TLS: by a password (SCRAM), by a certificate, and by a token; and what
it says when something is wrong. One node has a listener for each case, and a provider beside it issues the tokens.
"""

from __future__ import annotations

import asyncio
import base64
import json
import os
import ssl
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import asdict, dataclass, replace
from functools import partial
from pathlib import Path
from typing import Final, NoReturn
from unittest.mock import patch
from urllib.parse import parse_qs

import aiokafka  # type: ignore[import-untyped]
import aiokafka.abc  # type: ignore[import-untyped]
import confluent_kafka
import kafka  # type: ignore[import-untyped]
import kafka.net.sasl.oauth  # type: ignore[import-untyped]
import pytest
from joserfc import jwt
from joserfc.jwk import ECKey, KeySet

from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.consumer import Consumer
from odradek.client.producer.producer import Producer
from tests.broker.authentication.secured_node import addresses, jaas, secured_settings
from tests.connect.scripted_http import Answer, Asked, ScriptedServer
from tests.support import tool_server
from tests.support.certificates import Authority
from tests.support.node_in_process import NodeInProcess
from tests.support.polling import Deadline
from tests.support.shell_line import run_line
from tests.system.conformance.clients import toolchain
from tests.system.conformance.clients.java_tools import CONSOLE_CONSUMER, CONSOLE_PRODUCER
from tests.system.conformance.clients.json_lines_process import Json, JsonLinesProcess

LISTENERS: Final = ("PLAINTEXT", "SASL_SSL", "SSL", "EXPIRED", "ELSEWHERE")
WAIT_S: Final = 20
KINDS: Final = ("password", "certificate", "token")
VALUE: Final = "heard"
CLIENT: Final = "etl"
CLIENT_SECRET: Final = "another secret"


@dataclass(frozen=True, slots=True)
class Way:
    """Where a client goes, whom it trusts and what it shows; the last of what is not empty decides how it logs in."""

    address: str
    authority: str
    certificate: str = ""
    user: str = ""
    password: str = ""
    token: str = ""
    # Where who fetches the token itself gets it for `CLIENT` and its secret.
    provider: str = ""

    @property
    def protocol(self) -> str:
        return "SASL_SSL" if self.user or self.token else "SSL"

    @property
    def mechanism(self) -> str:
        return "OAUTHBEARER" if self.token else "SCRAM-SHA-256"


Talk = Callable[[Way, str], str]


def issued(token: str, asked: Asked) -> Answer:
    """What a provider says to a client that wants a token (RFC 6749, section 4.4)."""
    secret = base64.b64encode(f"{CLIENT}:{CLIENT_SECRET}".encode()).decode()
    is_wanted = parse_qs(asked.body.decode())["grant_type"] == ["client_credentials"]
    if asked.headers.get("authorization") != f"Basic {secret}" or not is_wanted:
        return Answer(401, {"error": "invalid_client"})
    token_response = {"access_token": token, "token_type": "Bearer", "expires_in": 600}
    return Answer(content=token_response, headers={"Content-Type": "application/json"})


@pytest.fixture(scope="module")
def ways(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Mapping[str, Way]]:
    directory, authority = tmp_path_factory.mktemp("secured"), Authority()
    trusted = authority.write(directory / "trusted.pem")
    provider = ECKey.generate_key("P-256", {"kid": "provider", "use": "sig"})
    (directory / "keys.json").write_text(json.dumps(KeySet([provider]).as_dict(private=False)))
    (directory / "secret").write_text("a secret")
    now = int(time.time())
    token = jwt.encode({"alg": "ES256", "kid": "provider"}, {"sub": "alice", "iss": "provider", "iat": now, "exp": now + 600}, provider)
    settings = secured_settings(LISTENERS) | {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL,SSL:SSL,EXPIRED:SSL,ELSEWHERE:SSL,CONTROLLER:PLAINTEXT",
        "sasl.enabled.mechanisms": "SCRAM-SHA-256,OAUTHBEARER",
        "sasl.oauthbearer.jwks.endpoint.url": (directory / "keys.json").as_uri(),
        "sasl.oauthbearer.expected.issuer": "provider",
        "ssl.keystore.location": authority.issue().write(directory / "node.pem"),
        "ssl.truststore.location": trusted,
        "listener.name.ssl.ssl.client.auth": "required",
        "listener.name.expired.ssl.keystore.location": authority.issue(days=-1).write(directory / "expired.pem"),
        "listener.name.elsewhere.ssl.keystore.location": authority.issue(host="example.org").write(directory / "elsewhere.pem"),
        "group.initial.rebalance.delay.ms": "0",
    }
    settings = {name: value for name, value in settings.items() if "plain" not in name.split(".")}
    with ScriptedServer(partial(issued, token)) as tokens, NodeInProcess(settings) as node:
        at = addresses(node, LISTENERS)
        assert run_line(f"odradek user create alice -b {at['PLAINTEXT']} --password-file {directory}/secret").code == 0
        # Some clients create no topic by writing to it.
        topics = " ".join(f"{talk.__name__}-{kind}" for talk in CLIENTS for kind in KINDS)
        assert run_line(f"odradek topic create refused {topics} -b {at['PLAINTEXT']}").code == 0
        yield {
            "password": Way(at["SASL_SSL"], trusted, user="alice", password="a secret"),
            "certificate": Way(at["SSL"], trusted, certificate=authority.issue("alice").write(directory / "alice.pem")),
            "token": Way(at["SASL_SSL"], trusted, token=token, provider=tokens.url),
            "EXPIRED": Way(at["EXPIRED"], trusted),
            "ELSEWHERE": Way(at["ELSEWHERE"], trusted),
        }


def librdkafka_settings(way: Way) -> dict[str, str]:
    settings = {"bootstrap.servers": way.address, "security.protocol": way.protocol, "ssl.ca.location": way.authority}
    if way.certificate:
        settings |= {"ssl.certificate.location": way.certificate, "ssl.key.location": way.certificate}
    if way.user:
        settings |= {"sasl.username": way.user, "sasl.password": way.password}
    return settings | ({"sasl.mechanism": way.mechanism} if way.protocol == "SASL_SSL" else {})


def by_librdkafka(way: Way, topic: str) -> str:
    errors: list[str] = []
    settings: dict[str, object] = {**librdkafka_settings(way), "error_cb": lambda error: errors.append(str(error))}
    if way.token:
        settings["oauth_cb"] = lambda _: (way.token, time.time() + 600)
    producer = confluent_kafka.Producer(settings)
    producer.produce(topic, VALUE.encode(), partition=0)
    deadline = Deadline()
    while producer.flush(0.1) and deadline.is_ahead:
        if errors:
            producer.purge()
            raise ConnectionError("; ".join(errors))
    consumer = confluent_kafka.Consumer({**settings, "group.id": "librdkafka"})
    consumer.assign([confluent_kafka.TopicPartition(topic, 0, 0)])
    message = consumer.poll(WAIT_S)
    consumer.close()
    assert message is not None
    return (message.value() or b"").decode()


def by_odradek(way: Way, topic: str) -> str:
    login: dict[str, object] = {"security.protocol": way.protocol, "ssl.truststore.location": way.authority}
    if way.certificate:
        login["ssl.keystore.location"] = way.certificate
    if way.protocol == "SASL_SSL":
        login["sasl.mechanism"] = way.mechanism
    if way.user:
        login |= {"sasl.username": way.user, "sasl.password": way.password}
    if way.token:
        login |= {
            "sasl.oauthbearer.token.endpoint.url": way.provider,
            "sasl.oauthbearer.client.credentials.client.id": CLIENT,
            "sasl.oauthbearer.client.credentials.client.secret": CLIENT_SECRET,
        }

    async def talk() -> str:
        async with Producer(way.address, login) as producer:
            await producer.send(topic, VALUE, partition=0)
        async with Consumer(way.address, {**login, "auto.offset.reset": "earliest"}) as consumer:
            await consumer.assign([TopicPartition(topic, 0)])
            records = await consumer.get_many(timeout_s=WAIT_S)
            return bytes(records[0].value or b"").decode()

    return asyncio.run(asyncio.wait_for(talk(), 2 * WAIT_S))


def by_kcat(way: Way, topic: str) -> str:
    settings, environment = librdkafka_settings(way), dict(os.environ)
    if way.protocol == "SASL_SSL":
        # Debian's kcat can do neither with the librdkafka 2.0 that comes with it (see FINDINGS.md), and both with a newer one.
        [library] = Path(confluent_kafka.__file__).parents[1].glob("confluent_kafka.libs/librdkafka-*.so*")
        environment["LD_PRELOAD"] = str(library)
    if way.token:
        settings |= {
            "sasl.oauthbearer.method": "oidc",
            "sasl.oauthbearer.token.endpoint.url": way.provider,
            "sasl.oauthbearer.client.id": CLIENT,
            "sasl.oauthbearer.client.secret": CLIENT_SECRET,
        }
    options = [part for name, value in settings.items() for part in ("-X", f"{name}={value}")]

    def run(*words: str, given: str = "") -> str:
        command = ["kcat", *options, "-t", topic, "-p", "0", *words]
        ran = subprocess.run(command, input=given, capture_output=True, text=True, timeout=WAIT_S, env=environment)
        if ran.returncode:
            raise ConnectionError(ran.stderr)
        return ran.stdout

    run("-P", "-X", f"message.timeout.ms={WAIT_S * 1000}", given=VALUE)
    return run("-C", "-o", "beginning", "-c", "1", "-q").strip()


class Bearer(kafka.net.sasl.oauth.AbstractTokenProvider, aiokafka.abc.AbstractTokenProvider):  # type: ignore[misc]
    """Has a token for two libraries; one of them waits for it."""

    def __init__(self, token: str, *, is_awaited: bool) -> None:
        self._token = token
        self._is_awaited = is_awaited

    def token(self) -> object:
        return asyncio.sleep(0, self._token) if self._is_awaited else self._token


def python_login(way: Way, *, is_awaited: bool) -> dict[str, object]:
    login: dict[str, object] = {"bootstrap_servers": way.address, "security_protocol": way.protocol}
    if way.protocol == "SASL_SSL":
        login |= {"sasl_mechanism": way.mechanism}
    if way.user:
        login |= {"sasl_plain_username": way.user, "sasl_plain_password": way.password}
    if way.token:
        login["sasl_oauth_token_provider"] = Bearer(way.token, is_awaited=is_awaited)
    context = ssl.create_default_context(cafile=way.authority)
    if way.certificate:
        context.load_cert_chain(way.certificate)
    return login | {"ssl_context": context}


def by_kafka_python(way: Way, topic: str) -> str:
    login = python_login(way, is_awaited=False)
    producer = kafka.KafkaProducer(**login)
    producer.send(topic, VALUE.encode(), partition=0).get(WAIT_S)
    producer.close()
    consumer = kafka.KafkaConsumer(topic, auto_offset_reset="earliest", consumer_timeout_ms=WAIT_S * 1000, **login)
    value: bytes = next(consumer).value
    consumer.close()
    return value.decode()


def by_aiokafka(way: Way, topic: str) -> str:
    async def talk() -> str:
        login = python_login(way, is_awaited=True)
        async with aiokafka.AIOKafkaProducer(**login) as producer:
            await producer.send_and_wait(topic, VALUE.encode(), partition=0)
        async with aiokafka.AIOKafkaConsumer(topic, auto_offset_reset="earliest", **login) as consumer:
            value: bytes = (await consumer.getone()).value
            return value.decode()

    return asyncio.run(asyncio.wait_for(talk(), WAIT_S))


def by_process(command: list[str], way: Way, topic: str) -> JsonLinesProcess:
    """A client in another language that has written the value."""
    with patch.dict(os.environ, {"KAFKA_SECURITY": json.dumps(asdict(way))}):
        client = JsonLinesProcess([*command, way.address])
    message: Json = {"key": None, "value": base64.b64encode(VALUE.encode()).decode(), "timestamp_ms": None, "headers": []}
    client.ask("write", topic=topic, partition=0, messages=[message], codec="none", acks=-1, is_idempotent=False)
    return client


def written_and_read(command: list[str], way: Way, topic: str) -> str:
    client = by_process(command, way, topic)
    client.send({"op": "read", "topic": topic, "partition": 0, "start": {"kind": "beginning"}, "count": 1})
    assert client.response() == {"positioned": True}
    client.send({"op": "continue"})
    messages = client.result(client.response())
    client.close()
    assert isinstance(messages, list)
    assert isinstance(messages[0], dict)
    return base64.b64decode(str(messages[0]["value"])).decode()


def by_franz_go(way: Way, topic: str) -> str:
    return written_and_read([str(toolchain.franz_go_program())], way, topic)


def by_kafkajs(way: Way, topic: str) -> str:
    return written_and_read(toolchain.kafkajs_command(), way, topic)


def by_sarama(way: Way, topic: str) -> str:
    """What it has written, a member of a group sees; its program tells offsets alone."""
    client = by_process([str(toolchain.sarama_program())], way, topic)
    client.ask("group_join", group=f"{topic}-readers", topic=topic)
    deadline = Deadline()
    while "[[0, 0]]" not in (polled := json.dumps(client.ask("group_poll"))):
        assert deadline.is_ahead, polled
    client.ask("group_leave")
    client.close()
    return VALUE


def by_java(way: Way, topic: str) -> str:
    settings = {"security.protocol": way.protocol, "ssl.truststore.type": "PEM", "ssl.truststore.location": way.authority}
    if way.certificate:
        settings |= {"ssl.keystore.type": "PEM", "ssl.keystore.location": way.certificate}
    if way.user:
        login = jaas("scram.ScramLoginModule", username=way.user, password=way.password)
        settings |= {"sasl.mechanism": way.mechanism, "sasl.jaas.config": login}
    if way.token:
        settings |= {
            "sasl.mechanism": way.mechanism,
            "sasl.jaas.config": jaas("oauthbearer.OAuthBearerLoginModule"),
            "sasl.login.callback.handler.class": "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler",
            "sasl.oauthbearer.token.endpoint.url": way.provider,
            "sasl.oauthbearer.client.credentials.client.id": CLIENT,
            "sasl.oauthbearer.client.credentials.client.secret": CLIENT_SECRET,
        }
    # Java asks no other address for a token.
    allowed = {"org.apache.kafka.sasl.oauthbearer.allowed.urls": way.provider}
    options = ["--bootstrap-server", way.address, "--topic", topic]
    options += [part for name, value in settings.items() for part in ("--command-property", f"{name}={value}")]
    java = tool_server.shared()
    written = java.run(
        CONSOLE_PRODUCER, [*options, "--max-block-ms", str(WAIT_S * 1000)], standard_input=VALUE.encode(), properties=allowed
    )
    if "Exception" in written.errors:
        raise ConnectionError(written.errors)
    return java.run(
        CONSOLE_CONSUMER, [*options, "--from-beginning", "--max-messages", "1", "--timeout-ms", str(WAIT_S * 1000)]
    ).text.strip()


CLIENTS: Final[Mapping[Talk, Callable[[], str | None]]] = {
    by_odradek: toolchain.nothing_missing,
    by_librdkafka: toolchain.nothing_missing,
    by_kafka_python: toolchain.nothing_missing,
    by_aiokafka: toolchain.nothing_missing,
    by_kcat: toolchain.missing_kcat,
    by_franz_go: toolchain.missing_franz_go,
    by_sarama: toolchain.missing_sarama,
    by_kafkajs: toolchain.missing_kafkajs,
    by_java: toolchain.missing_java_tools,
}


def name_of(part: object) -> str:
    return getattr(part, "__name__", str(part))


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("talk", CLIENTS, ids=name_of)
def test_client_writes_and_reads_when_it_shows_what_the_listener_wants(
    ways: Mapping[str, Way], talk: Talk, kind: str, absent: Callable[[str], NoReturn]
) -> None:
    if reason := CLIENTS[talk]():
        absent(reason)

    assert talk(ways[kind], f"{talk.__name__}-{kind}") == VALUE


@pytest.mark.parametrize(
    ("kind", "talk", "sentence"),
    [
        ("password", by_librdkafka, "Authentication failed"),
        ("password", by_sarama, "Authentication failed"),
        ("password", by_kafkajs, "Authentication failed"),
        ("password", by_java, "failed authentication"),
        ("EXPIRED", by_sarama, "certificate has expired"),
        ("EXPIRED", by_kafkajs, "certificate has expired"),
        ("ELSEWHERE", by_sarama, r"cannot validate certificate for 127\.0\.0\.1"),
        ("ELSEWHERE", by_kafkajs, "does not match certificate"),
    ],
    ids=name_of,
)
def test_client_says_what_is_wrong(
    ways: Mapping[str, Way], kind: str, talk: Talk, sentence: str, absent: Callable[[str], NoReturn]
) -> None:
    if reason := CLIENTS[talk]():
        absent(reason)
    way = replace(ways[kind], password="wrong") if kind == "password" else ways[kind]

    with pytest.raises(Exception, match=sentence):
        talk(way, "refused")
