"""`odradek start --from-env` runs the environments of published compose files."""

from pathlib import Path

import pytest
import yaml

from odradek.cli.node.container.environment import read_environment
from odradek.config.broker.settings_file import load_broker_settings
from odradek.config.properties import format_properties
from tests.support.certificates import Authority
from tests.system.deployment.containers import Container, launched, move_to_loopback, read, write

PUBLISHED = yaml.safe_load((Path(__file__).parent / "published_environments.yaml").read_text())
PASSWORD = "abcdefgh"


def environments(name):
    return {service: PUBLISHED[name]["shared"] | own for service, own in PUBLISHED[name]["services"].items()}


def mount_secrets(root):
    """Create the files that Apache Kafka's TLS examples mount, in formats that Odradek reads. Returns a client's settings."""
    secrets = root / "etc/kafka/secrets"
    secrets.mkdir(parents=True)
    authority = Authority()
    (secrets / "kafka01.keystore.jks").write_bytes(authority.issue().pkcs12(PASSWORD))
    for name in ("kafka_keystore_creds", "kafka_ssl_key_creds", "kafka_truststore_creds"):
        (secrets / name).write_text(f"{PASSWORD}\n")
    return {
        "security.protocol": "SSL",
        "ssl.truststore.location": authority.write(secrets / "kafka.truststore.jks"),
        "ssl.keystore.location": authority.issue("client").write(root / "client.pem"),
    }


@pytest.mark.parametrize("name", PUBLISHED)
def test_unchanged_environment_gives_valid_settings(name, tmp_path):
    mount_secrets(tmp_path)
    if "mounted" in PUBLISHED[name]:
        (tmp_path / "mnt/shared/config").mkdir(parents=True)
        (tmp_path / "mnt/shared/config/server.properties").write_text(format_properties(PUBLISHED[name]["mounted"]))
    node_ids = set()
    for environment in environments(name).values():
        node = read_environment(environment, tmp_path, None, {})
        node_ids.add(load_broker_settings(node.properties, node.file).given["node.id"])
    assert len(node_ids) == len(PUBLISHED[name]["services"])


@pytest.mark.slow
@pytest.mark.parametrize("name", PUBLISHED)
def test_nodes_become_ready_and_serve_records(name, tmp_path):
    tls = mount_secrets(tmp_path)
    containers = [Container(tmp_path / service, environment) for service, environment in environments(name).items()]
    move_to_loopback(containers)
    for one in containers:
        for variable, value in one.environment.items():
            if variable.endswith(("_FILENAME", "_CREDENTIALS")):
                one.environment[variable] = str(tmp_path / "etc/kafka/secrets" / value)
        if "mounted" in PUBLISHED[name]:
            mounted = PUBLISHED[name]["mounted"].items()
            local = {key: one.with_own_addresses(value).replace("/etc/kafka", f"{tmp_path}/etc/kafka") for key, value in mounted}
            (tmp_path / "server.properties").write_text(format_properties(local))
            one.command.append(str(tmp_path / "server.properties"))
    broker = containers[-1]
    listener = next(one for one in ("SSL", "PLAINTEXT", "EXTERNAL") if one in broker.ports)
    client = tls if listener == "SSL" else {}

    with launched(containers):
        for one in containers:
            one.wait_for()
        write(broker.address(listener), b"first", client)
        assert read(broker.address(listener), 1, client) == [b"first"]
