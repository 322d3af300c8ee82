"""A purge leaves no trace of deleted rows, or says why it cannot."""

import pytest

from odradek.tables.maintenance import Maintenance
from odradek.tables.purge import REQUEST_PROPERTY, RESULT_PROPERTY, pending_request
from tests.iceberg.test_keyed_tables import Writer
from tests.support.file_search import files_with

# It sorts last, so the manifests have it as the key column's upper bound.
SECRET = "zelda@example"


@pytest.fixture
def writer(tmp_path):
    writer = Writer(tmp_path)
    writer.commit(*((number or SECRET.encode(), {"id": number, "email": "other" if number else SECRET}) for number in range(20)))
    writer.commit((SECRET.encode(), None))
    return writer


def purge(writer, request, properties=None, between_steps=lambda: None):
    writer.table.table.transaction().set_properties({REQUEST_PROPERTY: request} | (properties or {})).commit_transaction()
    maintenance = Maintenance()
    for _ in range(10):
        if pending_request(writer.table.table):
            maintenance.run_if_due(writer.table.table, 0)
            between_steps()
    return writer.table.table.properties[RESULT_PROPERTY]


@pytest.mark.parametrize("is_busy", [False, True])
def test_deleted_row_leaves_data_files_and_manifests(writer, tmp_path, is_busy):
    rows = writer.values()
    assert {name.rpartition(".")[2] for name in files_with(SECRET, tmp_path)} == {"parquet", "avro"}

    result = purge(writer, "a", {"commit.manifest-merge.enabled": "false"}, lambda: is_busy and writer.commit((1, rows[0])))

    assert (result, files_with(SECRET, tmp_path), writer.values()) == ("a: done", [], rows)


def test_purge_fails_while_the_owner_keeps_old_snapshots(writer, tmp_path):
    table = writer.table.table
    table.manage_snapshots().create_tag(table.snapshots()[0].snapshot_id, "audit").commit()
    assert purge(writer, "a") == "a: failed: tags or branches keep old snapshots; remove audit"
    table.manage_snapshots().remove_tag("audit").commit()
    assert purge(writer, "b", {"gc.enabled": "false"}).startswith("b: failed: gc.enabled")
    assert files_with(SECRET, tmp_path)

    assert (purge(writer, "c", {"gc.enabled": "true"}), files_with(SECRET, tmp_path)) == ("c: done", [])
