"""The password with which a standby authenticates at its primary is not in its stored files."""

import asyncio
import os
import stat

import pytest

from odradek.base.errors import RequestRefused, SettingError
from odradek.broker.standby import link_protection
from odradek.broker.standby.link_keys import FILE_NAME, LinkKeys
from odradek.broker.standby.link_protection import opened, protected
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.config.broker.standby_link import ENCRYPTED, KEY_ID, SHARED_SECRET, StandbyLink
from odradek.config.broker.table import BROKER_SETTINGS
from odradek.config.settings import Settings
from odradek.controller.fork import forked_image
from odradek.metadata.standby_state import LINK, PREDECESSOR_LINK, standby_values
from odradek.protocol import standby
from odradek.storage.files.filesystem import TEMPORARY_SUFFIX, RealFileSystem
from tests.broker.standby.pair import Pair, promote, restart, values_in, write
from tests.broker.standby.test_security import AUTHORIZER, LINK_PROPERTIES, USERS_PORT, following, link_settings, secured
from tests.simulator.machine.disk import SimulatedDisk
from tests.simulator.machine.node import NodeFailed
from tests.simulator.standby.workload import create_all

KEY = {"delegation.token.secret.key": "the key of west"}
NO_LINK = {"odradek.standby.of": ""}
STORED_PASSWORD = '"sasl.password"'


def links_of(image):
    return [text for name, text in standby_values(image).items() if name in (LINK, PREDECESSOR_LINK)]


@pytest.mark.parametrize("is_configured", [True, False])
def test_link_is_encrypted_and_still_stops_the_old_primary(is_configured):
    pair = Pair(
        east=secured("east"), west=secured("west") | KEY | (following(LINK_PROPERTIES) if is_configured else {"odradek.standby.of": ""})
    )

    async def scenario():
        await pair.east.start()
        await pair.west.start()
        if not is_configured:
            await pair.west.command(standby.FOLLOW, servers=f"east-1:{USERS_PORT}", settings=link_settings("secret"))
        await pair.west.until_applied()
        assert [STORED_PASSWORD in text for text in links_of(pair.west.image)] == [False]
        assert (await pair.west.catch_up()).warnings == ()

        await promote(pair.west, force=True)
        await pair.west.until("stop the old primary", lambda status: status.is_predecessor_stopped)

        assert [STORED_PASSWORD in text for text in links_of(pair.west.image)] == [False]

    pair.run(scenario)


def test_node_without_cryptography_does_not_start_with_a_password_in_its_link(monkeypatch):
    monkeypatch.setattr(link_protection, "find_spec", lambda _: None)
    pair = Pair(east=secured("east"), west=secured("west") | following(LINK_PROPERTIES))

    async def scenario():
        with pytest.raises(NodeFailed, match=r"clear text.*Install odradek\[security\]"):
            await pair.west.start()

    pair.run(scenario)


def test_clear_link_is_reported_and_encrypted_once_every_broker_can(monkeypatch):
    pair = Pair(east=secured("east"), west=secured("west") | following(LINK_PROPERTIES))

    async def scenario():
        with monkeypatch.context() as patch:
            # Earlier releases stored such a link.
            patch.setattr(link_protection, "find_spec", lambda _: None)
            patch.setattr(link_protection, "protected_new_link", protected)
            await pair.start()
            assert "in clear text" in (await pair.west.catch_up()).warnings[0]
        await restart(pair.west, {})
        await pair.west.until("generate a key", lambda status: [FILE_NAME in warning for warning in status.warnings] == [True])
        assert links_of(forked_image(pair.west.image, {1}, "fork", 1, pair.west.image.offset)) == []

        await restart(pair.west, KEY)
        await pair.west.until("encrypt its link", lambda status: not status.warnings)
        await write(pair.east, "a")
        await pair.west.catch_up()
        assert await values_in(pair.west) == ["a"]
        assert [STORED_PASSWORD in text for text in links_of(pair.west.image)] == [False]

        await restart(pair.west, {"delegation.token.secret.key": "another key"})
        await pair.west.until("name the key", lambda status: "cannot be decrypted" in status.problem)
        await pair.west.command(standby.FOLLOW, servers=f"east-1:{USERS_PORT}", settings=link_settings("secret"))
        await asyncio.sleep(1)
        assert (await pair.west.catch_up()).problem == ""

    pair.run(scenario)


def files_with(text, filesystem, path="/data"):
    if filesystem.is_directory(path):
        return [found for name in filesystem.list_names(path) for found in files_with(text, filesystem, f"{path}/{name}")]
    return [path] if text.encode() in filesystem.read_bytes(path) else []


@pytest.mark.parametrize("is_configured", [True, False])
def test_nodes_without_a_configured_key_share_a_generated_one(is_configured):
    authorized = {"authorizer.class.name": AUTHORIZER, "super.users": "User:ANONYMOUS"}
    pair = Pair((1, 3), east=secured("east"), west=authorized | (following(LINK_PROPERTIES) if is_configured else NO_LINK))

    async def scenario():
        await pair.east.start()
        await create_all(pair.east, {"orders": NewTopic(3)})
        await pair.west.start()
        if not is_configured:
            await pair.west.command(standby.FOLLOW, servers=f"east-1:{USERS_PORT}", settings=link_settings("secret"))
        await pair.west.catch_up()
        key_id = StandbyLink.from_text(links_of(pair.west.image)[0]).settings[KEY_ID]
        for node in pair.west.nodes:
            while not all(LinkKeys(holder.disk.mount(), "/data").find(key_id) for holder in pair.west.nodes):
                await asyncio.sleep(1)
            await node.stop()
            node.disk.mount().unlink(f"/data/{FILE_NAME}")
            await node.start()
            await pair.west.until_whole()
            await write(pair.east, node.name)
            await pair.west.catch_up()

        assert await values_in(pair.west) == pair.west.hosts
        assert [files_with(STORED_PASSWORD, node.disk.mount()) for node in pair.west.nodes] == [[], [], []]

        await pair.west.stop()
        for node in pair.west.nodes:
            node.disk.mount().unlink(f"/data/{FILE_NAME}")
        await pair.west.start()
        await pair.west.until("name the key file", lambda status: FILE_NAME in status.problem)
        await pair.west.command(standby.FOLLOW, servers=f"east-1:{USERS_PORT}", settings=link_settings("secret"))
        await pair.west.catch_up()

    pair.run(scenario)


@pytest.mark.parametrize("name", [ENCRYPTED, KEY_ID, SHARED_SECRET])
def test_command_cannot_name_a_stored_form(name):
    pair = Pair()

    async def scenario():
        await pair.start()
        with pytest.raises(RequestRefused, match="is not a client setting"):
            await pair.west.command(standby.FOLLOW, servers=pair.east.servers, settings={name: "true"})

    pair.run(scenario)


def test_encrypted_password_opens_only_with_the_other_settings_of_its_link():
    node = Settings.of(BROKER_SETTINGS, KEY)
    keys = LinkKeys(SimulatedDisk(lambda: 0).mount(), "")
    link = StandbyLink("east-1:9092", link_settings("secret") | {"security.protocol": "SASL_SSL"})
    stored = protected(link, node, keys)

    assert (opened(stored, node, keys), protected(stored, node, keys)) == (link, stored)
    with pytest.raises(SettingError, match="cannot be decrypted"):
        opened(stored._replace(settings={**stored.settings, "security.protocol": "SASL_PLAINTEXT"}), node, keys)


def test_only_its_owner_can_read_the_key_file(tmp_path):
    (tmp_path / f"{FILE_NAME}{TEMPORARY_SUFFIX}").write_text("left by a crash")
    keys = LinkKeys(RealFileSystem(), str(tmp_path))
    umask = os.umask(0)
    try:
        key = keys.latest()
    finally:
        os.umask(umask)

    assert [(path.read_text(), stat.S_IMODE(path.stat().st_mode)) for path in tmp_path.iterdir()] == [(f"{key}\n", 0o600)]
