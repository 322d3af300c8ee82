"""A node writes down who did what, to a file and to a topic."""

from __future__ import annotations

import json
import time
from contextlib import closing
from pathlib import Path

from odradek.base.error_codes import ErrorCode
from odradek.protocol.messages.create_acls import AclCreation, CreateAclsRequest, CreateAclsResponse
from odradek.protocol.messages.create_topics import CreatableTopic, CreateTopicsRequest, CreateTopicsResponse
from odradek.protocol.messages.delete_topics import DeleteTopicsRequest, DeleteTopicsResponse, DeleteTopicState
from odradek.protocol.messages.fetch import FetchPartition, FetchRequest, FetchResponse, FetchTopic
from odradek.protocol.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic
from odradek.security.acl import AclOperation, PatternType, Permission, ResourceKind
from tests.broker.access.test_quotas_in_force import limit
from tests.support.node_in_process import NodeInProcess
from tests.support.polling import Deadline, wait_until
from tests.support.wire_client import WireClient


def lines_in(path: Path) -> list[dict[str, object]]:
    return [json.loads(line) for line in path.read_text().splitlines()] if path.exists() else []


def fetched(client: WireClient, topic: str) -> bytes:
    partition = FetchPartition(partition=0, fetch_offset=0, partition_max_bytes=1 << 20)
    response = client.request(FetchRequest(max_bytes=1 << 20, topics=[FetchTopic(topic, partitions=[partition])]), FetchResponse, 12)
    return bytes(response.responses[0].partitions[0].records or b"")


def test_refusals_and_changes_are_in_the_file_and_in_the_topic(tmp_path: Path) -> None:
    file = tmp_path / "audit.jsonl"
    settings = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found": "true",
        "odradek.audit.file": str(file),
        "odradek.audit.topic": "audit",
    }
    with NodeInProcess(settings) as node:
        client = node.client()
        made = client.request(CreateTopicsRequest([CreatableTopic(it, 1, 1) for it in ("audit", "orders")]), CreateTopicsResponse, 7)
        assert {it.error_code for it in made.topics} == {ErrorCode.NONE}
        deny = AclCreation(ResourceKind.TOPIC, "orders", PatternType.LITERAL, "User:*", "*", AclOperation.DESCRIBE, Permission.DENY)
        client.request(CreateAclsRequest([deny]), CreateAclsResponse, 3)
        asked = ListOffsetsRequest(-1, topics=[ListOffsetsTopic("orders", [ListOffsetsPartition(0, timestamp=-1)])])
        assert client.request(asked, ListOffsetsResponse, 7).topics[0].partitions[0].error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED
        deadline = Deadline()
        while b"ListOffsets" not in (records := fetched(client, "audit")):
            assert deadline.is_ahead, "the topic has no such record"
            time.sleep(0.05)
        client.close()

    (refusal,) = [line for line in lines_in(file) if line["request"] == "ListOffsets"]
    time_of_refusal = refusal.pop("time")
    assert str(time_of_refusal).endswith("Z")
    assert refusal == {
        "node": 1,
        "principal": "User:ANONYMOUS",
        "host": "127.0.0.1",
        "listener": "PLAINTEXT",
        "client_id": "wire-client",
        "request": "ListOffsets",
        "operation": "DESCRIBE",
        "resource": "TOPIC",
        "name": "orders",
        "allowed": False,
        "reason": "entry",
        "entry": "everybody may not describe the topic orders.",
    }
    assert {"request": "CreateTopics", "operation": "CREATE", "allowed": True}.items() <= lines_in(file)[0].items()
    assert b'"request": "ListOffsets"' in records


def test_default_quota_does_not_throttle_the_audit_topic() -> None:
    """At one byte per second, the first write would delay the next by minutes."""
    settings = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found": "true",
        "odradek.audit.topic": "audit",
    }
    with NodeInProcess(settings) as node, closing(node.client()) as client:
        client.request(CreateTopicsRequest([CreatableTopic("audit", 1, 1)]), CreateTopicsResponse, 7)
        limit(client, "producer_byte_rate", 1.0, kind="user")

        for name in ("first-topic", "second-topic", "third-topic"):
            client.request(DeleteTopicsRequest(topics=[DeleteTopicState(name=name)]), DeleteTopicsResponse, 6)
            wait_until(lambda name=name: name.encode() in fetched(client, "audit"), f"the audit record of {name}", timeout_s=30)

        assert fetched(client, "audit").count(b"first-topic") == fetched(client, "audit").count(b"third-topic")
