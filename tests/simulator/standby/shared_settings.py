"""The users, ACLs, quotas and broker defaults that an operator changes in each era, and the credentials of the standbys' links.

For example, era 2 gives `anna` another password and replaces the ACL of era 1. A failback that brought either back would show.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress

from odradek.client.admin.admin import Admin
from odradek.client.admin.core.config_calls import Resource
from odradek.client.errors import ClientError
from odradek.config.resource_type import CLUSTER_DEFAULT, ResourceType
from odradek.security.acl import Acl, AclFilter, AclOperation, ResourceKind
from tests.simulator.standby.region import PATIENCE_S, PAUSE_S, Region


def link_user(number: int) -> str:
    return f"link-{number}"


def link_settings(number: int) -> dict[str, str]:
    """The client settings of a secured link after so many rotations."""
    return {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.username": link_user(number),
        "sasl.password": f"secret-{number}",
    }


async def administer(region: Region, change: Callable[[Admin], Awaitable[object]]) -> None:
    """Repeat an idempotent change until it succeeds, and wait until every running node has it."""
    async with asyncio.timeout(PATIENCE_S):
        while True:
            with suppress(ClientError):
                async with region.admin() as admin:
                    await change(admin)
                break
            await asyncio.sleep(PAUSE_S)
    await region.until_applied()


async def add_link_user(region: Region, number: int) -> None:
    await administer(region, lambda admin: admin.users.set_password(link_user(number), link_settings(number)["sasl.password"]))


async def change_settings(admin: Admin, version: int, *, has_acls: bool) -> None:
    """Replace a password, a quota, a dynamic default and an ACL."""
    await admin.users.set_password("anna", f"secret-{version}")
    (await admin.quotas.alter({(("user", "anna"),): {"producer_byte_rate": 1e9 + version}})).all()
    (await admin.settings.alter({Resource(ResourceType.BROKER, CLUSTER_DEFAULT): {"message.max.bytes": str(2_000_000 + version)}})).all()
    if has_acls:
        wanted = Acl(resource=ResourceKind.TOPIC, name=f"reports-{version}", principal="User:anna", operation=AclOperation.READ)
        await admin.acls.create([wanted])
        for acl in await admin.acls.list():
            if acl != wanted:
                await admin.acls.delete(AclFilter(name=acl.name))
