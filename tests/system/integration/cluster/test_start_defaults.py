"""Nodes that run from a server.properties without any replication setting."""

from contextlib import ExitStack

from odradek.client import NewTopic
from odradek.client.blocking import Admin
from tests.support.odradek_node import free_port
from tests.support.polling import wait_until
from tests.system.integration.node_process import NodeProcess


def test_new_cluster_of_three_has_three_replicas_and_a_minimum_isr_of_two(tmp_path):
    ports = {node_id: (free_port(), free_port()) for node_id in (1, 2, 3)}
    voters = ",".join(f"{node_id}@127.0.0.1:{controller}" for node_id, (_, controller) in ports.items())
    nodes = []
    with ExitStack() as stack:
        for node_id, (client, controller) in ports.items():
            settings = {
                "node.id": str(node_id),
                "process.roles": "broker,controller",
                "controller.quorum.voters": voters,
                "listeners": f"PLAINTEXT://127.0.0.1:{client},CONTROLLER://127.0.0.1:{controller}",
            }
            node = NodeProcess(tmp_path / str(node_id), settings, has_automatic_replication=True)
            stack.callback(node.close)
            node.start()
            nodes.append(node)
        for node in nodes:
            node.wait_for("broker registered")
        admin = stack.enter_context(Admin(f"127.0.0.1:{ports[1][0]}"))
        wait_until(lambda: len(admin.describe_cluster().brokers) == 3)

        admin.create_topics({"orders": NewTopic()}).all()

        wait_until(lambda: "orders" in admin.describe_topics(["orders"]).topics)
        assert len(admin.describe_topics(["orders"]).topics["orders"].partitions[0].replica_ids) == 3
        assert admin.topic_settings(["orders"], ["min.insync.replicas"]).single()["min.insync.replicas"].value == "2"
