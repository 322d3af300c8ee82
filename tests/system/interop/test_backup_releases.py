"""Format 10: a continuous backup that a release wrote is listed, verified and restored (see `backup_release.py`)."""

import json

import pytest

from tests.support.archives import unpack
from tests.support.odradek_node import SOURCE
from tests.system.interop import backup_release as stored

pytestmark = [pytest.mark.always, pytest.mark.timeout(300)]

RESTORE = f"backup restore {stored.BUCKET} -c {stored.CONFIG} --brokers 1"


@pytest.fixture(params=sorted(stored.RELEASES.glob("*.tar.xz")), ids=lambda archive: archive.name.partition(".")[0])
def cluster(request, tmp_path):
    unpack(request.param, tmp_path)
    return stored.Restored(SOURCE, tmp_path)


def point_ms(cluster, name):
    return json.loads((cluster.folder / stored.POINT_TIMES).read_text())[name]


def test_every_point_is_listed_and_intact(cluster):
    history = json.loads(cluster.run(f"backup list {stored.BUCKET} -o json"))

    assert history["points"] == len(list(cluster.folder.rglob("*.point")))
    assert history["first_point_ms"] <= point_ms(cluster, "early") < point_ms(cluster, "last") <= history["last_point_ms"]
    cluster.run(f"backup verify {stored.BUCKET} --restore")


def test_cluster_is_restored_at_the_last_point(cluster):
    cluster.run(RESTORE)

    with cluster.start():
        assert cluster.state() == stored.LAST_STATE


def test_earlier_point_is_restored_without_its_open_transaction(cluster):
    cluster.run(f"{RESTORE} --at @{point_ms(cluster, 'early')}")

    with cluster.start():
        assert cluster.state() == stored.EARLY_STATE
        # A transaction that stayed open would hide this record.
        cluster.call("produce orders", "restored\n")
        assert cluster.texts("orders") == [*stored.EARLY_STATE["orders"], "restored"]


def test_single_topics_are_restored_into_a_running_cluster(cluster):
    with cluster.up():
        for topic in ("orders", "drafts"):
            cluster.call(f"backup restore {stored.BUCKET} --topic {topic}")

        assert cluster.texts("orders") == stored.LAST_STATE["orders"]
        assert cluster.offsets("orders") == stored.LAST_STATE["offsets"]
        assert cluster.texts("drafts") == stored.DRAFTS
