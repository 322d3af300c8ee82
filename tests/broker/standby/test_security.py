"""A standby of a secured primary: its credentials there, the users and ACLs that it copies, and who may send which request."""

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.client.admin.core.credential_calls import ScramMechanism
from odradek.client.errors import BrokerError
from odradek.protocol import standby
from odradek.protocol.messages.describe_configs import DescribeConfigsResponse
from odradek.protocol.messages.incremental_alter_configs import IncrementalAlterConfigsResponse
from odradek.protocol.messages.sasl_authenticate import SaslAuthenticateRequest, SaslAuthenticateResponse
from odradek.protocol.messages.sasl_handshake import SaslHandshakeRequest, SaslHandshakeResponse
from odradek.security.acl import Acl, AclOperation, PatternType, ResourceKind
from tests.broker.standby.pair import Pair, values_in, write
from tests.simulator.clients.client import SimulatedClient
from tests.simulator.machine.node import NodeFailed
from tests.simulator.standby.region import Region

USERS_PORT = 9094
AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
LINK_PROPERTIES = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=link\nsasl.password=secret"
ANNA_READS = Acl(resource=ResourceKind.TOPIC, name="ord", pattern=PatternType.PREFIXED, principal="User:anna", operation=AclOperation.READ)
OPERATOR_ALTERS = Acl(resource=ResourceKind.CLUSTER, name="kafka-cluster", principal="User:operator", operation=AclOperation.ALTER)


def secured(name: str) -> dict[str, str]:
    """The nodes and the test's operator use the listener without authentication."""
    return {
        "listeners": f"PLAINTEXT://{name}-1:9092,CONTROLLER://{name}-1:9093,USERS://{name}-1:{USERS_PORT}",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,USERS:SASL_PLAINTEXT",
        "authorizer.class.name": AUTHORIZER,
        "super.users": "User:ANONYMOUS;User:link;User:operator",
        "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512",
        "listener.name.users.plain.sasl.jaas.config": 'PlainLoginModule required user_link="secret" user_guest="guest";',
    }


def link_settings(password: str) -> dict[str, str]:
    return {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "link", "sasl.password": password}


def following(properties: str) -> dict[str, str]:
    return {"odradek.standby.of": f"east-1:{USERS_PORT}", "odradek.standby.client.properties": properties}


def credentials_of(region: Region) -> dict[str, object]:
    return {key.user: credential for key, credential in region.image.scram.credentials.items()}


def test_standby_copies_users_and_acls_and_keeps_its_own():
    pair = Pair(east=secured("east"), west=secured("west") | {"odradek.standby.of": ""})

    async def scenario():
        await pair.east.start()
        await pair.west.start()
        async with pair.west.admin() as admin:
            await admin.users.set_password("operator", "west")
            await admin.acls.create([OPERATOR_ALTERS])
        own = credentials_of(pair.west)
        with pytest.raises(RequestRefused, match="authentication"):
            await pair.west.command(standby.FOLLOW, servers=f"east-1:{USERS_PORT}", settings=link_settings("wrong"))
        await pair.west.command(standby.FOLLOW, servers=f"east-1:{USERS_PORT}", settings=link_settings("secret"))
        async with pair.east.admin() as admin:
            for user in ("operator", "anna", "gone"):
                await admin.users.set_password(user, "east")
            await admin.acls.create([ANNA_READS])
            await pair.west.catch_up()
            assert "gone" in credentials_of(pair.west)
            await admin.users.delete_password("gone", ScramMechanism.SHA_512)
        await pair.west.catch_up()

        assert credentials_of(pair.west) == own | {"anna": credentials_of(pair.east)["anna"]}
        async with pair.west.admin() as admin:
            assert set(await admin.acls.list()) == {ANNA_READS, OPERATOR_ALTERS}
            await admin.users.set_password("operator", "changed")
            with pytest.raises(BrokerError, match="read-only"):
                await admin.users.set_password("anna", "changed")

    pair.run(scenario)


def test_standby_uses_the_credentials_in_its_settings():
    text = "\n".join(f"{name}={value}" for name, value in link_settings("secret").items())
    pair = Pair(east=secured("east"), west=secured("west") | following(text) | {"delegation.token.secret.key": "west"})

    async def scenario():
        await pair.start()
        await write(pair.east, "a")
        status = await pair.west.catch_up()

        assert await values_in(pair.west) == ["a"]
        assert "secret" not in str(status)

    pair.run(scenario)


def test_cluster_without_authentication_does_not_follow_a_secured_one():
    pair = Pair(east=secured("east"), west={"odradek.standby.of": ""})

    async def scenario():
        await pair.east.start()
        await pair.west.start()

        with pytest.raises(RequestRefused, match="would serve its data to anyone"):
            await pair.west.command(standby.FOLLOW, servers=f"east-1:{USERS_PORT}", settings=link_settings("secret"))

    pair.run(scenario)


@pytest.mark.parametrize("settings", [{}, {"authorizer.class.name": AUTHORIZER, "allow.everyone.if.no.acl.found": "true"}])
def test_node_without_authentication_does_not_start_as_the_standby_of_a_secured_cluster(settings):
    pair = Pair(east=secured("east"), west=following(LINK_PROPERTIES) | settings)

    async def scenario():
        with pytest.raises(NodeFailed, match="would serve its data to anyone"):
            await pair.west.start()

    pair.run(scenario)


def test_standby_that_has_lost_its_security_settings_does_not_start():
    pair = Pair(east=secured("east"), west=secured("west") | following(LINK_PROPERTIES))

    async def scenario():
        await pair.start()
        await pair.west.stop()
        pair.west.nodes[0].configure({"odradek.standby.of": "", "authorizer.class.name": ""})

        with pytest.raises(NodeFailed, match="would serve its data to anyone"):
            await pair.west.start()

    pair.run(scenario)


def test_user_without_permissions_gets_only_the_status():
    pair = Pair(east=secured("east"))

    async def scenario():
        await pair.start()
        around = pair.world.around
        client = SimulatedClient(around.loop, around.network.host("guest"), ("east-1", USERS_PORT))
        await client.request(SaslHandshakeRequest("PLAIN"), SaslHandshakeResponse, 1)
        await client.request(SaslAuthenticateRequest(b"\0guest\0guest"), SaslAuthenticateResponse, 2)

        async def query_code(operation: str) -> int:
            return (await client.request(standby.query_request({"op": operation}), DescribeConfigsResponse, 4)).results[0].error_code

        async def command_code(operation: str) -> int:
            response = await client.request(standby.command_request({"op": operation}), IncrementalAlterConfigsResponse, 1)
            return response.responses[0].error_code

        assert await query_code(standby.STATUS) == ErrorCode.NONE
        queries = (standby.SNAPSHOT, standby.FORK, standby.HOLD, standby.PROGRESS, standby.SAVED)
        codes = [await query_code(operation) for operation in queries]
        commands = (standby.FOLLOW, standby.PROMOTE, standby.REMOVE, standby.ATTACH, standby.STOP, standby.ANNOUNCE)
        codes += [await command_code(operation) for operation in commands]
        assert set(codes) == {ErrorCode.CLUSTER_AUTHORIZATION_FAILED}

    pair.run(scenario)
