"""Registries that serve HTTPS, to clients and to one another."""

from __future__ import annotations

import ssl
from pathlib import Path

import httpx

from odradek.testing import Kafka
from odradek.web.serving import TlsFiles
from tests.registry.registry_server import RegistryServer
from tests.support.certificates import Authority


def test_schemas_are_served_and_forwarded_when_the_registries_have_a_certificate(broker: Kafka, tmp_path: Path) -> None:
    authority = Authority()
    certificate = authority.issue().write(tmp_path / "certificate.pem")
    tls = TlsFiles(certificate=certificate, key=certificate)
    trusting = ssl.create_default_context(cadata=authority.pem())

    with (
        RegistryServer(broker.bootstrap, topic="https", tls=tls, leader_tls=trusting) as first,
        RegistryServer(broker.bootstrap, topic="https", tls=tls, leader_tls=trusting) as second,
        httpx.Client(verify=trusting, timeout=60) as client,
    ):
        assert first.url.startswith("https://127.0.0.1:")
        # One of them leads, and the other one forwards.
        ids = [
            client.post(f"{one.url}/subjects/a/versions", json={"schema": f'"{name}"'}).json().get("id")
            for one, name in ((first, "int"), (second, "long"))
        ]
        assert ids == [1, 2]
