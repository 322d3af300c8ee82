"""A service's copy of the ACLs costs one read for many callers, and each caller still sees the changes before its call."""

import asyncio
import time
from types import SimpleNamespace

from odradek.security.roles import membership
from odradek.web.access.acl_copy import AclCopy


def test_concurrent_logins_share_a_read_that_starts_after_them():
    stored, snapshots = [], []
    has_started, may_respond = asyncio.Event(), asyncio.Event()

    async def list_acls():
        snapshots.append(snapshot := list(stored))
        has_started.set()
        await may_respond.wait()
        return snapshot

    async def list_users():
        return {}

    async def scenario():
        copy = AclCopy(SimpleNamespace(acls=SimpleNamespace(list=list_acls), users=SimpleNamespace(list=list_users)), time.monotonic)

        async def read():
            await copy.read()
            return copy.authorizer.acls

        earlier = asyncio.create_task(read())
        await has_started.wait()
        stored.append(membership("Role:payments", "User:ann"))
        cancelled, *logins = [asyncio.create_task(read()) for _ in range(20)]
        await asyncio.sleep(0)
        may_respond.set()
        await earlier
        cancelled.cancel()
        return await asyncio.gather(*logins)

    assert asyncio.run(scenario()) == [set(stored)] * 19
    assert snapshots == [[], stored]
