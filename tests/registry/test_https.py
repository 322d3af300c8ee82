"""Registries that serve HTTPS, to clients and to one another."""

from __future__ import annotations

import ssl
import subprocess
from pathlib import Path

import httpx

from odradek.testing import Kafka
from odradek.web.serving import TlsFiles
from tests.registry.registry_server import RegistryServer


def test_schemas_are_served_and_forwarded_when_the_registries_have_a_certificate(broker: Kafka, tmp_path: Path) -> None:
    key, certificate = str(tmp_path / "key.pem"), str(tmp_path / "certificate.pem")
    made = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-subj", "/CN=registry"]
    subprocess.run([*made, "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", certificate], check=True, capture_output=True)
    tls = TlsFiles(certificate=certificate, key=key)
    trusting = ssl.create_default_context(cafile=certificate)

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
