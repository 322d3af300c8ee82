"""A comparison reads what an Iceberg table has now, even if the sink has not written since a rollback."""

import pyarrow as pa
from pyiceberg.catalog.sql import SqlCatalog

from odradek.changes.rows import Column, RowType, Table, TableName
from odradek.connect.connectors.targets.iceberg_copy import IcebergCopy


def test_scan_reads_the_snapshot_that_the_owner_has_rolled_back_to(tmp_path):
    catalog = SqlCatalog("copies", uri=f"sqlite:///{tmp_path}/catalog.db", warehouse=tmp_path.as_uri())
    catalog.create_namespace("default")
    written = catalog.create_table("default.items", pa.schema([("id", pa.int64())]))
    written.append(pa.table({"id": [1]}))
    backup_id = written.metadata.current_snapshot_id
    written.append(pa.table({"id": [2]}))
    copy = IcebergCopy(written, "writer")

    catalog.load_table("default.items").manage_snapshots().set_current_snapshot(backup_id).commit()

    table = Table(TableName("", "items"), (Column("id", RowType("int", bits=64)),), ("id",))
    assert [key for page in copy.pages(table) for key, _ in page] == [(1,)]
    catalog.close()
