"""Record standbys that store their primary's password encrypted (since format 10), for `test_link_releases.py`.

    python -m tests.system.interop.link_release CHECKOUT COMMIT

One standby derives the key from a setting, and the other generates a key file. The clusters use SASL without TLS, so nothing expires.
"""

import sys
import tempfile
from contextlib import contextmanager
from pathlib import Path

from odradek.config.properties import format_properties
from tests.support.odradek_node import free_port
from tests.system.interop.platform_release import Platform
from tests.system.interop.processing_release import SETTINGS

RELEASES = Path(__file__).parent / "releases" / "link"
PRIMARY = "primary"
# A standby stores its primary's address, so this port is fixed. It is below those of `free_port`.
PRIMARY_PORT = 10_064
SETTINGS_BY_STANDBY = {"derived": {"delegation.token.secret.key": "a-test-secret"}, "generated": {}}
PASSWORD = "a-test-password"
LOGIN = f'org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="{PASSWORD}"'
CLIENT_SETTINGS = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.jaas.config": f"{LOGIN};"}
STORED_VALUE = "stored"


class Clusters(Platform):
    """Clusters of one node, each with a `server.properties` and a context of its name."""

    @contextmanager
    def cluster(self, name, settings=None):
        port = PRIMARY_PORT if name == PRIMARY else free_port()
        self._write_properties("client", CLIENT_SETTINGS)
        self._write_properties(name, _node_settings(name, port) | SETTINGS_BY_STANDBY.get(name, {}) | (settings or {}))
        self.run(f"context add {name} -b 127.0.0.1:{port} --config client.properties --replace")
        if not (self.folder / name).exists():
            cluster_id = self.run("storage random-uuid").decode().strip()
            self.run(f"storage format --config {name}.properties --cluster-id={cluster_id}")
        with self.started(f"start {name}.properties") as process:
            assert any(f"127.0.0.1:{port}" in line for line in process.stdout), "odradek start has exited"
            yield

    def produce(self, value):
        self.run(f"produce orders --context {PRIMARY}", f"{value}\n".encode())

    def copied_orders(self, standby):
        self.run(f"standby status --wait --context {standby}")
        return self.run(f"consume orders -e --context {standby}").decode().split()

    def files_with_password(self, name):
        return [path for path in (self.folder / name).rglob("*") if path.is_file() and PASSWORD.encode() in path.read_bytes()]

    def _write_properties(self, name, settings):
        (self.folder / f"{name}.properties").write_text(format_properties(settings))


def _node_settings(name, port):
    return SETTINGS | {
        "process.roles": "broker,controller",
        "node.id": "1",
        "log.dirs": name,
        "listeners": f"SASL_PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{port + 1000}",
        "listener.security.protocol.map": "SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.voters": f"1@127.0.0.1:{port + 1000}",
        "inter.broker.listener.name": "SASL_PLAINTEXT",
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config": f'{LOGIN} user_admin="{PASSWORD}";',
        "offsets.topic.replication.factor": "1",
        "transaction.state.log.replication.factor": "1",
        "transaction.state.log.min.isr": "1",
    }


def main(checkout, name):
    with tempfile.TemporaryDirectory() as text:
        clusters = Clusters(checkout.resolve() / "src", Path(text))
        link = {"odradek.standby.of": f"127.0.0.1:{PRIMARY_PORT}", "odradek.standby.client.properties": format_properties(CLIENT_SETTINGS)}
        with clusters.cluster(PRIMARY):
            clusters.run(f"topic create orders --partitions 1 --context {PRIMARY}")
            clusters.produce(STORED_VALUE)
            for standby in SETTINGS_BY_STANDBY:
                with clusters.cluster(standby, link):
                    assert clusters.copied_orders(standby) == [STORED_VALUE]
                assert clusters.files_with_password(standby) == []
        assert [path.parent.name for path in clusters.folder.rglob("standby-link.key")] == ["generated"]
        clusters.archive(RELEASES / f"{name}.tar.xz", [PRIMARY, *SETTINGS_BY_STANDBY])


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2])
