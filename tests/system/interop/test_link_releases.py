"""Format 10: a standby decrypts the password that a release stored, and follows its primary with it (see `link_release.py`)."""

import pytest

from tests.support.archives import unpack
from tests.support.odradek_node import SOURCE
from tests.system.interop import link_release as stored


@pytest.mark.always
@pytest.mark.timeout(300)
@pytest.mark.parametrize("archive", sorted(stored.RELEASES.glob("*.tar.xz")), ids=lambda archive: archive.name.partition(".")[0])
def test_standbys_authenticate_with_their_stored_password(archive, tmp_path):
    unpack(archive, tmp_path)
    clusters = stored.Clusters(SOURCE, tmp_path)

    with clusters.cluster(stored.PRIMARY):
        clusters.produce("upgraded")
        for standby in stored.SETTINGS_BY_STANDBY:
            # The node's settings name no primary, so only the stored link has the credentials.
            with clusters.cluster(standby):
                assert clusters.copied_orders(standby) == [stored.STORED_VALUE, "upgraded"]
            assert clusters.files_with_password(standby) == []
