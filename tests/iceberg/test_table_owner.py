"""Which of the clusters that have a topic's id may change its table."""

import shutil
from dataclasses import replace

import pytest

pytest.importorskip("pyarrow")
pytest.importorskip("pyiceberg")
pytest.importorskip("sqlalchemy")

import pyarrow as pa

from odradek.broker.tables.assignment import cluster_history
from odradek.client.history.core.position import Landmark
from odradek.client.history.core.position import LogPosition as HistoryPosition
from odradek.controller.rebuild import with_records
from odradek.iceberg.table_owner import AnotherCluster, ClusterAsOwner
from odradek.metadata.image import EMPTY_IMAGE
from odradek.metadata.restore_generation import generation_record
from odradek.metadata.standby_state import PROMOTING, StandbyState
from odradek.standby import promotion
from odradek.tables.catalog import CATALOG_FILE, catalog_properties
from odradek.tables.iceberg_table import IcebergTable
from odradek.tables.log_position import LogPosition
from odradek.tables.table_location import OWNER_PROPERTY, CopiedWarehouse

FIRST, SECOND = 60_000_000, 61_000_000


def cluster(cluster_id, *, restored=0, promoted=0, after=("", 0), is_detached=False):
    image = with_records(EMPTY_IMAGE, [generation_record(restored)] if restored else [])
    if promoted:
        state = StandbyState(role=PROMOTING, generation=promoted, predecessor_id=after[0], predecessor_generation=after[1])
        image = with_records(image, [replace(state, is_detaching=is_detached).record()])
        image = with_records(image, promotion.finish(image, 0))
    return ClusterAsOwner(cluster_history(image, cluster_id), {0: max(restored, promoted) + 2})


EAST = cluster("east")
WEST = cluster("west", promoted=FIRST, after=("east", 0))
FORK = cluster("fork", restored=FIRST)
RESTORED = cluster("east", restored=FIRST)
DETACHED = cluster("west", promoted=FIRST, after=("east", 0), is_detached=True)
FAILED_BACK = cluster("east", promoted=SECOND, after=("west", FIRST))


def may_write(writer, properties, epoch=0):
    history = HistoryPosition(1, landmarks=(Landmark(0, 1, epoch, 0, 1, 0, 0, False),)).history
    try:
        writer.check("kafka.orders", properties, {0: LogPosition(1, history=history)})
    except AnotherCluster:
        return False
    return True


@pytest.mark.parametrize(("owner", "writer"), [(EAST, EAST), (EAST, WEST), (WEST, FAILED_BACK), (EAST, FAILED_BACK), (FORK, FORK)])
def test_owner_and_its_promoted_standby_write(owner, writer):
    assert may_write(writer, owner.properties)


@pytest.mark.parametrize(
    ("owner", "writer"),
    [
        (EAST, FORK),
        (EAST, RESTORED),
        (EAST, DETACHED),
        (RESTORED, EAST),
        (RESTORED, WEST),
        (WEST, EAST),
        (FAILED_BACK, WEST),
        (EAST, cluster("west", restored=SECOND, promoted=FIRST, after=("east", 0))),
        (EAST, cluster("west", promoted=SECOND, after=("east", FIRST))),
    ],
)
def test_copies_and_replaced_clusters_do_not_write(owner, writer):
    assert not may_write(writer, owner.properties)


def test_table_of_an_earlier_release_belongs_to_a_copy_only_if_the_copy_has_written_it():
    assert all(may_write(writer, {}) for writer in (EAST, WEST, FAILED_BACK))
    for copy in (FORK, RESTORED, DETACHED):
        assert [may_write(copy, {}, epoch) for epoch in (3, FIRST + 1, SECOND)] == [False, True, False]
    assert may_write(replace(RESTORED, leader_epochs={0: 3}), {}), "the topic is newer than the restore"


def opened(warehouse, owner, catalog=""):
    table = IcebergTable(catalog_properties(str(warehouse), catalog, {}), "kafka", "orders", "id")
    table.owner = owner
    return table


def append(table):
    positions = table.positions()
    offset = positions[0].next_offset if positions else 0
    columns = {"partition": pa.array([0], pa.int32()), "offset": [offset], "timestamp": pa.array([0], pa.timestamp("us", "UTC"))}
    table.append(pa.table(columns | {"key": ["key"], "value": ["value"]}), positions, {0: LogPosition(offset + 1)})


def files_of(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file() and path.name != CATALOG_FILE}


def test_promoted_standby_fences_its_primary_also_within_a_round(tmp_path):
    append(opened(tmp_path, None))
    east = opened(tmp_path, EAST)
    append(east)
    assert east.properties[OWNER_PROPERTY] == "east/0"
    rows, positions = east.table.scan().to_arrow(), east.positions()

    append(opened(tmp_path, WEST))

    with pytest.raises(AnotherCluster, match="belongs to the cluster west/0"):
        east.append(rows, positions, {0: LogPosition(4)})


def test_copy_of_a_warehouse_does_not_change_the_files_of_the_original(tmp_path):
    append(opened(tmp_path / "original", None))
    shutil.copytree(tmp_path / "original", tmp_path / "copy")
    (tmp_path / "link").symlink_to(tmp_path / "original")
    before = files_of(tmp_path / "original")

    with pytest.raises(CopiedWarehouse, match="use an empty warehouse"):
        append(opened(tmp_path / "copy", EAST))

    assert files_of(tmp_path / "original") == before
    append(opened(tmp_path / "link", EAST))
    (tmp_path / "original" / CATALOG_FILE).unlink()
    append(opened(tmp_path / "copy", EAST))


def test_cluster_with_another_catalog_stays_out_of_the_directory_of_the_table(tmp_path):
    east = opened(tmp_path / "files", EAST, f"sqlite:///{tmp_path}/east.db")
    append(east)
    hint = next(tmp_path.rglob("version-hint.text"))
    before = hint.read_text()

    fork = opened(tmp_path / "files", FORK, f"sqlite:///{tmp_path}/fork.db")
    append(fork)

    assert fork.table.location() != east.table.location()
    assert hint.read_text() == before
