"""A container's first start, restart, probes and secrets, with real processes."""

import socket
from contextlib import ExitStack

import pytest
import yaml

from odradek.broker.metrics.endpoint import CONNECTIONS_MAX
from odradek.cli.main import main
from odradek.client.errors import ClientError
from tests.system.deployment.containers import LOOPBACK, REPOSITORY, START_S, Container, launched, move_to_loopback, read, write


def compose_environment():
    service = yaml.safe_load((REPOSITORY / "deploy/compose.yaml").read_text())["services"]["kafka"]
    return {name: str(value) for name, value in service["environment"].items()}


def test_node_formats_once_keeps_its_records_and_hides_provided_values(tmp_path, capsys):
    variables = {
        "KAFKA_HEAP_OPTS": "-Xmx1G",
        "KAFKA_JMX_PORT": "9101",
        "KAFKA_CONFIG_PROVIDERS": "env",
        "KAFKA_METRIC_REPORTERS": "${env:HIDDEN}",
        "KAFKA_NUM_PARTITIONS": "${env:PARTITIONS}",
        "KAFKA_LOG4J_ROOT_LOGLEVEL": "DEBUG",
        "HIDDEN": "s3cret.Value",
        "PARTITIONS": "2",
    }
    node = Container(tmp_path, compose_environment() | variables)
    move_to_loopback([node])
    with launched([node]), ExitStack() as idle:
        node.wait_for()
        write(node.address("HOST"), b"first")
        assert main(["kafka-configs", "--bootstrap-server", node.address("HOST"), "--describe", "--all", "--broker", "1"]) == 0
        described = capsys.readouterr().out
        assert "metric.reporters=null sensitive=true" in described
        assert "num.partitions=2 " in described
        assert "s3cret" not in described
        assert node.probe("/metrics")[0] == 404
        for _ in range(CONNECTIONS_MAX + 1):
            idle.enter_context(socket.create_connection((LOOPBACK, node.health_port)))
        assert node.probe("/livez") == (200, "ok")
        node.stop()
    identity = (tmp_path / "data/meta.properties").read_text()

    with launched([node]):
        node.wait_for()
        assert read(node.address("HOST"), 1) == [b"first"]
    assert node.log.count("formatted empty storage") == 1
    assert "variables=KAFKA_HEAP_OPTS,KAFKA_JMX_PORT help=" in node.log
    assert "s3cret" not in node.log

    node.environment["CLUSTER_ID"] = "4L6g3nShT-eMCtK--X86sw"
    with launched([node]):
        assert node.process.wait(START_S) == 1
    assert "storage is never reformatted" in node.log
    assert (tmp_path / "data/meta.properties").read_text() == identity


def test_node_without_a_quorum_is_live_but_not_ready(tmp_path):
    nodes = [
        Container(tmp_path / own, compose_environment() | {"KAFKA_NODE_ID": own, "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@a:1,2@b:1"})
        for own in "12"
    ]
    move_to_loopback(nodes)
    with launched(nodes[:1]):
        nodes[0].wait_for("/livez")
        assert nodes[0].probe("/readyz") == (503, "starting")
        nodes[0].stop()


def test_bitnami_users_authenticate_with_plain_and_scram(tmp_path):
    environment = {name.replace("KAFKA_", "KAFKA_CFG_"): value for name, value in compose_environment().items()} | {
        "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP": "HOST:SASL_PLAINTEXT,INTERNAL:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
        "KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL": "PLAIN",
        "KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL": "PLAIN",
        "KAFKA_INTER_BROKER_PASSWORD": "of-brokers",
        "KAFKA_CONTROLLER_PASSWORD": "of-controllers",
        "KAFKA_CLIENT_USERS": "anna,ben",
        "KAFKA_CLIENT_PASSWORDS": 'an"na,b\\en',
    }
    node = Container(tmp_path, environment)
    move_to_loopback([node])

    def user(mechanism, name, password):
        return {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": mechanism, "sasl.username": name, "sasl.password": password}

    with launched([node]):
        node.wait_for()
        write(node.address("HOST"), b"first", user("PLAIN", "anna", 'an"na'))
        assert read(node.address("HOST"), 1, user("SCRAM-SHA-512", "ben", "b\\en")) == [b"first"]
        with pytest.raises(ClientError, match=r"(?i)authenticat"):
            write(node.address("HOST"), b"second", user("PLAIN", "user", "bitnami") | {"max.block.ms": "3000"})
