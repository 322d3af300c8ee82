"""Our client on Apache Kafka's listeners with TLS and SASL, each mechanism with the right credentials and with wrong ones; and our
administrator there: who may do what, and everything else that only Kafka itself can confirm.
"""

from __future__ import annotations

import asyncio
import base64
import json
import shlex
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

import pytest

from odradek.base.identifiers import TopicPartition
from odradek.cli.main import main
from odradek.client.admin.admin import Admin
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.config_calls import Resource
from odradek.client.admin.core.credential_calls import ScramMechanism
from odradek.client.admin.core.quota_calls import entity
from odradek.client.admin.core.replica_calls import Replica
from odradek.client.admin.core.share_group_calls import ShareStart
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.client.consumer.consumer import Consumer
from odradek.client.errors import BrokerError, ClientError
from odradek.client.producer.producer import Producer
from odradek.config.resource_type import ConfigSource, ResourceType
from odradek.security.acl import Acl, AclFilter, AclOperation, PatternType, Permission, ResourceKind
from tests.support import reference_kafka
from tests.support.metadata_propagation import wait_for_metadata
from tests.support.odradek_node import free_port
from tests.support.polling import TIMEOUT_S, Deadline
from tests.support.reference_kafka import ReferenceNode

LISTENERS: Final = ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL", "CONTROLLER")
PASSWORD: Final = 'the, =cares" of'
MECHANISMS: Final = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER")
WAIT_S: Final = 30


def certificate(directory: Path) -> Path:
    """A key, a certificate for 127.0.0.1 and its authority, in one PEM file that our command has made."""
    assert main(["certificate", "create", "odradek", "--host", "127.0.0.1", "--dir", str(directory)]) == 0
    return directory / "odradek.pem"


def jaas(module: str, **options: str) -> str:
    escaped = {name: value.replace('"', '\\\\"') for name, value in options.items()}
    return f"org.apache.kafka.common.security.{module} required " + " ".join(f'{name}="{value}"' for name, value in escaped.items()) + ";"


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Mapping[str, str], str]]:
    """The address of each listener, and the certificate."""
    reason = reference_kafka.missing_reason()
    if reason:
        pytest.skip(reason)
    directory = tmp_path_factory.mktemp("secure")
    pem = str(certificate(directory))
    addresses = {name: f"127.0.0.1:{free_port()}" for name in LISTENERS}
    listeners = ",".join(f"{name}://{address}" for name, address in addresses.items())
    settings = {
        "listeners": listeners,
        "advertised.listeners": listeners,
        "controller.quorum.bootstrap.servers": addresses["CONTROLLER"],
        "listener.security.protocol.map": ",".join(f"{name}:{'PLAINTEXT' if name == 'CONTROLLER' else name}" for name in LISTENERS),
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": pem,
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": pem,
        "listener.name.ssl.ssl.client.auth": "required",
        "sasl.enabled.mechanisms": ",".join(MECHANISMS),
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS;User:anna",
        "allow.everyone.if.no.acl.found": "true",
        "delegation.token.secret.key": "secret of the test",
        # On a loaded machine, Kafka needs longer than WAIT_S to create 50 partitions for each of these topics.
        "offsets.topic.num.partitions": "1",
        "share.coordinator.state.topic.num.partitions": "1",
    }
    for listener in ("sasl_plaintext", "sasl_ssl"):
        of_listener = f"listener.name.{listener}"
        settings[f"{of_listener}.plain.sasl.jaas.config"] = jaas("plain.PlainLoginModule", user_anna=PASSWORD)
        settings[f"{of_listener}.oauthbearer.sasl.jaas.config"] = jaas(
            "oauthbearer.OAuthBearerLoginModule", unsecuredLoginStringClaim_sub="x"
        )
        for number in ("256", "512"):
            settings[f"{of_listener}.scram-sha-{number}.sasl.jaas.config"] = jaas("scram.ScramLoginModule")
    node = ReferenceNode(directory / "node", settings)
    node.start()
    try:
        asyncio.run(add_user(addresses["PLAINTEXT"]))
        yield addresses, pem
    finally:
        node.stop()


async def add_user(address: str) -> None:
    """`a=b,c` with the password `secret`, for both mechanisms of SCRAM."""
    async with Admin(address) as admin:
        for mechanism in ScramMechanism:
            await admin.users.set_password("a=b,c", "secret", mechanism=mechanism)


def token() -> str:
    """As nobody should take it: signed by nobody."""
    parts = ({"alg": "none"}, {"sub": "anna", "exp": time.time() + 600, "iat": time.time()})
    return ".".join(base64.urlsafe_b64encode(json.dumps(part).encode()).decode().rstrip("=") for part in parts) + "."


async def talk(address: str, settings: Mapping[str, object], topic: str, *, is_token: bool = False) -> list[bytes | None]:
    """Write a record, and read it by a second connection."""
    given = {**settings, "default.api.timeout.ms": 10_000}
    async with Producer(address, {**settings, "max.block.ms": 10_000}, token=token if is_token else None) as producer:
        await producer.send(topic, "heard", partition=0)
    async with Consumer(address, {**given, "auto.offset.reset": "earliest"}, token=token if is_token else None) as consumer:
        await consumer.assign([TopicPartition(topic, 0)])
        return [record.value for record in await consumer.get_many(timeout_s=TIMEOUT_S)]


def test_client_is_let_in_with_every_protocol_and_mechanism(node: tuple[Mapping[str, str], str]) -> None:
    addresses, pem = node
    tls = {"ssl.truststore.location": pem}
    scram = {"sasl.username": "a=b,c", "sasl.password": "secret"}
    cases: dict[str, tuple[str, dict[str, object]]] = {
        "certificate": ("SSL", {**tls, "ssl.keystore.location": pem}),
        "certificate-as-text": ("SSL", {"ssl.truststore.certificates": Path(pem).read_text(), "ssl.keystore.location": pem}),
        "plain": (
            "SASL_SSL",
            {
                **tls,
                "sasl.mechanism": "PLAIN",
                "sasl.jaas.config": jaas("plain.PlainLoginModule", username="anna", password=PASSWORD).replace('\\\\"', '\\"'),
            },
        ),
        "scram-256": ("SASL_PLAINTEXT", {"sasl.mechanism": "SCRAM-SHA-256", **scram}),
        "scram-512": ("SASL_SSL", {**tls, "sasl.mechanism": "SCRAM-SHA-512", **scram}),
        "token": ("SASL_PLAINTEXT", {"sasl.mechanism": "OAUTHBEARER"}),
    }

    async def scenario() -> None:
        for name, (protocol, settings) in cases.items():
            heard = await talk(addresses[protocol], {"security.protocol": protocol, **settings}, name, is_token=name == "token")
            assert heard == [b"heard"], name

    asyncio.run(asyncio.wait_for(scenario(), 3 * WAIT_S))


@pytest.mark.parametrize(
    ("protocol", "settings", "sentence"),
    [
        ("SSL", {}, "certificate is not accepted"),
        ("SASL_PLAINTEXT", {"sasl.mechanism": "PLAIN", "sasl.username": "anna", "sasl.password": "wrong"}, "Invalid username or password"),
        ("SASL_PLAINTEXT", {"sasl.mechanism": "SCRAM-SHA-256", "sasl.username": "a=b,c", "sasl.password": "wrong"}, "invalid credentials"),
    ],
)
def test_wrong_credentials_are_told_at_once(
    node: tuple[Mapping[str, str], str], protocol: str, settings: dict[str, object], sentence: str
) -> None:
    async def scenario() -> None:
        given = {"security.protocol": protocol, "max.block.ms": 1_000, **settings}
        async with Producer(node[0][protocol], given) as producer:
            with pytest.raises(ClientError, match=sentence):
                await producer.send("refused", "x")

    asyncio.run(asyncio.wait_for(scenario(), WAIT_S))


def administer(node: tuple[Mapping[str, str], str], work: Callable[[AdminClient], Awaitable[None]]) -> None:
    """Do `work` as `anna`, who may do everything."""
    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "anna", "sasl.password": PASSWORD}

    async def scenario() -> None:
        async with Admin(node[0]["SASL_PLAINTEXT"], login) as admin:
            await work(admin)

    asyncio.run(asyncio.wait_for(scenario(), WAIT_S))


async def comes(ask: Callable[[], Awaitable[object]], expected: object) -> None:
    """What a broker says is a moment behind what the controller has taken."""
    deadline = Deadline()
    while (found := await ask()) != expected and deadline.is_ahead:
        await asyncio.sleep(0.02)
    assert found == expected


def test_acls_are_made_listed_and_deleted(node: tuple[Mapping[str, str], str]) -> None:
    reading = Acl(
        resource=ResourceKind.TOPIC, name="orders.", pattern=PatternType.PREFIXED, principal="User:bob", operation=AclOperation.READ
    )
    denied = Acl(
        resource=ResourceKind.GROUP,
        name="payroll",
        principal="User:bob",
        host="10.0.0.7",
        operation=AclOperation.ALL,
        permission=Permission.DENY,
    )

    async def work(admin: AdminClient) -> None:
        await admin.acls.create([reading, denied])
        await admin.acls.create([reading])
        of_bob = AclFilter(principal="User:bob")

        async def entries_of_bob() -> set[Acl]:
            return set(await admin.acls.list(of_bob))

        await comes(entries_of_bob, {reading, denied})
        # What concerns the topic, however the entry names it.
        assert await admin.acls.list(AclFilter(resource=ResourceKind.TOPIC, name="orders.paid", pattern=PatternType.MATCH)) == [reading]
        assert set(await admin.acls.delete(of_bob)) == {reading, denied}
        await comes(admin.acls.list, [])
        with pytest.raises(BrokerError, match="INVALID_REQUEST"):
            await admin.acls.create([replace(reading, principal="bob")])

    administer(node, work)


def printed_in_the_end(capsys: pytest.CaptureFixture[str], command: str, address: str, expected: tuple[int, str]) -> None:
    """Ask until a broker knows what the controller has taken."""
    deadline = Deadline()
    while True:
        found = (main([*shlex.split(command), "-b", address]), capsys.readouterr().out)
        if found == expected or not deadline.is_ahead:
            break
    assert found == expected


def test_commands_say_who_may_do_what_and_by_which_entry(node: tuple[Mapping[str, str], str], capsys: pytest.CaptureFixture[str]) -> None:
    address = node[0]["PLAINTEXT"]
    may_read = "alice may read topics that start with orders.\n"
    may_not = "alice may do nothing with the topic orders-secret from 10.0.0.7.\n"

    def prints(command: str, code: int, out: str) -> None:
        printed_in_the_end(capsys, command, address, (code, out))

    # What a run has left that failed.
    main(["acl", "delete", "--user", "alice", "--yes", "-b", address])
    prints("acl list", 0, "")
    prints("acl create --user alice --read 'orders*' --dry-run", 0, f"would add: {may_read}")
    prints("acl create --user alice --read 'orders*' --yes", 0, f"added: {may_read}")
    prints("acl create --user alice --all orders-secret --host 10.0.0.7 --deny --yes", 0, f"added: {may_not}")
    prints("acl list --user alice", 0, may_read + may_not)
    prints("acl list orders-paid", 0, may_read)
    prints("acl test --user alice --read orders", 0, f"yes: {may_read}")
    prints("acl test --user alice --describe orders", 0, f"yes: {may_read.strip()} That includes describe.\n")
    prints("acl test --user alice --read orders-secret --host 10.0.0.7", 1, f"no: {may_not}")
    prints("acl test --user bob --write orders", 1, "no: no ACL lets bob write to the topic orders.\n")
    unsaid = "no ACL matches the group readers; all users have access if the brokers set allow.everyone.if.no.acl.found=true."
    prints("acl test --user bob --read group:readers", 1, f"no: {unsaid}\n")
    # Without --deny it is another entry.
    prints("acl delete --user alice --all orders-secret --host 10.0.0.7 --yes", 0, "")
    prints("acl delete --user alice --read 'orders*' --yes", 0, f"deleted: {may_read}")
    prints("acl list", 0, may_not)
    prints("acl delete orders-secret --yes", 0, f"deleted: {may_not}")
    prints("acl list", 0, "")


def test_commands_look_after_users_and_quotas(
    node: tuple[Mapping[str, str], str], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    address = node[0]["SASL_PLAINTEXT"]
    (tmp_path / "first").write_text("first, secret\n")
    (tmp_path / "second").write_text("second")
    fetches = "client reporting of user dora may fetch 10 MB/s.\n"

    def prints(command: str, code: int, out: str) -> None:
        printed_in_the_end(capsys, command, node[0]["PLAINTEXT"], (code, out))

    def logs_in(password: str) -> None:
        """By both mechanisms."""
        wait_for_metadata(node[0]["PLAINTEXT"])
        for mechanism in ("SCRAM-SHA-256", "SCRAM-SHA-512"):
            login = {"sasl.mechanism": mechanism, "sasl.username": "dora", "sasl.password": password}
            asyncio.run(asyncio.wait_for(talk(address, {"security.protocol": "SASL_PLAINTEXT", **login}, "of-dora"), WAIT_S))

    rows = [f"dora  SCRAM-SHA-{size}        4096" for size in (256, 512)]
    heading = "user  mechanism      iterations"
    prints(f"user create dora --password-file {tmp_path}/first", 0, result_table(heading, rows, "created"))
    prints("user list dora", 0, "\n".join([heading, *rows, ""]))
    logs_in("first, secret")
    prints(f"user password dora --password-file {tmp_path}/second --yes", 0, result_table(heading, rows, "changed"))
    logs_in("second")
    prints("user delete dora --yes", 0, result_table(heading, rows, "deleted"))
    prints("user list dora", 0, "user  mechanism  iterations\n")

    prints("quota set --user dora --client-id reporting --fetch 10MB --dry-run", 0, f"would set: {fetches}")
    prints("quota set --user dora --client-id reporting --fetch 10MB --yes", 0, f"set: {fetches}")
    prints("quota list --user dora", 0, fetches)
    prints("quota remove --user dora --client-id reporting --yes", 0, f"removed: {fetches}")
    prints("quota list", 0, "")


def result_table(heading: str, rows: Sequence[str], result: str) -> str:
    return "\n".join([f"{heading}  result", *(f"{row}  {result}" for row in rows), ""])


def test_users_quotas_and_tokens_are_looked_after(node: tuple[Mapping[str, str], str]) -> None:
    async def work(admin: AdminClient) -> None:
        both = {ScramMechanism.SHA_256: 4096, ScramMechanism.SHA_512: 4096}
        await comes(lambda: admin.users.list(["a=b,c", "nobody"]), {"a=b,c": both})
        await admin.users.set_password("carl", "x", mechanism=ScramMechanism.SHA_256, iterations=5000)
        await comes(lambda: admin.users.list(["carl"]), {"carl": {ScramMechanism.SHA_256: 5000}})
        await admin.users.delete_password("carl", ScramMechanism.SHA_256)
        await comes(lambda: admin.users.list(["carl"]), {})

        bob, everybody = entity(user="bob", client_id="etl"), entity(user=None)
        (await admin.quotas.alter({bob: {"producer_byte_rate": 1024.0}, everybody: {"request_percentage": 50.0}})).all()
        await comes(admin.quotas.list, {bob: {"producer_byte_rate": 1024.0}, everybody: {"request_percentage": 50.0}})
        assert await admin.quotas.list(everybody) == {everybody: {"request_percentage": 50.0}}
        (await admin.quotas.alter({bob: {"producer_byte_rate": None}, everybody: {"request_percentage": None}})).all()
        await comes(admin.quotas.list, {})

        token = await admin.tokens.create(renewers=["bob"], lifetime_ms=600_000)
        assert (token.owner, token.renewers) == ("User:anna", ("User:bob",))

        async def token_ids() -> list[str]:
            return [one.token_id for one in await admin.tokens.list(["anna"])]

        await comes(token_ids, [token.token_id])
        assert await admin.tokens.renew(token.hmac, 60_000) < token.expires_at_latest_ms
        await admin.tokens.expire(token.hmac)
        await comes(token_ids, [])

    administer(node, work)


def test_settings_features_directories_and_records_are_looked_after(node: tuple[Mapping[str, str], str]) -> None:
    async def work(admin: AdminClient) -> None:
        (await admin.create_topics({"looked-after": NewTopic(1, 1)})).all()
        partition, topic = TopicPartition("looked-after", 0), Resource(ResourceType.TOPIC, "looked-after")
        (broker_id,) = (await admin.describe_cluster()).brokers
        broker = Resource(ResourceType.BROKER, str(broker_id))
        (await admin.settings.alter({topic: {"retention.ms": "5000"}, broker: {"log.cleaner.threads": "2"}})).all()
        await asyncio.to_thread(wait_for_metadata, node[0]["PLAINTEXT"])

        async def set_values() -> list[tuple[str | None, ConfigSource]]:
            found = (await admin.settings.describe([topic, broker], ["retention.ms", "log.cleaner.threads"])).all()
            values = (found[topic]["retention.ms"], found[broker]["log.cleaner.threads"])
            return [(one.value, one.source) for one in values]

        await comes(set_values, [("5000", ConfigSource.TOPIC), ("2", ConfigSource.DYNAMIC_BROKER)])
        assert topic in await admin.settings.list(ResourceType.TOPIC)
        assert await admin.settings.list(ResourceType.CLIENT_METRICS) == []

        features = await admin.features.describe()
        level = features.by_name["metadata.version"].level
        assert level == features.by_name["metadata.version"].supported_max
        with pytest.raises(BrokerError, match="INVALID_UPDATE_VERSION"):
            (await admin.features.update({"metadata.version": level + 1}, is_dry_run=True)).all()

        ((path, directory),) = (await admin.log_directories.describe([broker_id])).all()[broker_id].items()
        assert directory.replicas[partition].size == 0
        assert directory.usable_bytes is not None
        (await admin.log_directories.move({Replica(partition, broker_id): path})).all()

        assert (await admin.delete_records({partition: -1})).all() == {partition: 0}
        with pytest.raises(BrokerError, match="ELECTION_NOT_NEEDED"):
            (await admin.elect_leaders([partition])).all()

        # A share group that nobody has joined yet begins where it is told to.
        assert await admin.share_groups.set_starts("sharers", {partition: 0}) == {partition: None}
        assert (await admin.share_groups.starts(["sharers"])).all()["sharers"] == {partition: ShareStart(0, 0)}
        assert (await admin.share_groups.describe(["sharers"])).all()["sharers"].state == "Empty"
        assert await admin.share_groups.forget_topics("sharers", ["looked-after"]) == {"looked-after": None}
        with pytest.raises(BrokerError, match="GROUP_ID_NOT_FOUND"):
            (await admin.streams_groups.describe(["streamers"])).all()

    administer(node, work)


def test_topic_is_exported_as_a_table(node: tuple[Mapping[str, str], str], tmp_path: Path) -> None:
    duckdb = pytest.importorskip("duckdb")
    address, file = node[0]["PLAINTEXT"], tmp_path / "exported.parquet"

    async def write() -> None:
        async with Producer(address, {"compression.type": "zstd"}) as producer:
            await producer.send_many("exported", [f'{{"amount": {number}}}' for number in range(100)])

    asyncio.run(asyncio.wait_for(write(), WAIT_S))

    assert main(["topic", "export", "exported", "--to", str(file), "-b", address]) == 0
    assert duckdb.sql(f"select count(*), sum(value.amount) from '{file}'").fetchall() == [(100, 4950)]
