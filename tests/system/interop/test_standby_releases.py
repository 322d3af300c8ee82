"""Format 9: a standby that a release stored follows its primary again, or is promoted at its point (see `standby_release.py`)."""

import socket

import pytest

from tests.support.archives import unpack
from tests.support.odradek_node import SOURCE
from tests.system.interop import standby_release as stored

pytestmark = pytest.mark.always


@pytest.fixture(params=sorted(stored.RELEASES.glob("*.tar.xz")), ids=lambda archive: archive.name.partition(".")[0])
def regions(request, tmp_path):
    unpack(request.param, tmp_path)
    return stored.Regions(SOURCE, tmp_path)


def check_promoted_standby(regions, values):
    regions.produce("west", "promoted")
    assert regions.orders("west") == [*values, "promoted"]
    assert regions.committed_offsets("west") == [stored.COMMITTED_OFFSET]
    assert b"alice" in regions.run("user list --context west")


def test_standby_catches_up_and_takes_over_without_a_loss(regions):
    with regions.region("east"), regions.region("west"):
        regions.produce("east", "upgraded")
        regions.run("standby status --wait --context west")

        regions.run("standby promote --yes --context west")

        check_promoted_standby(regions, [*stored.VALUES_AT_THE_POINT, stored.VALUE_AFTER_THE_POINT, "upgraded"])


def test_standby_is_promoted_at_its_stored_point_when_the_primary_is_lost(regions):
    with socket.socket() as lost_primary:
        lost_primary.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        lost_primary.bind(("127.0.0.1", stored.PRIMARY_PORT))
        with regions.region("west"):
            regions.run("standby promote --force --yes --context west")

            check_promoted_standby(regions, stored.VALUES_AT_THE_POINT)
