"""The services on a cluster of three: their state topics get three replicas, and their clients fail over."""

import asyncio
import socket
from contextlib import ExitStack, suppress

import httpx
import pytest

from odradek.console.cluster.services import Service
from odradek.services.state_replicas import StateReplicas
from odradek.sql.client.connection import connect
from odradek.sql.runtime.server.command_log import KEEPS_EVERYTHING
from odradek.testing import KafkaCluster
from odradek.web.clients.connect import WorkerClient
from odradek.web.clients.usage import usage_document
from tests.cli.admin.test_drain import Operator
from tests.connect.worker_server import WorkerServer
from tests.console.harness import started
from tests.registry.registry_server import RegistryServer
from tests.support.odradek_node import free_port
from tests.support.polling import eventually, wait_until
from tests.support.sql_server import sql_server

EVERYWHERE = [{1, 2, 3}]


@pytest.fixture(scope="module")
def cluster():
    with KafkaCluster(3) as cluster:
        yield cluster


@pytest.fixture
def operator(cluster):
    return Operator(cluster.nodes[1].inner_address)


def test_services_add_the_missing_replicas_of_their_state_topics(cluster, operator, tmp_path, monkeypatch):
    for module in ("registry.schemas_topic", "connect.serving", "sql.serving.rest.serving"):
        monkeypatch.setattr(f"odradek.{module}.REPLICAS_CHECK_S", 0.2)
    compacted = {"cleanup.policy": "compact"}
    topics = {"_schemas": compacted, "short-configs": compacted, "_confluent-ksql-short_command_topic": KEEPS_EVERYTHING}
    for name, settings in topics.items():
        operator.create(name, [2, 1], settings=settings)
    worker_settings = {"group.id": "short", "config.storage.topic": "short-configs", "config.storage.replication.factor": "3"}

    with (
        RegistryServer(cluster.bootstrap),
        WorkerServer(cluster.bootstrap, worker_settings),
        sql_server(cluster.bootstrap, tmp_path, {"ksql.service.id": "short"}),
    ):
        eventually(lambda: [operator.replicas(name) for name in topics], [EVERYWHERE] * 3)


def test_clients_continue_with_the_next_server(cluster, tmp_path):
    async def console_call(urls):
        async with httpx.AsyncClient(trust_env=False) as client:
            return await Service("Connect", urls, client, None).call("GET", "connectors")

    with WorkerServer(cluster.bootstrap) as worker, ExitStack() as stack:
        workers = f"http://127.0.0.1:{free_port()},{worker.url}"
        assert WorkerClient(workers, None, None).ask("GET", "connectors") == asyncio.run(console_call(workers)) == []
        assert usage_document({}, "connect", workers) is not None

        second = stack.enter_context(sql_server(cluster.bootstrap, tmp_path / "second", {"ksql.connect.url": workers}))
        with sql_server(cluster.bootstrap, tmp_path / "first") as first:
            session = stack.enter_context(connect(server=f"{first.url},{second.url}"))
            session.execute("CREATE STREAM clicks (page STRING) WITH (KAFKA_TOPIC='clicks', PARTITIONS=1, VALUE_FORMAT='JSON');")

        assert "CLICKS" in str(list(session.execute("SHOW STREAMS;")))
        assert list(session.execute("SHOW CONNECTORS;")) == []


def test_state_topic_that_is_created_while_a_node_is_down_gets_a_replica_there(tmp_path):
    with KafkaCluster(3) as cluster:
        operator = Operator(cluster.nodes[1].inner_address)
        operator.create("older", [1])
        cluster.nodes[3].stop()
        wait_until(lambda: operator(lambda admin: admin.describe_cluster()).brokers[3].is_fenced)

        with sql_server(operator.bootstrap, tmp_path, {"ksql.service.id": "new"}):
            eventually(lambda: operator.replicas("_confluent-ksql-new_command_topic"), EVERYWHERE)

        # A reassignment to the stopped node could not finish.
        operator(lambda admin: StateReplicas(admin, {"older": 3, "missing": 3}).complete())
        assert (operator.replicas("older"), operator.replicas("missing")) == ([{1}], [])


def test_member_serves_while_its_registry_cannot_start_and_starts_it_later(tmp_path):
    def subjects():
        with suppress(httpx.TransportError):
            return httpx.get(f"http://127.0.0.1:{registry_port}/subjects", trust_env=False, timeout=30).json()

    first_port, own_port, registry_port = free_port(), free_port(), free_port()
    joining = f"--data={tmp_path}/second", f"--port={own_port}", f"--join=127.0.0.1:{first_port}", f"--registry-port={registry_port}"
    with (
        socket.create_server(("127.0.0.1", registry_port)) as other_program,
        started(tmp_path, "up", f"--data={tmp_path}/first", f"--port={first_port}", ready="serves Kafka"),
        started(tmp_path, "up", *joining, ready="serves Kafka"),
    ):
        Operator(f"127.0.0.1:{own_port}").create("orders", [2])
        other_program.close()

        eventually(subjects, [])
