"""Every API, asked by clients with different rights: our node refuses, leaves out and allows what Apache Kafka does.

The file beside this one has what Apache Kafka answered: for each request, by asker, the error codes and the names that a response
shows. Clients are told apart by the address from which they come, so that no password is needed; the node's own is 127.0.0.1.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final, NoReturn, cast

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import Uuid
from odradek.protocol import apis
from odradek.protocol.message import Message
from odradek.protocol.messages.create_acls import AclCreation, CreateAclsRequest, CreateAclsResponse
from odradek.protocol.messages.create_topics import CreatableTopic, CreateTopicsRequest, CreateTopicsResponse
from odradek.protocol.messages.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from odradek.protocol.messages.init_producer_id import InitProducerIdRequest, InitProducerIdResponse
from odradek.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic, MetadataResponse
from odradek.protocol.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
    OffsetCommitResponse,
)
from odradek.security.acl import CLUSTER_NAME, AclOperation, PatternType, Permission, ResourceKind
from odradek.wire.structure import Structure, fields_of
from tests.support.metadata_propagation import wait_for_metadata
from tests.support.odradek_node import OdradekNode
from tests.support.polling import wait_until
from tests.support.reference_kafka import ReferenceNode, missing_reason
from tests.support.shared_broker import NO_RETENTION
from tests.support.wire_client import WireClient
from tests.system.conformance.nodes import Node
from tests.system.conformance.rights_requests import BILLS, GROUP, ORDERS, TIMEOUT_MS, TRANSACTION, Asked, requests

EXPECTED: Final = Path(__file__).with_name("expected_rights.txt")
SETTINGS: Final = {
    **NO_RETENTION,
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    # The node needs no entry until there are some, and one for its own address from then on.
    "allow.everyone.if.no.acl.found": "true",
    "auto.create.topics.enable": "false",
    "offsets.topic.num.partitions": "1",
    "offsets.topic.replication.factor": "1",
    "transaction.state.log.num.partitions": "1",
    "transaction.state.log.replication.factor": "1",
    "transaction.state.log.min.isr": "1",
}
NODE: Final = "127.0.0.1"
ASKERS: Final = {"nobody": "127.0.0.2", "reader": "127.0.0.3", "writer": "127.0.0.4", "owner": "127.0.0.5", "operator": "127.0.0.6"}

# What a part of a response is about, by the field that says it.
_IDENTIFIERS: Final = ("name", "topic", "topic_name", "group_id", "transactional_id", "key", "resource_name", "user", "feature")
_NOT_SHOWN: Final = frozenset({"members", "brokers", "nodes", "configs", "api_keys", "supported_features", "finalized_features", "log_dir"})


def entry(kind: ResourceKind, name: str, asker: str, operation: AclOperation, pattern: PatternType = PatternType.LITERAL) -> AclCreation:
    host = ASKERS.get(asker, NODE)
    return AclCreation(kind, name, pattern, "User:ANONYMOUS", host, operation, Permission.ALLOW)


ENTRIES: Final = [
    entry(ResourceKind.CLUSTER, CLUSTER_NAME, "node", AclOperation.ALL),
    *(entry(kind, "*", "node", AclOperation.ALL) for kind in (ResourceKind.TOPIC, ResourceKind.GROUP, ResourceKind.TRANSACTIONAL_ID)),
    entry(ResourceKind.TOPIC, ORDERS, "reader", AclOperation.READ),
    entry(ResourceKind.GROUP, GROUP, "reader", AclOperation.READ),
    entry(ResourceKind.TOPIC, ORDERS, "writer", AclOperation.WRITE),
    entry(ResourceKind.TRANSACTIONAL_ID, TRANSACTION, "writer", AclOperation.WRITE),
    entry(ResourceKind.TOPIC, "ord", "owner", AclOperation.ALL, PatternType.PREFIXED),
    entry(ResourceKind.TOPIC, "abs", "owner", AclOperation.ALL, PatternType.PREFIXED),
    entry(ResourceKind.GROUP, "*", "owner", AclOperation.ALL),
    entry(ResourceKind.TRANSACTIONAL_ID, "*", "owner", AclOperation.ALL),
    entry(ResourceKind.CLUSTER, CLUSTER_NAME, "operator", AclOperation.ALL),
]


def client_of(node: Node, asker: str) -> WireClient:
    return WireClient(NODE, int(node.bootstrap.rpartition(":")[2]), source_host=ASKERS.get(asker, NODE))


def topic_ids(client: WireClient) -> dict[str, Uuid]:
    response = client.request(MetadataRequest([MetadataRequestTopic(name=it) for it in (ORDERS, BILLS)], False), MetadataResponse, 12)
    return {topic.name or "": topic.topic_id for topic in response.topics if topic.error_code == ErrorCode.NONE}


def prepare(node: Node) -> dict[str, Uuid]:
    """Make topics, coordinators and entries, and wait until the node knows of all of them; the ids of the topics."""
    client = client_of(node, "node")
    made = CreateTopicsRequest([CreatableTopic(name, 1, 1) for name in (ORDERS, BILLS)], TIMEOUT_MS)
    assert {it.error_code for it in client.request(made, CreateTopicsResponse, 7).topics} == {ErrorCode.NONE}
    wait_until(lambda: len(topic_ids(client)) == 2)

    def is_coordinated(key_type: int) -> bool:
        found = client.request(FindCoordinatorRequest(key_type=key_type, coordinator_keys=[GROUP]), FindCoordinatorResponse, 5)
        return found.coordinators[0].error_code == ErrorCode.NONE

    wait_until(lambda: is_coordinated(0) and is_coordinated(1))
    commit = OffsetCommitRequest(GROUP, topics=[OffsetCommitRequestTopic(ORDERS, partitions=[OffsetCommitRequestPartition(0, 1)])])
    wait_until(lambda: client.request(commit, OffsetCommitResponse, 8).topics[0].partitions[0].error_code == ErrorCode.NONE)

    def is_begun(transactional_id: str | None) -> bool:
        begun = client.request(InitProducerIdRequest(transactional_id, TIMEOUT_MS), InitProducerIdResponse, 5)
        return begun.error_code == ErrorCode.NONE

    wait_until(lambda: is_begun(None))
    wait_until(lambda: is_begun(TRANSACTION))
    assert {it.error_code for it in client.request(CreateAclsRequest(ENTRIES), CreateAclsResponse, 3).results} == {ErrorCode.NONE}
    nobody = client_of(node, "nobody")
    wait_until(lambda: not topic_ids(nobody))
    # Kafka applies the ACLs one at a time.
    wait_for_metadata(node.bootstrap)
    return topic_ids(client)


def outcomes(value: object, name: str = "") -> Iterator[str]:
    """The error codes of a response, with what each is about, and the names that it shows."""
    if isinstance(value, list):
        for element in value:
            yield from outcomes(element, name)
    elif isinstance(value, Structure):
        fields = fields_of(value)
        name = next((str(fields[it]) for it in _IDENTIFIERS if fields.get(it)), name)
        codes = [ErrorCode(cast(int, code)).name for field, code in fields.items() if field.endswith("error_code")]
        operations = [f"{code:b}" for field, code in fields.items() if field.endswith("authorized_operations") and cast(int, code) >= 0]
        if codes or operations or name:
            yield " ".join([name, *codes, *operations]).strip()
        for field, inner in fields.items():
            if field not in _NOT_SHOWN:
                yield from outcomes(inner, name)


def answer(client: WireClient, asked: Asked) -> str:
    try:
        response: Message = client.request(asked.request, apis.response_type(asked.request.API_KEY), asked.version)
    except ConnectionError:
        return "the connection ends"
    return ", ".join(sorted(set(outcomes(response)))) or "nothing"


def answers(node: Node) -> str:
    """A line for each request and asker."""
    ids = prepare(node)
    lines = []
    for asker in ASKERS:
        client = client_of(node, asker)
        for asked in requests(ids):
            name = apis.api_of(asked.request.API_KEY).name
            lines.append(f"{name}{asked.variant and ' '}{asked.variant} | {asker} | {answer(client, asked)}")
        client.close()
    return "\n".join(sorted(lines)) + "\n"


def test_clients_are_refused_what_apache_kafka_refuses_them(tmp_path: Path) -> None:
    node = OdradekNode(tmp_path, SETTINGS)
    node.start()
    try:
        given = answers(node)
    finally:
        node.stop()

    assert given.splitlines() == EXPECTED.read_text().splitlines()


def test_expected_refusals_are_those_of_apache_kafka(tmp_path: Path, record_reference: bool, absent: Callable[[str], NoReturn]) -> None:
    reason = missing_reason()
    if reason:
        absent(reason)
    node = ReferenceNode(tmp_path, SETTINGS)
    node.start()
    try:
        given = answers(node)
    finally:
        node.stop()
    if record_reference:
        EXPECTED.write_text(given)

    assert given.splitlines() == EXPECTED.read_text().splitlines()
