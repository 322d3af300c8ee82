"""Machines adopt `odradek up --advertise` one at a time. tests/system/hosts runs the option behind real NAT."""

from contextlib import closing

import pytest

from odradek.protocol.messages.metadata import MetadataRequest, MetadataResponse
from tests.support.odradek_node import free_port
from tests.support.polling import TIMEOUT_S
from tests.support.wire_client import WireClient
from tests.system.integration.cluster.machines import Machines
from tests.system.integration.cluster.test_up_cluster import running_up

# Other tests use 127.0.0.1, so the internal ports are free on these addresses.
HOSTS = ["127.0.7.1", "127.0.7.2", "127.0.7.3"]


def advertised_by(address):
    """This node's own response. A client library may query any broker, and one without the option returns the internal ports."""
    host, _, port = address.rpartition(":")
    with closing(WireClient(host, int(port), timeout_s=TIMEOUT_S)) as client:
        brokers = client.request(MetadataRequest(topics=[]), MetadataResponse, 12).brokers
    return {broker.node_id: f"{broker.host}:{broker.port}" for broker in brokers}


@pytest.mark.timeout(400)
def test_cluster_works_while_its_machines_get_the_option_and_one_loses_its_disk(tmp_path):
    with closing(Machines(tmp_path, [f"{host}:{free_port()}" for host in HOSTS])) as machines:
        machines.serve(0, 1, 2)
        machines.await_health()
        machines.run("topic create orders --replication-factor 3")
        before = advertised_by(machines.addresses[0])

        for index, host in enumerate(HOSTS):
            machines.stop(index)
            if index == 2:
                machines.lose_disk(index)
            machines.start(index, "--advertise", host)
            assert "   internal: " in machines.outcome(index), machines.output(index)
            machines.await_health()
            machines.run("produce orders", b"%d\n" % index)
            assert advertised_by(machines.addresses[0]) == before

        assert machines.run("consume orders -e").split() == ["0", "1", "2"]


def test_local_cluster_advertises_consecutive_ports(tmp_path):
    options = ["--nodes", "2", "--host", "127.0.7.4", "--port", "0", "--advertise", "127.0.7.5:19092"]

    with running_up("--data", str(tmp_path / "data"), *options) as (_, bootstrap):
        assert bootstrap == "127.0.7.5:19092,127.0.7.5:19093"
