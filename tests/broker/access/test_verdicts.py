"""Authorization decisions that must match Apache Kafka's, the decision cache, and what reaches the audit log."""

import gc
import tracemalloc

from odradek.base.error_codes import ErrorCode
from odradek.base.steps import complete
from odradek.broker.access import audit
from odradek.broker.access.permissions import Access
from odradek.broker.handlers.consumer_group_describe import _as_allowed
from odradek.config.broker.security_settings import STANDARD_AUTHORIZER
from odradek.protocol import api_keys
from odradek.protocol.messages.consumer_group_describe import Assignment, DescribedGroup, Member, TopicPartitions
from odradek.protocol.messages.create_acls import AclCreation, CreateAclsRequest, CreateAclsResponse
from odradek.protocol.messages.create_topics import CreatableTopic, CreateTopicsRequest, CreateTopicsResponse
from odradek.protocol.messages.delete_topics import DeleteTopicsRequest, DeleteTopicsResponse
from odradek.security.acl import AclOperation, PatternType, Permission, ResourceKind
from odradek.security.client_identity import anonymous_client
from tests.broker.access.test_audit import fetched, lines_in
from tests.broker.handlers.cluster_node import ClusterNode
from tests.support.node_in_process import NodeInProcess
from tests.support.polling import wait_until

OPEN = {"authorizer.class.name": STANDARD_AUTHORIZER, "allow.everyone.if.no.acl.found": "true"}


def acl(name, operation, permission=Permission.ALLOW, kind=ResourceKind.TOPIC):
    return AclCreation(kind, name, PatternType.LITERAL, "User:*", "*", operation, permission)


def create(client, *names):
    response = client.request(CreateTopicsRequest([CreatableTopic(name, 1, 1) for name in names]), CreateTopicsResponse, 7)
    assert {topic.error_code for topic in response.topics} == {ErrorCode.NONE}


def delete(client, *names):
    response = client.request(DeleteTopicsRequest(topic_names=list(names), timeout_ms=10_000), DeleteTopicsResponse, 5)
    return {result.name: result.error_code for result in response.responses}


def test_deleting_by_name_needs_describe_and_reports_unknown_topics():
    with NodeInProcess(OPEN) as node:
        client = node.client()
        create(client, "hidden", "visible", "deletable")
        acls = [
            acl("kafka-cluster", AclOperation.CLUSTER_ACTION, kind=ResourceKind.CLUSTER),
            acl("hidden", AclOperation.DELETE),
            acl("hidden", AclOperation.DESCRIBE, Permission.DENY),
            acl("visible", AclOperation.DESCRIBE),
            acl("gone", AclOperation.DESCRIBE),
            acl("deletable", AclOperation.DELETE),
        ]
        client.request(CreateAclsRequest(acls), CreateAclsResponse, 3)

        assert delete(client, "hidden", "visible", "gone", "deletable") == {
            "hidden": ErrorCode.TOPIC_AUTHORIZATION_FAILED,
            "visible": ErrorCode.TOPIC_AUTHORIZATION_FAILED,
            "gone": ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
            "deletable": ErrorCode.NONE,
        }
        client.close()


def test_only_assigned_topics_hide_a_consumer_group():
    access, context = Access(frozenset(), False), ClusterNode().context(api_keys.CONSUMER_GROUP_DESCRIBE, 0)
    subscribed = DescribedGroup(members=[Member(subscribed_topic_names=["secret"])])
    assigned = DescribedGroup(members=[Member(assignment=Assignment([TopicPartitions(topic_name="secret")]))])

    assert [complete(_as_allowed(access, one, context)).error_code for one in (subscribed, assigned)] == [
        0,
        ErrorCode.TOPIC_AUTHORIZATION_FAILED,
    ]


def test_names_that_a_client_makes_up_are_not_cached():
    for super_users in (frozenset(), frozenset({"User:ANONYMOUS"})):
        rights = Access(super_users, False).of_topics(anonymous_client("127.0.0.1", "PLAINTEXT"))
        tracemalloc.start()
        for number in range(100):
            rights.may_read(f"{number:030000}", None)
            rights.may_write(f"{number:030000}".encode(), None, False)
        gc.collect()
        retained = tracemalloc.get_traced_memory()[0]
        tracemalloc.stop()

        assert retained < 1_000_000


def test_audit_log_has_steady_consumers_and_the_topics_that_a_super_user_deletes(tmp_path, monkeypatch):
    monkeypatch.setattr("odradek.security.audit.REPEATED_MS", 0)
    monkeypatch.setattr(audit, "PAUSE_S", 0.01)
    file = tmp_path / "audit.jsonl"
    with NodeInProcess(OPEN | {"super.users": "User:ANONYMOUS", "odradek.audit.file": str(file)}) as node:
        client = node.client()
        create(client, "orders")

        def audited_fetches():
            fetched(client, "orders")
            return sum(line.get("request") == "Fetch" for line in lines_in(file))

        wait_until(audited_fetches, "the consumer's second line", accept=lambda count: count >= 2)
        delete(client, "orders")
        client.close()

    assert "orders" in [line.get("name") for line in lines_in(file) if line.get("request") == "DeleteTopics"]
