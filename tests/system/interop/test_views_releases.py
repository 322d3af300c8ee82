"""Format 5: views and keyed Iceberg tables update and delete the rows that a release stored (see `views_release.py`)."""

import shutil

import pytest

from tests.support.archives import unpack
from tests.support.odradek_node import SOURCE
from tests.system.interop import views_release as stored
from tests.system.interop.processing_release import sale

pytestmark = [pytest.mark.always, pytest.mark.timeout(400)]


@pytest.mark.parametrize("source", ["local state", "changelog"])
@pytest.mark.parametrize("archive", sorted(stored.RELEASES.glob("*.tar.xz")), ids=lambda archive: archive.name.partition(".")[0])
def test_stored_rows_follow_later_changes(archive, source, tmp_path, monkeypatch, capfd):
    unpack(archive, tmp_path)
    monkeypatch.chdir(tmp_path)
    if source == "changelog":
        shutil.rmtree(tmp_path / "data.sql")
    platform = stored.Views(SOURCE, tmp_path)
    changes = {0: None, 1: sale(1), 2: None, 11: sale(11) | {"shop": "paris"}, 12: sale(12)}

    with platform.up("sql"):
        platform.change(changes)

        platform.check(stored.INSERTS | stored.STORED_CHANGES | changes)
    # A log history that was misread would look like a restore.
    assert "rewound" not in capfd.readouterr().err
