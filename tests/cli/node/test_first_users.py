"""Users that `odradek storage format --add-scram` gives a new cluster can log in at once."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from odradek.cli.main import main
from odradek.client import Admin
from odradek.client.errors import ClientError
from odradek.client.producer.producer import Producer
from odradek.storage.files.filesystem import RealFileSystem
from tests.broker.authentication.secured_node import addresses
from tests.support.node_in_process import SETTINGS, NodeInProcess

LISTENERS = ("SASL_PLAINTEXT",)


def test_first_users_log_in_with_their_passwords_when_the_node_was_formatted_with_them(tmp_path: Path) -> None:
    settings = {
        **SETTINGS,
        "listeners": "SASL_PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
        "listener.security.protocol.map": "SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "sasl.enabled.mechanisms": "SCRAM-SHA-256,SCRAM-SHA-512",
        "sasl.mechanism.inter.broker.protocol": "SCRAM-SHA-512",
        "security.inter.broker.protocol": "SASL_PLAINTEXT",
        "listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config": 'ScramLoginModule required username="node" password="n";',
        "log.dirs": str(tmp_path / "data"),
    }
    file = tmp_path / "server.properties"
    file.write_text("".join(f"{name}={value}\n" for name, value in settings.items()), encoding="utf-8")
    (tmp_path / "anna").write_text("SCRAM-SHA-256=[name=anna,password=from the start]\r\n")
    users = ["-S", "SCRAM-SHA-512=[name=node,password=n]", "-S", f"@{tmp_path}/anna"]
    assert main(["storage", "format", "--standalone", "-t", "5L6g3nShT-eMCtK--X86sw", "-c", str(file), *users]) == 0

    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-256", "sasl.username": "anna"}

    async def send(at: str, password: str) -> int | None:
        async with Producer(at, {**login, "sasl.password": password}) as producer:
            return (await producer.send("sent", "x", partition=0)).offset

    async def describe(at: str, password: str) -> None:
        """An admin client reports a rejected password immediately, and a producer only after `max.block.ms`."""
        async with Admin(at, {**login, "sasl.password": password}) as admin:
            await admin.describe_cluster()

    with NodeInProcess(settings, RealFileSystem()) as node:
        at = addresses(node, LISTENERS)["SASL_PLAINTEXT"]
        assert asyncio.run(send(at, "from the start")) == 0
        with pytest.raises(ClientError, match="invalid credentials"):
            asyncio.run(describe(at, "another"))
