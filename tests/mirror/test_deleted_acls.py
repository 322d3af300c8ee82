"""An ACL that was deleted in the source is reported once, whether or not the mirror was running."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock

from odradek.mirror.access_keeping import AccessKeeping
from odradek.security.acl import Acl, AclOperation, Permission, ResourceKind
from tests.mirror.mirrored import flow


def allow(user, topic, operation=AclOperation.READ):
    return Acl(resource=ResourceKind.TOPIC, name=topic, principal=f"User:{user}", operation=operation, permission=Permission.ALLOW)


def test_deletions_before_and_after_the_start_are_reported(caplog):
    before, after = allow("anna", "east.orders"), allow("ben", "east.orders")
    source, target = AsyncMock(), AsyncMock()
    source.acls.list.side_effect = [[allow("ben", "orders")], [], []]
    target.acls.list.return_value = [before, after, allow("anna", "local"), allow("mirror", "east.orders", AclOperation.WRITE)]
    keeping = AccessKeeping(flow([SimpleNamespace(bootstrap="unused")] * 2), source, target)

    for _ in range(3):
        asyncio.run(keeping.step())

    assert [(one.getMessage(), one.acl) for one in caplog.records] == [
        ("a replicated topic has an ACL that its source lacks", str(before)),
        ("an ACL was deleted in the source, but remains in the target", str(after)),
    ]
