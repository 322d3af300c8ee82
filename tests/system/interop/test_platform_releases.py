"""A cluster written by an earlier release opens whole, and its services resume where they stopped (see `platform_release.py`)."""

import httpx
import pytest

from tests.support.archives import unpack
from tests.support.odradek_node import SOURCE
from tests.support.polling import wait_until
from tests.system.interop.keep_release import commits_since
from tests.system.interop.platform_release import PLATFORM_RELEASES, SCHEMA, TIERED_VALUES, Platform


@pytest.mark.always
@pytest.mark.timeout(300)
@pytest.mark.parametrize("archive", sorted(PLATFORM_RELEASES.glob("*.tar.xz")), ids=lambda archive: archive.name.partition(".")[0])
def test_services_resume_without_loss_or_duplicates_after_an_upgrade(archive, tmp_path, monkeypatch):
    unpack(archive, tmp_path)
    monkeypatch.chdir(tmp_path)
    platform = Platform(SOURCE, tmp_path)

    with platform.up():
        assert b"from-the-release" in platform.run("context show kept")
        assert b"alice" in platform.run(f"user list -b {platform.bootstrap}")
        assert platform.values("tiered") == TIERED_VALUES
        found = httpx.post(f"{platform.registry}/subjects/orders-value", json={"schema": SCHEMA}, timeout=30).json()
        assert (found["id"], found["version"]) == (1, 1)

        platform.add_orders(range(10, 20))

        assert platform.sink_ids() == platform.mirrored_ids() == platform.table_ids() == list(range(20))


@pytest.mark.always
@pytest.mark.timeout(300)
@pytest.mark.parametrize("commit", commits_since(data_format=10))
def test_sink_continues_at_its_stored_position_when_its_group_is_gone(commit, tmp_path, monkeypatch):
    unpack(PLATFORM_RELEASES / f"{commit}.tar.xz", tmp_path)
    monkeypatch.chdir(tmp_path)
    platform = Platform(SOURCE, tmp_path)
    with platform.nodes():
        platform.run(f"group delete connect-out --force --yes -b {platform.bootstrap}")

    with platform.up():
        platform.run(f"produce orders -b {platform.bootstrap}", b'{"id": 10}\n')

        assert wait_until(platform.sink_ids, accept=lambda found: 10 in found) == list(range(11))
