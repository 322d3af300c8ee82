"""Re-authentication of nodes and clients (KIP-368), renewed certificates, and what is logged when authentication fails."""

import asyncio
import logging
from contextlib import asynccontextmanager

import pytest

from odradek.base.clock import ManualClock, SystemClock
from odradek.broker.authentication.node_network import node_networks
from odradek.broker.authentication.tls_contexts import LOOKED_AT_INTERVAL_MS
from odradek.client.connection.broker_connection import ClientIdentity, Connection
from odradek.client.connection.connector import connector_for
from odradek.client.connection.core.address import Address
from odradek.config.broker.table import BROKER_SETTINGS
from odradek.config.settings import Settings
from odradek.net.dialler import Dialler
from odradek.net.network import SystemNetwork
from odradek.net.peer_client import PeerClient
from odradek.net.turn import Turn
from odradek.protocol.messages.list_groups import ListGroupsRequest, ListGroupsResponse
from tests.broker.authentication.secured_node import PASSWORD, jaas, secured_settings
from tests.broker.authentication.test_trust import client_settings
from tests.support.certificates import Authority
from tests.support.node_in_process import NodeInProcess

HOST = "127.0.0.1"
SESSION_S = 3
LIST_GROUPS = b"\0\0\0\x0a" + b"\0\x10\0\0\0\0\0\x07\xff\xff"


@pytest.fixture
def stores(tmp_path):
    authority = Authority()
    trusted, own = authority.write(tmp_path / "ca.pem"), authority.issue().write(tmp_path / "own.pem")
    return authority, {"ssl.keystore.location": own, "ssl.truststore.location": trusted}


def node_with(stores, **more):
    return NodeInProcess(secured_settings(("SASL_SSL",)) | stores[1] | {name.replace("_", "."): text for name, text in more.items()})


@asynccontextmanager
async def peer(given, clock=None, password=PASSWORD):
    """Yield the PeerClient and the Dialler of another node."""
    login = jaas("plain.PlainLoginModule", username="anna", password=password)
    common = {"security.inter.broker.protocol": "SASL_SSL", "sasl.mechanism.inter.broker.protocol": "PLAIN", "sasl.jaas.config": login}
    settings, loop = Settings.of(BROKER_SETTINGS, common | given), asyncio.get_running_loop()
    turn = Turn(loop.call_soon)
    readiness = SystemNetwork().readiness(loop, turn)
    _, network = node_networks(SystemNetwork(), readiness, lambda: settings, clock or SystemClock())
    client = PeerClient(network, "peer")
    try:
        yield client, Dialler(network, readiness, turn)
    finally:
        client.close()


def list_groups(client, node):
    return client.request(Address(HOST, node.port), ListGroupsRequest, lambda _: ListGroupsRequest(), ListGroupsResponse, 30)


def test_connections_of_nodes_and_clients_outlive_their_first_session(stores):
    async def run(node):
        own = client_settings(
            security_protocol="SASL_SSL", sasl_mechanism="PLAIN", sasl_username="anna", sasl_password=PASSWORD, **stores[1]
        )
        address = Address(HOST, node.port)
        connection = Connection(address, *await connector_for(own)(address), ClientIdentity("test", "1"))
        await connection.negotiate(30)
        async with peer(stores[1]) as (client, dialler):
            frames = asyncio.Queue()
            transport = await dialler.dial(
                HOST, node.port, lambda _, data, start, end: frames.put_nowait(data[start:end]), lambda: frames.put_nowait(b"")
            )
            for _ in range(SESSION_S * 5 + 2):
                await list_groups(client, node)
                await asyncio.gather(*(connection.request(ListGroupsRequest(), ListGroupsResponse, 30) for _ in range(3)))
                transport.connection.send(LIST_GROUPS)
                assert (await frames.get())[:4] == b"\0\0\0\x07"
                await asyncio.sleep(0.2)
            transport.abort("")
        await connection.close()

    with node_with(stores, connections_max_reauth_ms=str(SESSION_S * 1000)) as node:
        asyncio.run(run(node))


def test_node_presents_its_renewed_certificate_to_other_nodes(stores, tmp_path):
    authority, given = stores
    path, clock = tmp_path / "peer.pem", ManualClock()

    async def run(node):
        async with peer(given | {"ssl.keystore.location": authority.issue(days=-1).write(path)}, clock) as (client, _):
            with pytest.raises(ConnectionError):
                await list_groups(client, node)
            authority.issue("renewed").write(path)
            clock.advance(LOOKED_AT_INTERVAL_MS)
            await list_groups(client, node)

    with NodeInProcess(secured_settings(("SASL_SSL",)) | given | {"listener.name.sasl_ssl.ssl.client.auth": "required"}) as node:
        asyncio.run(run(node))


@pytest.mark.parametrize("cause", ["password", "certificate"])
def test_node_logs_once_why_it_cannot_authenticate(stores, tmp_path, caplog, cause):
    given = stores[1] | ({"ssl.truststore.location": Authority().write(tmp_path / "other.pem")} if cause == "certificate" else {})

    async def run(node):
        async with peer(given, password="wrong") as (client, _):
            for _ in range(2):
                with pytest.raises(ConnectionError, match=cause):
                    await list_groups(client, node)

    with caplog.at_level(logging.WARNING), node_with(stores) as node:
        asyncio.run(run(node))

    (record,) = [one for one in caplog.records if one.message == "authentication with another node failed"]
    assert cause in record.reason


def test_tls_failures_and_exceeded_limits_are_warnings_but_health_checks_are_not(stores, caplog):
    with caplog.at_level(logging.WARNING, "odradek.net"), node_with(stores, odradek_login_max_ms="500") as node:
        node.client().close()
        plaintext, silent = node.client(), node.client()
        plaintext.send_raw(LIST_GROUPS[4:])
        assert silent.is_closed_by_peer()
        plaintext.close()
        silent.close()

    reasons = [one.reason for one in caplog.records if one.message == "connection closed"]
    assert sorted("odradek.login.max.ms" in reason for reason in reasons) == [False, True], reasons
