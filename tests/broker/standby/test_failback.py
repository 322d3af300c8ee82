"""A failover and a failback change nothing but the role, and a cluster reports what 0.6.0 has changed."""

import asyncio
from unittest.mock import patch

import pytest

from odradek.client.admin.core.config_calls import Resource
from odradek.config.resource_type import CLUSTER_DEFAULT, ResourceType
from odradek.controller.standby_commands import StandbyCommands
from odradek.metadata import standby_state as stored
from odradek.protocol import standby
from tests.broker.standby.pair import Pair, promote, restart, switch
from tests.broker.standby.test_security import ANNA_READS, OPERATOR_ALTERS, credentials_of, secured
from tests.simulator.standby.checks import shared_settings
from tests.simulator.standby.region import Region

HOUR_MS = 3_600_000
RETENTION = "log.retention.ms"


def retention(hours: int) -> dict[str, str]:
    return {"log.retention.hours": str(hours)}


async def retention_hours(region: Region) -> int:
    await region.until_applied()
    async with region.admin() as admin:
        return int((await admin.topic_settings(["orders"])).all()["orders"]["retention.ms"].value) // HOUR_MS


async def set_default(region: Region, value: str | None) -> None:
    async with region.admin() as admin:
        (await admin.settings.alter({Resource(ResourceType.BROKER, CLUSTER_DEFAULT): {RETENTION: value}})).all()
    await region.until_applied()


async def set_password(region: Region, user: str, password: str) -> None:
    async with region.admin() as admin:
        await admin.users.set_password(user, password)


async def warnings_of(region: Region) -> str:
    return "\n".join((await region.status()).warnings)


async def store_as_0_6_0_did(region: Region, values: dict[str, str | None]) -> None:
    records = [stored.value_record(name, value) for name, value in values.items()]
    with patch.object(StandbyCommands, "_remove", lambda *_: records):
        await region.command(standby.REMOVE)


@pytest.mark.parametrize("west_hours", [24, 168])
def test_static_retention_applies_after_a_failback(west_hours):
    pair = Pair(east=retention(24), west=retention(west_hours))

    async def scenario():
        await pair.start()
        await switch(pair.west, pair.east)
        await switch(pair.east, pair.west)
        await restart(pair.east, retention(720))
        await pair.west.catch_up()

        assert (await retention_hours(pair.east), await retention_hours(pair.west)) == (720, 720)
        assert (RETENTION in pair.east.image.configs.of_cluster(), await warnings_of(pair.east)) == (False, "")

    pair.run(scenario)


def test_dynamic_default_survives_a_failback_even_if_it_equals_the_static_one():
    pair = Pair()

    async def scenario():
        await pair.start()
        await set_default(pair.east, str(168 * HOUR_MS))
        await switch(pair.west, pair.east)
        await switch(pair.east, pair.west)
        await restart(pair.east, retention(1))

        assert (await retention_hours(pair.east), await warnings_of(pair.east)) == (168, "")

    pair.run(scenario)


def test_promoted_cluster_keeps_an_inherited_default_until_every_broker_has_a_new_static_one():
    pair = Pair((1, 2), east=retention(720), has_dedicated_controllers=True)

    async def scenario():
        await pair.start()
        await promote(pair.west)
        assert f"--unset {RETENTION}" in await warnings_of(pair.west)
        for node, expected_hours in zip(pair.west.nodes, (720, 1_000), strict=True):
            await node.stop()
            node.configure(retention(1_000))
            await node.start()
            await asyncio.sleep(15)
            assert await retention_hours(pair.west) == expected_hours

        assert await warnings_of(pair.west) == ""

    pair.run(scenario)


def test_inherited_default_that_an_operator_sets_becomes_dynamic():
    pair = Pair(east=retention(720))

    async def scenario():
        await pair.start()
        await promote(pair.west)
        await set_default(pair.west, str(720 * HOUR_MS))
        assert await warnings_of(pair.west) == ""
        await restart(pair.west, retention(1))
        await asyncio.sleep(15)

        assert await retention_hours(pair.west) == 720

    pair.run(scenario)


@pytest.mark.parametrize(("remedy", "expected_hours"), [(None, 720), (str(24 * HOUR_MS), 24)])
def test_default_that_0_6_0_has_frozen_is_reported_until_it_is_unset_or_set(remedy, expected_hours):
    pair = Pair(east=retention(720), west=retention(720))

    async def scenario():
        await pair.start()
        await switch(pair.west, pair.east)
        await set_default(pair.west, str(24 * HOUR_MS))
        await store_as_0_6_0_did(pair.west, {stored.DEFAULTS_MARKED: None})
        await restart(pair.west, {})
        await pair.west.until("report the default", lambda status: status.warnings)
        await switch(pair.east, pair.west)
        assert f"{RETENTION}={24 * HOUR_MS} may have been stored by a failover" in await warnings_of(pair.east)
        assert pair.logged("a failover has left something")

        await set_default(pair.east, remedy)
        await switch(pair.west, pair.east)
        assert (await retention_hours(pair.west), await warnings_of(pair.west)) == (expected_hours, "")

    pair.run(scenario)


def test_failback_keeps_the_password_that_an_administrator_has_changed_meanwhile():
    pair = Pair(east=secured("east"), west=secured("west"))

    async def scenario():
        await pair.start()
        await set_password(pair.east, "operator", "old")
        await switch(pair.west, pair.east)
        await set_password(pair.west, "operator", "new")
        changed = credentials_of(pair.west)
        await switch(pair.east, pair.west)

        assert credentials_of(pair.east) == credentials_of(pair.west) == changed
        assert await warnings_of(pair.east) == ""

    pair.run(scenario)


def test_failback_does_not_bring_the_standbys_own_users_and_acls():
    pair = Pair(east=secured("east"), west=secured("west") | {"odradek.standby.of": ""})

    async def scenario():
        for region, acl in ((pair.east, ANNA_READS), (pair.west, OPERATOR_ALTERS)):
            await region.start()
            async with region.admin() as admin:
                await admin.users.set_password("operator", region.name)
                await admin.users.set_password(f"only-{region.name}", "secret")
                await admin.acls.create([acl])
        await pair.west.follow(pair.east)
        await pair.west.catch_up()
        before = [shared_settings(region) for region in (pair.east, pair.west)]
        await switch(pair.west, pair.east)
        await switch(pair.east, pair.west)
        assert [shared_settings(region) for region in (pair.east, pair.west)] == before

        await set_password(pair.east, "operator", "changed")
        await pair.west.catch_up()
        assert "has changed or deleted the password of operator" in await warnings_of(pair.west)
        await set_password(pair.west, "operator", "changed")
        await set_password(pair.east, "anna", "secret")
        await pair.west.catch_up()
        assert await warnings_of(pair.west) == ""

    pair.run(scenario)


def test_rejoin_keeps_the_password_with_which_the_nodes_authenticate():
    jaas = {"listener.name.users.scram-sha-512.sasl.jaas.config": 'ScramLoginModule required username="node" password="old";'}
    pair = Pair(east=secured("east") | jaas, west=secured("west"))

    async def scenario():
        await pair.start()
        await set_password(pair.east, "node", "old")
        before = credentials_of(pair.east)
        await switch(pair.west, pair.east)
        await set_password(pair.west, "node", "new")
        await pair.east.catch_up()

        assert credentials_of(pair.east) == before
        assert "the password of node" in await warnings_of(pair.east)

    pair.run(scenario)


def test_password_that_0_6_0_did_not_copy_is_reported_until_it_is_set_on_the_primary():
    pair = Pair(east=secured("east"), west=secured("west"))

    async def scenario():
        await pair.start()
        await set_password(pair.east, "operator", "old")
        await switch(pair.west, pair.east)
        await switch(pair.east, pair.west)
        for region in (pair.east, pair.west):
            await store_as_0_6_0_did(region, {f"{stored.LOCAL_USER}operator": ""})
        await pair.west.catch_up()
        for region in (pair.east, pair.west):
            assert "may have an old password for operator" in await warnings_of(region)

        await set_password(pair.east, "operator", "new")
        await pair.west.catch_up()
        assert credentials_of(pair.west) == credentials_of(pair.east)
        assert (await warnings_of(pair.east), await warnings_of(pair.west)) == ("", "")

    pair.run(scenario)
