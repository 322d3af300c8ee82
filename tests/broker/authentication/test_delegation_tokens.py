"""Delegation tokens from their making to their end. `EXPECTED` is what Apache Kafka 4.3.1 answers to the same questions."""

from __future__ import annotations

import asyncio
import base64
from collections.abc import Awaitable

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.client.admin.admin import Admin
from odradek.client.admin.core.token_calls import DelegationToken
from odradek.client.connection.broker_connection import Connection
from odradek.client.errors import BrokerError, ClientError
from tests.broker.authentication.secured_node import addresses, jaas
from tests.support.node_in_process import NodeInProcess

LISTENERS = ("PLAINTEXT", "SASL_PLAINTEXT")
USERS = ("anna", "bob", "carl")
SETTINGS = {
    "listeners": "PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
    "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
    "listener.name.sasl_plaintext.plain.sasl.jaas.config": jaas(
        "plain.PlainLoginModule", user_anna="anna", user_bob="bob", user_carl="carl"
    ),
    "delegation.token.secret.key": "known to all nodes",
}
HOUR_MS = 3_600_000
EXPECTED = """\
somebody unknown asks: DELEGATION_TOKEN_REQUEST_NOT_ALLOWED
somebody unknown looks: DELEGATION_TOKEN_REQUEST_NOT_ALLOWED
anna asks: User:anna by User:anna with User:bob for 3600000 of 3600000 ms
for longer than there is: User:anna by User:anna with nobody for 86400000 of 604800000 ms
with a group as renewer: INVALID_PRINCIPAL_TYPE
for bob: User:bob by User:anna with nobody for 7200000 of 7200000 ms
anna looks:
  User:anna by User:anna with User:bob for 3600000 of 3600000 ms
  User:anna by User:anna with nobody for 86400000 of 604800000 ms
  User:bob by User:anna with nobody for 7200000 of 7200000 ms
carl looks:
  User:anna by User:anna with User:bob for 3600000 of 3600000 ms
  User:anna by User:anna with nobody for 86400000 of 604800000 ms
  User:bob by User:anna with nobody for 7200000 of 7200000 ms
carl looks for those of bob:
  User:anna by User:anna with User:bob for 3600000 of 3600000 ms
  User:bob by User:anna with nobody for 7200000 of 7200000 ms
carl looks for those of nobody: none
bob renews for a minute less: True
bob renews for as long as it goes: True
carl renews: DELEGATION_TOKEN_OWNER_MISMATCH
carl ends it: DELEGATION_TOKEN_OWNER_MISMATCH
anna renews another: DELEGATION_TOKEN_NOT_FOUND
anna ends another: DELEGATION_TOKEN_NOT_FOUND
the bearer is let in: ClusterListing ClusterListing
the bearer asks for another: DELEGATION_TOKEN_REQUEST_NOT_ALLOWED
the bearer looks: DELEGATION_TOKEN_REQUEST_NOT_ALLOWED
the bearer renews: DELEGATION_TOKEN_REQUEST_NOT_ALLOWED
anna lets it end at once: int
anna renews what has ended: DELEGATION_TOKEN_EXPIRED
anna prolongs what has ended: DELEGATION_TOKEN_EXPIRED
anna ends it: int
anna ends it again: DELEGATION_TOKEN_NOT_FOUND
"""


def admin_of(at: str, user: str) -> Admin:
    return Admin(at, {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": user, "sasl.password": user})


def bearer_of(at: str, token: DelegationToken, mechanism: str = "SCRAM-SHA-256") -> Admin:
    """Whoever was given the token."""
    login = jaas("scram.ScramLoginModule", username=token.token_id, password=base64.b64encode(token.hmac).decode(), tokenauth="true")
    return Admin(at, {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": mechanism, "sasl.jaas.config": login})


async def outcome(question: Awaitable[object]) -> str:
    try:
        return shown(await question)
    except BrokerError as refused:
        return ErrorCode(refused.code).name


def shown(found: object) -> str:
    """Without what is another each time."""
    if isinstance(found, DelegationToken):
        times = (found.expires_ms - found.issued_ms, found.expires_at_latest_ms - found.issued_ms)
        return f"{found.owner} by {found.requester} with {'+'.join(found.renewers) or 'nobody'} for {times[0]} of {times[1]} ms"
    if isinstance(found, list):
        return "".join(f"\n  {one}" for one in sorted(map(shown, found))) or "none"
    return type(found).__name__


async def scenario(plain: str, secured: str) -> str:
    said: list[str] = []

    async def ask(label: str, question: Awaitable[object]) -> None:
        said.append(f"{label}: {await outcome(question)}".replace(": \n", ":\n"))

    async with (
        Admin(plain) as nobody,
        admin_of(secured, "anna") as anna,
        admin_of(secured, "bob") as bob,
        admin_of(secured, "carl") as carl,
    ):
        await ask("somebody unknown asks", nobody.tokens.create())
        await ask("somebody unknown looks", nobody.tokens.list())
        token = await anna.tokens.create(renewers=["bob"], lifetime_ms=HOUR_MS)
        said.append(f"anna asks: {shown(token)}")
        await ask("for longer than there is", anna.tokens.create(lifetime_ms=1000 * HOUR_MS))
        await ask("with a group as renewer", anna.tokens.create(renewers=["Group:all"]))
        await ask("for bob", anna.tokens.create(owner="bob", lifetime_ms=2 * HOUR_MS))
        await ask("anna looks", anna.tokens.list())
        await ask("carl looks", carl.tokens.list())
        await ask("carl looks for those of bob", carl.tokens.list(["bob"]))
        await ask("carl looks for those of nobody", carl.tokens.list([]))
        said.append(f"bob renews for a minute less: {await bob.tokens.renew(token.hmac, HOUR_MS - 60_000) < token.expires_at_latest_ms}")
        said.append(f"bob renews for as long as it goes: {await bob.tokens.renew(token.hmac) == token.expires_at_latest_ms}")
        await ask("carl renews", carl.tokens.renew(token.hmac))
        await ask("carl ends it", carl.tokens.expire(token.hmac))
        await ask("anna renews another", anna.tokens.renew(b"another"))
        await ask("anna ends another", anna.tokens.expire(b"another"))
        async with bearer_of(secured, token) as bearer, bearer_of(secured, token, "SCRAM-SHA-512") as other:
            said.append(f"the bearer is let in: {shown(await bearer.describe_cluster())} {shown(await other.describe_cluster())}")
            await ask("the bearer asks for another", bearer.tokens.create())
            await ask("the bearer looks", bearer.tokens.list())
            await ask("the bearer renews", bearer.tokens.renew(token.hmac))
        await ask("anna lets it end at once", anna.tokens.expire(token.hmac, 0))
        # In the same millisecond it still holds.
        await asyncio.sleep(0.01)
        await ask("anna renews what has ended", anna.tokens.renew(token.hmac))
        await ask("anna prolongs what has ended", anna.tokens.expire(token.hmac, HOUR_MS))
        await ask("anna ends it", anna.tokens.expire(token.hmac))
        await ask("anna ends it again", anna.tokens.expire(token.hmac))
        with pytest.raises(ClientError, match="invalid credentials"):
            async with bearer_of(secured, token) as bearer:
                await bearer.describe_cluster()
    return "".join(f"{line}\n" for line in said)


def test_tokens_are_what_apache_kafka_makes_of_them() -> None:
    with NodeInProcess(SETTINGS) as node:
        at = addresses(node, LISTENERS)
        assert asyncio.run(scenario(at["PLAINTEXT"], at["SASL_PLAINTEXT"])) == EXPECTED


def test_old_request_versions_work_without_the_requester(monkeypatch: pytest.MonkeyPatch) -> None:
    negotiated = Connection._version_of

    def as_kafka_2_8(self, request, version_min, version_max):
        return negotiated(self, request, version_min, 2 if "DelegationToken" in type(request).__name__ else version_max)

    async def create_and_list(address: str) -> list[tuple[str, str]]:
        async with admin_of(address, "anna") as anna:
            return [(token.owner, token.token_id) for token in (await anna.tokens.create(), *await anna.tokens.list())]

    monkeypatch.setattr(Connection, "_version_of", as_kafka_2_8)
    with NodeInProcess(SETTINGS) as node:
        created, listed = asyncio.run(create_and_list(addresses(node, LISTENERS)["SASL_PLAINTEXT"]))
    assert created == listed
    assert created[0] == "User:anna"
