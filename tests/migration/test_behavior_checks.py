"""Valid settings with which the new cluster would behave differently from the old one."""

from __future__ import annotations

import pytest

from odradek.storage.files.memory_filesystem import MemoryFileSystem
from tests.migration.recorded import old_broker, plan_of, recorded

UNCLEAN = {"unclean.leader.election.enable": "true"}
ACL_ZNODES = [path for path in recorded().znodes if path.startswith("/kafka-acl")]
REGISTRATION = {"endpoints": ["PLAINTEXT://kafka1:9092"], "listener_security_protocol_map": {"PLAINTEXT": "PLAINTEXT"}}


def planned(settings=None, changes=None, **choices):
    filesystem, tree = MemoryFileSystem(), recorded(changes=changes)
    return plan_of(filesystem, tree, [old_broker(filesystem, tree) | (settings or {})], **choices)


def test_a_cluster_that_never_had_an_authorizer_needs_none():
    assert planned(changes=dict.fromkeys(ACL_ZNODES), removals=["authorizer.class.name"]).findings.blockers == []


@pytest.mark.parametrize("deleted", [[], [path for path in ACL_ZNODES if path != "/kafka-acl"]], ids=["ACLs", "only super users"])
def test_a_missing_authorizer_blocks_until_the_operator_confirms(deleted):
    (blocker,) = planned(changes=dict.fromkeys(deleted), removals=["authorizer.class.name"]).findings.blockers

    assert "has used an authorizer" in blocker
    assert planned(removals=["authorizer.class.name"], assignments={"authorizer.class.name": ""}).findings.blockers == []


@pytest.mark.parametrize(
    ("settings", "registration", "expected"),
    [
        ({"listeners": "PLAINTEXT://:9092"}, {}, None),
        ({"listeners": "PLAINTEXT://0.0.0.0:1", "advertised.listeners": "PLAINTEXT://kafka1:9092"}, {}, None),
        ({"listeners": "PLAINTEXT://[::1]:9092"}, {"endpoints": ["PLAINTEXT://[::1]:9092"]}, None),
        ({"listeners": "PLAINTEXT://:9092", "advertised.host.name": "ignored"}, {}, "its file has PLAINTEXT://ignored:9092"),
        ({"listeners": "PLAINTEXT://:9092"}, {"listener_security_protocol_map": {"PLAINTEXT": "SSL"}}, "kafka1:9092 (SSL), but"),
        ({"listeners": "PLAINTEXT://:9092"}, {"rack": "east"}, "in rack east"),
    ],
)
def test_the_file_must_describe_the_running_broker(settings, registration, expected):
    blockers = planned(settings, {"/brokers/ids/1": REGISTRATION | registration}).findings.blockers
    assert [expected in blocker for blocker in blockers] == ([] if expected is None else [True])


@pytest.mark.parametrize(
    ("settings", "changes", "expected"),
    [
        (UNCLEAN, {}, "true by default"),
        ({}, {"/config/brokers/<default>": {"config": UNCLEAN}}, "true by default"),
        ({}, {"/config/topics/orders": {"config": UNCLEAN}}, "true for topics orders"),
    ],
)
def test_unclean_elections_are_reported(settings, changes, expected):
    assert expected in str(planned(settings, changes).findings.notices)
    assert "unclean" not in str(planned().findings.notices)


def test_settings_that_dedicated_controllers_need_are_reported():
    settings = {"default.replication.factor": "3"}

    assert "controllers 9 need the same values" in str(planned(settings, controllers="9@127.0.0.1:9093").findings.notices)
    assert "same values" not in str(planned(settings).findings.notices)


def test_dynamic_security_configs_have_the_effect_that_they_had():
    changes = {
        "/config/brokers/<default>": {"config": {"allow.everyone.if.no.acl.found": "false"}},
        "/config/brokers/1": {"config": {"ssl.truststore.location": "/ignored.pem"}},
    }
    plan = planned({"allow.everyone.if.no.acl.found": "true"}, changes)

    assert plan.findings.blockers == []
    assert plan.nodes[0].properties["allow.everyone.if.no.acl.found"] == "false"
    assert "ssl.truststore.location" not in plan.nodes[0].properties


def test_empty_kraft_settings_do_not_make_an_old_broker_a_kraft_node():
    plan = planned({"process.roles": "", "metadata.log.dir": ""})
    assert (plan.findings.blockers, plan.nodes[0].properties["metadata.log.dir"]) == ([], "/1/a")
