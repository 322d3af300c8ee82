"""A machine was migrated, old brokers then ran on other machines, and only those machines were migrated with the new fingerprint."""

from __future__ import annotations

import pytest

from odradek.migration.directory_writer import check_reversible, migrate_node
from odradek.protocol.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResponse
from odradek.storage.files.memory_filesystem import MemoryFileSystem
from tests.migration.recorded import NOW_MS, old_broker, plan_of, recorded
from tests.support.node_in_process import NodeInProcess
from tests.support.odradek_node import free_port

EARLY = {"/config/brokers/1": None, "/config/topics/payments": {"config": {"retention.ms": "1000"}}}
LATE = EARLY | {"/controller_epoch": 2**31 - 1, "/config/topics/payments": {"config": {"retention.ms": "-1"}}}


def migrated(filesystem, *changes):
    """Migrate brokers 1 and 2, each from its own state of ZooKeeper, and return their settings. Node 1 is the controller."""
    controllers, settings = f"1@127.0.0.1:{free_port()}", []
    for node_id, change in enumerate(changes, start=1):
        tree = recorded(changes=change)
        plan = plan_of(filesystem, tree, [old_broker(filesystem, tree, node_id)], controllers=controllers)
        migrate_node(filesystem, plan, plan.nodes[0], NOW_MS)
        check_reversible(filesystem, [directory.path for directory in plan.nodes[0].directories])
        settings.append({**plan.nodes[0].properties, "controller.quorum.bootstrap.servers": "", "controlled.shutdown.enable": "false"})
    return settings


def retention_on(node):
    resource = DescribeConfigsResource(resource_type=2, resource_name="payments", configuration_keys=["retention.ms"])
    client = node.client()
    response = client.request(DescribeConfigsRequest(resources=[resource]), DescribeConfigsResponse, 4)
    client.close()
    return response.results[0].configs[0].value


def test_a_node_with_older_metadata_gets_that_of_the_quorum():
    filesystem = MemoryFileSystem()
    controller, stale = migrated(filesystem, LATE, EARLY)

    with NodeInProcess(controller, filesystem), NodeInProcess(stale, filesystem, seed=2) as node:
        assert retention_on(node) == "-1"


def test_a_node_with_newer_metadata_than_the_quorum_does_not_start():
    filesystem = MemoryFileSystem()
    controller, newer = migrated(filesystem, EARLY, LATE)

    with NodeInProcess(controller, filesystem), pytest.raises(Exception, match="the leader of the quorum ends epoch"):
        NodeInProcess(newer, filesystem, seed=2).__enter__()
