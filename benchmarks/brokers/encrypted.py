"""Brokers with a second listener, which speaks TLS; both products get the same settings, and a certificate of the same kind."""

from __future__ import annotations

from dataclasses import dataclass, replace
from pathlib import Path

from benchmarks.brokers.candidates import Broker, EncryptedListener, KafkaCandidate, OdradekCandidate
from tests.support.certificates import Authority
from tests.support.odradek_node import free_port


@dataclass(slots=True)
class EncryptedCandidate:
    """Another candidate that speaks TLS, too. What needs none uses its first listener."""

    plain: OdradekCandidate | KafkaCandidate
    is_startable: bool = True

    @property
    def name(self) -> str:
        return self.plain.name

    def prepare(self, directory: Path) -> None:
        """There is nothing to do: each start has its own ports, and with them its own settings."""

    def start(self, directory: Path) -> Broker:
        directory.mkdir(parents=True, exist_ok=True)
        authority = Authority()
        keystore = authority.issue().write(directory / "node.pem")
        plain, encrypted, controller = free_port(), free_port(), free_port()
        listeners = f"PLAINTEXT://127.0.0.1:{plain},SSL://127.0.0.1:{encrypted}"
        settings = {
            "listeners": f"{listeners},CONTROLLER://127.0.0.1:{controller}",
            "advertised.listeners": listeners,
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT",
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.bootstrap.servers": f"127.0.0.1:{controller}",
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": keystore,
        }
        broker = replace(self.plain, settings={**self.plain.settings, **settings}).start(directory)
        broker.port = plain
        broker.encrypted = EncryptedListener(f"127.0.0.1:{encrypted}", Path(authority.write(directory / "authority.pem")))
        return broker
