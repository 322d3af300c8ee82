"""The names of share groups' automatic DLQs, and the permissions that follow from them."""

import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from odradek.base.share_dlq_names import (
    RESOLVED_ROLE,
    RETRY_ROLE,
    SOURCE_CHARACTERS_MAX,
    companion_name,
    group_part,
    group_part_of,
    is_share_dlq,
    share_dlq_name,
    source_of,
)
from odradek.security.acl import CLUSTER_NAME, Acl, AclOperation, PatternType, Permission, ResourceKind
from odradek.security.authorizer import Authorizer

GROUPS = st.text("ab-._ é/", max_size=4) | st.text(max_size=60)
TOPICS = st.text("ab-.", min_size=1, max_size=4) | st.integers(180, 249).map(lambda length: "t" * length)
DLQ = share_dlq_name("mailers", "emails")


@given(GROUPS, TOPICS)
def test_names_are_legal_and_have_their_source(group, topic):
    name = share_dlq_name(group, topic)

    assert is_share_dlq(name)
    assert group_part_of(name) == group_part(group)
    assert share_dlq_name(group, companion_name(name, RETRY_ROLE)) == name
    for related in (name, companion_name(name, RETRY_ROLE), companion_name(name, RESOLVED_ROLE)):
        assert re.fullmatch(r"[A-Za-z0-9._-]{1,249}", related)
        assert source_of(related) == (topic if len(topic) <= SOURCE_CHARACTERS_MAX else "")


@given(st.lists(st.tuples(GROUPS, TOPICS), unique=True))
def test_names_do_not_collide(pairs):
    assert len({share_dlq_name(*pair).replace(".", "_") for pair in pairs}) == len(pairs)


def acl(name, *, pattern=PatternType.LITERAL, permission=Permission.ALLOW, operation=AclOperation.READ, resource=ResourceKind.TOPIC):
    return Acl(resource=resource, name=name, pattern=pattern, principal="User:ann", host="*", operation=operation, permission=permission)


def may(authorizer, topic, operation=AclOperation.READ):
    return authorizer.verdict("User:ann", "10.0.0.1", operation, ResourceKind.TOPIC, topic).is_allowed


@pytest.mark.parametrize(
    ("acls", "is_allowed"),
    [
        ([acl("emails")], True),
        ([acl("em", pattern=PatternType.PREFIXED)], True),
        ([acl("invoices")], False),
        ([acl(DLQ)], False),
        ([acl("__dlq.", pattern=PatternType.PREFIXED)], False),
        ([acl("*"), acl("emails", permission=Permission.DENY)], False),
        ([acl("emails"), acl(DLQ, permission=Permission.DENY)], False),
    ],
)
def test_dlq_is_readable_only_with_its_source(acls, is_allowed):
    assert may(Authorizer(acls), DLQ) == is_allowed
    assert may(Authorizer(acls), share_dlq_name("others", DLQ)) == is_allowed


def test_open_cluster_protects_the_dlq_of_a_protected_topic():
    authorizer = Authorizer([acl("emails", operation=AclOperation.WRITE)], is_open_without_entries=True)

    assert not may(authorizer, DLQ)
    assert not may(authorizer, share_dlq_name("mailers", "t" * 249))
    assert may(authorizer, share_dlq_name("mailers", "public"))


def test_broker_without_topic_acls_may_only_write():
    authorizer = Authorizer([acl(CLUSTER_NAME, operation=AclOperation.CLUSTER_ACTION, resource=ResourceKind.CLUSTER)])

    assert (may(authorizer, DLQ, AclOperation.WRITE), may(authorizer, DLQ)) == (True, False)
