import pytest

from odradek.security.acl import Acl, AclOperation, PatternType, Permission, ResourceKind
from odradek.security.service_authorizer import ServiceAuthorizer


def acl(name, **more):
    return Acl(resource=ResourceKind.TOPIC, name=name, principal="User:ada", **{"operation": AclOperation.ALL, **more})


AUTHORIZER = ServiceAuthorizer(
    [
        acl("shop-", pattern=PatternType.PREFIXED),
        acl("shop-cards", permission=Permission.DENY),
        acl("shop-remote", permission=Permission.DENY, host="10.0.0.1"),
        acl("office", host="10.0.0.1"),
        acl("clicks", operation=AclOperation.WRITE),
        acl("payroll", operation=AclOperation.DESCRIBE),
    ]
)


@pytest.mark.parametrize("subject", ["shop-a-value", ":.test:shop-a-key", "shop-common.proto", "shop-a-com.example.A", "clicks-value"])
def test_subject_of_a_permitted_topic_is_readable(subject):
    assert AUTHORIZER.allows("User:ada", AclOperation.READ, None, subject)


@pytest.mark.parametrize(
    "subject",
    [
        "shop-value",
        "shop-cards-key",
        "shop-cards-com.example.A",
        "shop-remote-key",
        "office-key",
        "payroll-key",
        "clicks-key-key",
        ":.shop-:",
    ],
)
def test_subject_of_another_topic_is_not_readable(subject):
    assert not AUTHORIZER.allows("User:ada", AclOperation.READ, None, subject)
