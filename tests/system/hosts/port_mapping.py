"""Follows the opening of docs/nat.md: the whole secured platform on one network host, used only through its mapped ports."""

import os
import re
import shlex
import shutil
import ssl
import sys
import tempfile
from pathlib import Path

import httpx
from confluent_kafka import Consumer, TopicPartition

from odradek.config.properties import parse_properties
from odradek.security.jaas import parse_login_module
from tests.docs.three_machines import NAT_PAGE, ODRADEK, succeed
from tests.support.polling import TIMEOUT_S, wait_until
from tests.system.hosts.clusters import start_logged
from tests.system.hosts.network import HOSTS, Network, missing_reason, name_of
from tests.system.integration.isolated_network import cables, enter_isolated_network

PUBLIC_NAME = "kafka-1.example.com"
PORTS = {port + 10_000: port for port in (9092, 8080, 8081, 8083, 8088)}
SECURITY = Path("data.security")


def start_platform(network, up):
    network.names.addresses[PUBLIC_NAME] = network.names.addresses[name_of(1)]
    network.forward(PORTS)
    platform = start_logged(network, 1, "platform", [*ODRADEK, *shlex.split(up)[1:], "--data", "data"])
    log = Path("platform.log")
    wait_until(lambda: "REST proxy is ready" in log.read_text() or platform.poll() is not None, "the platform")
    assert f"Odradek serves Kafka clients at {PUBLIC_NAME}:19092 " in log.read_text(), log.read_text()
    return platform


def use_services():
    """Connect, SQL and the registry each have to reach the broker, and SQL also the other two."""
    succeed("odradek connect list")
    succeed("odradek sql -e \"CREATE STREAM orders (id INT) WITH (KAFKA_TOPIC='orders', VALUE_FORMAT='AVRO', PARTITIONS=1);\"")
    succeed("odradek sql -e 'INSERT INTO orders (id) VALUES (7);'")
    succeed("odradek sql -e 'SHOW CONNECTORS;'")
    assert "orders-value" in succeed("odradek schema list")
    assert '"ID":7' in succeed("odradek consume orders -n 1").replace(" ", "")
    succeed("odradek doctor")


def use_console():
    """A browser's request gets the sign-in page only if it names a host that the server knows."""
    trust = ssl.create_default_context(cafile=SECURITY / "certificate.pem")
    headers = {"Sec-Fetch-Site": "none", "Sec-Fetch-Mode": "navigate"}
    response = httpx.get(f"https://{PUBLIC_NAME}:18080/", headers=headers, verify=trust, follow_redirects=True, trust_env=False)
    assert 'type="password"' in response.text, response.text


def use_librdkafka():
    jaas = parse_properties((SECURITY / "client.properties").read_text())["sasl.jaas.config"]
    login = parse_login_module(jaas).options
    settings = {
        "bootstrap.servers": f"{PUBLIC_NAME}:19092",
        "group.id": "readers",
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": str(SECURITY / "certificate.pem"),
        "sasl.mechanism": "PLAIN",
        "sasl.username": login["username"],
        "sasl.password": login["password"],
    }
    consumer = Consumer(settings)
    consumer.assign([TopicPartition("orders", 0, 0)])
    record = consumer.poll(TIMEOUT_S)
    assert record is not None
    assert record.error() is None
    consumer.commit(record, asynchronous=False)
    consumer.close()


def main():
    if reason := missing_reason():
        sys.exit(f"error: {reason}")
    enter_isolated_network()
    directory = Path(tempfile.mkdtemp(prefix="odradek-port-mapping-"))
    print(f"the logs are in {directory}", flush=True)
    os.environ["PYTHONPATH"] = os.pathsep.join([str(Path.cwd() / "src"), str(Path.cwd())])
    os.environ["XDG_CONFIG_HOME"] = str(directory)
    os.chdir(directory)
    up, add_context = re.findall(r"^    (odradek .*)", NAT_PAGE, re.MULTILINE)

    platform = start_platform(Network(directory, cables(len(HOSTS)), has_nat=True), up)
    succeed(add_context.replace("client.properties", str(SECURITY / "client.properties")))
    use_services()
    use_console()
    use_librdkafka()
    platform.terminate()
    platform.wait()
    shutil.rmtree(directory)
    print("the broker and every service work through their mapped ports")


if __name__ == "__main__":
    main()
