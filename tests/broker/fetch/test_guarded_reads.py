"""Fetch with an authorizer: topics that are named by id, and sessions of clients that cannot read what they name."""

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import Uuid
from odradek.broker.access.permissions import Access
from odradek.broker.fetch.guarded_reads import GuardedReads
from odradek.broker.fetch.sessions import UNREADABLE_MAX
from odradek.protocol.internal_records.metadata import AccessControlEntryRecord
from odradek.protocol.messages.fetch import FetchTopic
from odradek.security.acl import AclOperation, PatternType, Permission, ResourceKind
from tests.broker.fetch.reader import Reader, at, by_name
from tests.broker.fetch.test_idle_partitions import COUNT, Node, Session
from tests.broker.small_node import NODE_ID


def reading_acl(id_byte, topic, permission):
    return AccessControlEntryRecord(
        id=Uuid(id_byte * 16),
        resource_type=ResourceKind.TOPIC,
        resource_name=topic,
        pattern_type=PatternType.LITERAL,
        principal="User:*",
        host="*",
        operation=AclOperation.READ,
        permission_type=permission,
    )


def guarded_node(permission, *, replicas=(NODE_ID,)):
    """Return a node whose only ACL is for reading `orders`. Every other topic gets the opposite decision."""
    node = Node(replicas=replicas)
    access = Access(frozenset(), permission is Permission.DENY)
    node.metadata.add(access)
    node.gate = GuardedReads(access, None)
    node.replay(reading_acl(b"a", "orders", permission))
    return node


@pytest.mark.parametrize(
    ("permission", "expected"),
    [
        (Permission.ALLOW, [ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION]),
        (Permission.DENY, [ErrorCode.TOPIC_AUTHORIZATION_FAILED] * 2),
    ],
)
def test_topic_id_is_authorized_by_name_on_a_broker_without_a_replica(permission, expected):
    node = guarded_node(permission, replicas=(NODE_ID + 1,))
    reader = Reader(node, 16)

    reader.fetch(FetchTopic(topic_id=node.topic_id, partitions=[at(0, 0), at(0, COUNT)]))

    assert [one.error_code for topic in reader.response.responses for one in topic.partitions] == expected


@pytest.mark.parametrize("replica_id", [-1, 2])
def test_session_cannot_collect_denied_partitions(replica_id):
    reader = Reader(guarded_node(Permission.ALLOW), 12)
    denied = [at(0, index) for index in range(UNREADABLE_MAX + 1)]

    def fetch(name, partitions, session):
        reader.fetch(by_name(name, *partitions), session=session, replica_id=replica_id)
        return reader.response

    assert fetch("secret", denied, (0, 0)).session_id == 0
    assert fetch("s" * 250, denied[:1], (0, 0)).session_id == 0
    session_id = fetch("secret", denied[:-1], (0, 0)).session_id
    assert fetch("secret", denied[:1], (session_id, 1)).error_code == ErrorCode.NONE
    assert len(fetch("secret", denied[-1:], (session_id, 2)).responses[0].partitions) == len(denied)
    assert fetch("secret", denied[:1], (session_id, 3)).error_code == ErrorCode.FETCH_SESSION_ID_NOT_FOUND


@pytest.mark.parametrize("is_revoked", [True, False])
@pytest.mark.parametrize("has_session", [True, False])
def test_waiting_fetch_is_authorized_again_after_the_acls_have_changed(has_session, is_revoked):
    node = guarded_node(Permission.ALLOW)
    if has_session:
        session = Session(node)
        session.send(wait_ms=30_000)
        reader = session.reader
    else:
        reader = Reader(node, 12)
        reader.fetch(by_name("orders"), wait_ms=30_000)

    node.replay(reading_acl(b"b", "orders" if is_revoked else "other", Permission.DENY))
    node.append("orders", b"secret")

    found = reader.partition
    expected = (ErrorCode.TOPIC_AUTHORIZATION_FAILED, False) if is_revoked else (ErrorCode.NONE, True)
    assert (found.error_code, b"secret" in bytes(found.records or b"")) == expected
