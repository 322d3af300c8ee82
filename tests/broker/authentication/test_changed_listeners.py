"""TLS and logins of a listener that are changed while the node runs: the next connection has the new ones, and bad ones are refused."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Mapping
from pathlib import Path

from odradek.client.admin.admin import Admin
from odradek.client.admin.core.config_calls import Resource
from odradek.client.errors import ClientError
from odradek.config.resource_type import ResourceType
from tests.broker.authentication.secured_node import PASSWORD, addresses, jaas, secured_settings
from tests.support.certificates import Authority
from tests.support.node_in_process import NodeInProcess

LISTENERS = ("PLAINTEXT", "SASL_SSL")
BROKER = Resource(ResourceType.BROKER, "1")
KEY = "listener.name.sasl_ssl.ssl.keystore.location"
LOGIN = "listener.name.sasl_ssl.plain.sasl.jaas.config"


def changed(at: Mapping[str, str], name: str, value: str | None) -> str:
    """What the node has against a setting; nothing if it takes it."""

    async def alter() -> str:
        async with Admin(at["PLAINTEXT"]) as admin:
            return "".join(map(str, (await admin.settings.alter({BROKER: {name: value}})).refused.values()))

    return asyncio.run(alter())


def shown(at: Mapping[str, str]) -> str:
    """The certificate of the listener."""
    host, port = at["SASL_SSL"].split(":")
    return ssl.get_server_certificate((host, int(port)))


def let_in(at: Mapping[str, str], trusted: str) -> list[str]:
    """Who of two users gets in."""

    async def look(user: str) -> bool:
        login = {"security.protocol": "SASL_SSL", "ssl.truststore.location": trusted, "sasl.mechanism": "PLAIN"}
        async with Admin(at["SASL_SSL"], {**login, "sasl.username": user, "sasl.password": PASSWORD}) as admin:
            return bool((await admin.describe_cluster()).brokers)

    def is_let_in(user: str) -> bool:
        try:
            return asyncio.run(look(user))
        except ClientError:
            return False

    return [user for user in ("anna", "bob") if is_let_in(user)]


def test_listener_has_the_certificate_and_the_users_that_were_set_last(tmp_path: Path) -> None:
    authority = Authority()
    trusted = authority.write(tmp_path / "trusted.pem")
    first, second = (authority.issue(name).write(tmp_path / f"{name}.pem") for name in ("first", "second"))
    (tmp_path / "empty.pem").write_text("")
    with NodeInProcess(secured_settings(LISTENERS) | {"ssl.keystore.location": first}) as node:
        at = addresses(node, LISTENERS)
        at_first = shown(at)
        assert changed(at, KEY, second) == ""
        at_second = shown(at)
        assert at_second != at_first
        assert at_second in Path(second).read_text()
        assert "cannot be read: no such file" in changed(at, KEY, str(tmp_path / "nowhere.pem"))
        assert "neither a PEM nor a PKCS12 file" in changed(at, KEY, str(tmp_path / "empty.pem"))
        assert shown(at) == at_second
        assert changed(at, KEY, None) == ""
        assert shown(at) == at_first

        assert let_in(at, trusted) == ["anna"]
        assert changed(at, LOGIN, jaas("plain.PlainLoginModule", user_bob=PASSWORD)) == ""
        assert "it must start with a login module" in changed(at, LOGIN, f'user_carl="{PASSWORD}";')
        assert "PLAIN has no users" in changed(at, LOGIN, "PlainLoginModule required;")
        assert let_in(at, trusted) == ["bob"]
        assert changed(at, "log.retention.ms", "1000") == ""
