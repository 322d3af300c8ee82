"""A broker closes the open connections of a deleted user, a replaced password and an expired delegation token."""

import asyncio

import pytest

from odradek.broker.authentication import sasl_gate
from odradek.client import Admin, NewTopic, ScramMechanism, TopicPartition
from odradek.protocol.messages.fetch import FetchPartition, FetchRequest, FetchTopic
from odradek.security.sasl.plain import PlainExchange
from tests.broker.authentication.secured_node import addresses, jaas
from tests.broker.authentication.test_delegation_tokens import LISTENERS, SETTINGS, admin_of, bearer_of
from tests.broker.authentication.test_doorkeeper import ANNA, ANYTHING, Door
from tests.security.sasl.login_dialogue import authenticate, handshake, request
from tests.security.sasl.test_stored_passwords import ANNA as STORED_ANNA
from tests.security.sasl.test_stored_passwords import Users
from tests.support.node_in_process import NodeInProcess
from tests.support.polling import until

PLAIN_ENTRY = "listener.name.sasl_plaintext.plain.sasl.jaas.config"


@pytest.fixture
def at(monkeypatch):
    monkeypatch.setattr(sasl_gate, "CREDENTIAL_CHECK_S", 0.05)
    with NodeInProcess(SETTINGS) as node:
        yield addresses(node, LISTENERS)


async def until_closed(caplog, credential):
    await until(lambda: any(f"{credential} is no longer valid" in getattr(record, "reason", "") for record in caplog.records))


@pytest.mark.parametrize("change", ["deleted", "replaced"])
def test_scram_user_loses_an_open_connection(at, caplog, change):
    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "dora", "sasl.password": "old"}

    async def scenario():
        async with Admin(at["PLAINTEXT"]) as admin:
            await admin.users.set_password("dora", "old")
            await until(lambda: admin.users.list(["dora"]))
            async with Admin(at["SASL_PLAINTEXT"], login) as dora:
                await dora.describe_cluster()
                if change == "deleted":
                    await admin.users.delete_password("dora", list((await admin.users.list(["dora"]))["dora"]))
                else:
                    await admin.users.set_password("dora", "new")
                await until_closed(caplog, "password of User:dora")

    asyncio.run(scenario())


def test_expired_delegation_token_loses_an_open_connection(at, caplog):
    async def scenario():
        async with admin_of(at["SASL_PLAINTEXT"], "anna") as anna:
            token = await anna.tokens.create()
            await until(anna.tokens.list)
            async with bearer_of(at["SASL_PLAINTEXT"], token) as bearer:
                await bearer.describe_cluster()
                await anna.tokens.expire(token.hmac)
                await until_closed(caplog, "delegation token of User:anna")

    asyncio.run(scenario())


@pytest.mark.parametrize("change", ["deleted", "replaced"])
def test_changed_user_loses_its_delegation_tokens_and_their_connections(at, caplog, change):
    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "dora", "sasl.password": "old"}

    async def scenario():
        async with Admin(at["PLAINTEXT"]) as admin, admin_of(at["SASL_PLAINTEXT"], "anna") as anna:
            await admin.users.set_password("dora", "old", mechanism=list(ScramMechanism))
            await until(admin.users.list, accept=lambda users: len(users.get("dora", ())) == 2)
            kept = await anna.tokens.create(renewers=["User:dora"])
            async with Admin(at["SASL_PLAINTEXT"], login) as dora:
                token = await dora.tokens.create(renewers=["User:anna"])
                await dora.tokens.create(owner="User:anna")
            await admin.users.delete_password("dora", ScramMechanism.SHA_256)
            await until(admin.users.list, accept=lambda users: len(users["dora"]) == 1)
            assert len(await anna.tokens.list()) == 3

            async with bearer_of(at["SASL_PLAINTEXT"], token) as bearer:
                await bearer.describe_cluster()
                if change == "deleted":
                    await admin.users.delete_password("dora", ScramMechanism.SHA_512)
                else:
                    await admin.users.set_password("dora", "new", mechanism=ScramMechanism.SHA_512)
                await until_closed(caplog, "delegation token of User:dora")
            assert [one.token_id for one in await anna.tokens.list()] == [kept.token_id]

    asyncio.run(scenario())


def test_user_who_is_removed_from_the_jaas_entry_loses_a_waiting_fetch(at):
    partitions = [FetchPartition(partition=0, fetch_offset=0, partition_max_bytes=1_000)]
    fetch = FetchRequest(max_wait_ms=3_600_000, min_bytes=1, topics=[FetchTopic(topic="payroll", partitions=partitions)])
    host, _, port = at["SASL_PLAINTEXT"].rpartition(":")

    async def scenario():
        async with Admin(at["PLAINTEXT"]) as admin:
            (await admin.create_topics({"payroll": NewTopic(1)})).all()
            await admin.log_end_offsets([TopicPartition("payroll", 0)])
            reader, writer = await asyncio.open_connection(host, int(port))
            for frame in (handshake("PLAIN"), authenticate(b"\0anna\0anna")):
                writer.write(len(frame).to_bytes(4, "big") + frame)
                await reader.readexactly(int.from_bytes(await reader.readexactly(4), "big"))
            frame = request(fetch, 11)
            writer.write(len(frame).to_bytes(4, "big") + frame)
            (await admin.alter_broker_settings([1], {PLAIN_ENTRY: jaas("plain.PlainLoginModule", user_bob="bob")})).all()
            async with asyncio.timeout(60):
                await reader.read()
            assert reader.at_eof()
            writer.close()

    asyncio.run(scenario())


def test_connection_stays_open_until_its_own_password_changes():
    passwords = {"anna": "secret", "bob": "old"}
    door = Door(mechanisms={"PLAIN": lambda: PlainExchange(dict(passwords), passwords_now=lambda: passwords)})
    door.send(handshake("PLAIN"), authenticate(ANNA), ANYTHING)

    passwords["bob"] = "new"
    door.later.pop()[1]()
    assert door.connection.close_reason is None

    passwords["anna"] = "new"
    delay_s, check = door.later.pop()
    check()
    assert delay_s < 30
    assert (door.connection.close_reason, door.later) == ("the password of User:anna is no longer valid", [])


def test_plain_session_of_a_scram_user_is_outdated_by_a_new_password():
    users = Users()
    users.steps(STORED_ANNA)
    session = PlainExchange({}, users.stored).step(STORED_ANNA, 0)

    assert not session.is_outdated(0)
    users.set_password("new")
    assert session.is_outdated(0)
