"""Rollbacks, renames and failed commits. ODRADEK_TEST_REST_CATALOG selects a catalog server, which must store local files."""

import os
from pathlib import Path
from unittest.mock import Mock, patch
from uuid import uuid4

import pytest
from pyiceberg.exceptions import BadRequestError, CommitFailedException

from odradek.base.errors import OdradekError
from odradek.tables import file_compaction, second_names, table_location
from odradek.tables.catalog import catalog_properties
from odradek.tables.file_compaction import FileCompaction
from odradek.tables.iceberg_table import IcebergTable, OffsetsMoved
from odradek.tables.log_position import LogPosition
from odradek.tables.maintenance import Maintenance
from odradek.tables.orphan_files import delete_orphans
from odradek.tables.purge import REQUEST_PROPERTY, RESULT_PROPERTY
from odradek.tables.second_names import UNSHARED_PROPERTY, SecondNameSearch
from odradek.tables.snapshot_expiry import MIN_COUNT_PROPERTY, SnapshotExpiry
from tests.tables.test_iceberg_table import ids, next_offsets, rows
from tests.tables.test_maintenance import FUTURE_MS, add


@pytest.fixture
def opened(tmp_path, monkeypatch):
    monkeypatch.setattr(file_compaction, "FILES_MIN", 2)
    url, namespace = os.environ.get("ODRADEK_TEST_REST_CATALOG", ""), uuid4().hex
    return lambda: IcebergTable(catalog_properties("analytics" if url else str(tmp_path), url, {}), namespace, "orders", "id")


@pytest.fixture
def table(opened):
    add(table := opened(), [0, 1])
    return table


def loaded(table):
    return table.table.catalog.load_table(table.table.name())


def make_current(table, snapshot):
    loaded(table).manage_snapshots().set_current_snapshot(snapshot.snapshot_id).commit()


def files(table):
    return {path for path in Path(table.table.location().removeprefix("file:")).rglob("[!.]*") if path.is_file()}


def delay_commit(table, number, error=ConnectionError):
    """Fail a commit. Return the files that it has left, and a function that delivers it late."""
    before, catalog = files(table), table.table.catalog
    with patch.object(catalog, "commit_table", side_effect=[error, ConnectionError]) as commit, pytest.raises(ConnectionError):
        add(table, [number])
    return files(table) - before, lambda: catalog.commit_table(*commit.call_args_list[0].args)


def clean(table, before_ms=FUTURE_MS):
    return delete_orphans(loaded(table), SnapshotExpiry(), before_ms)


def test_positions_follow_a_rollback_and_its_reversal(table, caplog):
    table.table.delete("value.id = 0")
    foreign = table.table.current_snapshot()
    table.append(rows(b'{"id": 2}'), table.positions(), {0: LogPosition(3), 1: LogPosition(7)})
    latest, stale = table.table.current_snapshot(), table.positions()

    make_current(table, foreign)
    with pytest.raises(OffsetsMoved):
        table.append(rows(b'{"id": 3}'), stale, {0: LogPosition(4)})
    assert (next_offsets(table), ids(table), caplog.text.count("table was rolled back")) == ({0: 2, 1: 0}, [1], 1)
    make_current(table, latest)
    assert (next_offsets(table), ids(table)) == ({0: 3, 1: 7}, [1, 2])


def test_rollback_across_a_rewound_log_resumes_at_the_divergence_even_after_a_compaction(table):
    before = table.table.current_snapshot()
    table.move(table.positions(), {0: LogPosition(1)})
    add(table, [5])
    make_current(table, before)
    FileCompaction().run(loaded(table))
    assert next_offsets(table) == {0: 1}


def test_rollback_to_a_snapshot_without_known_offsets_is_an_error(table):
    own = table.table.snapshots()
    table.table.delete("value.id = 0")
    foreign = table.table.current_snapshot()
    SnapshotExpiry().expire(table.table, (), own)
    assert next_offsets(table) == {0: 2}
    add(table, [2])
    make_current(table, foreign)
    with pytest.raises(OdradekError, match="offsets are unknown"):
        table.positions()


@pytest.mark.parametrize("tables_max", [200, 0], ids=["searched", "too large"])
def test_new_table_leaves_the_directory_of_a_renamed_one(table, monkeypatch, tables_max):
    monkeypatch.setattr(table_location, "TABLES_MAX", tables_max)
    catalog, before, archive = table.table.catalog, {path: path.read_bytes() for path in files(table)}, uuid4().hex
    catalog.create_namespace(archive)
    renamed = catalog.rename_table(table.table.name(), (archive, "old"))
    add(table, [7])
    assert table.table.location().startswith(f"{renamed.location()}-")
    assert "/orders-" in table.table.metadata_location
    assert (ids(table), sum(path.suffix == ".parquet" for path in files(table))) == ([7], 1)
    assert {path: path.read_bytes() for path in before} == before


def test_new_table_reuses_the_directory_of_a_dropped_one_and_deletes_none_of_its_files(table):
    before = files(table)
    table.table.catalog.drop_table(table.table.name())
    add(table, [7])
    clean(table)
    assert files(table) > before


@pytest.mark.parametrize("is_partitioned", [False, True])
def test_cleanup_deletes_only_the_files_of_a_failed_commit_which_then_cannot_arrive_late(table, is_partitioned):
    table.table.append(rows(b'{"id": 9}'), branch="side")
    FileCompaction().run(table.table)
    if is_partitioned:
        table.table.update_spec().add_identity("partition").commit()
    current = Path(table.table.metadata_location.removeprefix("file:"))
    current.with_name("uncommitted-file-of-spark.avro").touch()
    kept = files(table)
    left, deliver = delay_commit(table, 2)
    (lost := current.with_name(f"00009-{uuid4()}.metadata.json")).write_bytes(current.read_bytes())
    clean(table, before_ms=0)
    assert (len(left), files(table)) == (3, kept | left | {lost})

    Maintenance().run_if_due(loaded(table), FUTURE_MS)
    assert files(table) & (kept | left | {lost}) == kept
    with pytest.raises(CommitFailedException):
        deliver()
    add(table, [2])
    assert ids(table) == [0, 1, 2]
    assert not [name for name in loaded(table).properties if "provider" in name]


@pytest.mark.parametrize("error", [ConnectionError, CommitFailedException])
def test_commit_that_arrives_during_a_cleanup_keeps_its_files(table, error):
    _, deliver = delay_commit(table, 2, error)
    stale = loaded(table)
    deliver()
    while delete_orphans(stale, SnapshotExpiry(), FUTURE_MS):
        pass
    assert (next_offsets(table), ids(table)) == ({0: 3}, [0, 1, 2])


def test_compaction_does_not_retry_with_files_that_a_cleanup_has_deleted(table, monkeypatch):
    write = file_compaction.write_rows
    monkeypatch.setattr(file_compaction, "write_rows", lambda *arguments: (write(*arguments), clean(table))[0])
    FileCompaction().run(table.table)
    assert (next_offsets(table), ids(table)) == ({0: 2}, [0, 1])


@pytest.mark.parametrize("reason", ["gc.enabled", "second name", "second name in a large catalog"])
def test_cleanup_spares_files_that_may_be_shared(table, reason, monkeypatch, caplog):
    if "large" in reason:
        monkeypatch.setattr(table_location, "TABLES_MAX", 1)
    if reason == "gc.enabled":
        table.table.transaction().set_properties({reason: "false"}).commit_transaction()
    else:
        table.table.catalog.register_table((table.table.name()[0], "twin"), table.table.metadata_location)
    left, _ = delay_commit(table, 2)
    Maintenance().run_if_due(loaded(table), FUTURE_MS)
    assert left < files(table)
    assert ("were not deleted" in caplog.text) == (reason != "gc.enabled")


def test_snapshots_expire_only_once_the_second_name_is_gone(table, caplog):
    catalog, maintenance = table.table.catalog, Maintenance()
    table.table.transaction().set_properties({MIN_COUNT_PROPERTY: "1"}).commit_transaction()
    twin = catalog.register_table((table.table.name()[0], "twin"), table.table.metadata_location)
    add(table, [2])

    maintenance.run_if_due(loaded(table), FUTURE_MS)
    assert twin.scan().to_arrow().num_rows == 2
    assert "table snapshots were not expired" in caplog.messages

    catalog.drop_table(twin.name())
    maintenance.run_if_due(loaded(table), 2 * FUTURE_MS)
    assert loaded(table).snapshot_by_id(twin.current_snapshot().snapshot_id) is None


@pytest.mark.parametrize("obstacle", ["too many tables", "an unreadable table"])
def test_expiry_in_a_catalog_that_cannot_be_searched_spares_the_files_of_a_second_name(table, monkeypatch, caplog, obstacle):
    catalog, namespace = table.table.catalog, table.table.name()[0]
    if obstacle == "too many tables":
        monkeypatch.setattr(table_location, "TABLES_MAX", 1)
    else:
        unreadable = catalog.create_table((namespace, "another"), table.table.schema())
        Path(unreadable.metadata_location.removeprefix("file:")).unlink()
    table.table.transaction().set_properties({MIN_COUNT_PROPERTY: "1"}).commit_transaction()
    twin = catalog.register_table((namespace, "twin"), table.table.metadata_location)
    add(table, [2])
    before = files(table)

    Maintenance().run_if_due(loaded(table), FUTURE_MS)

    assert before <= files(table)
    assert twin.scan().to_arrow().num_rows == 2
    assert loaded(table).snapshot_by_id(twin.current_snapshot().snapshot_id) is None
    (warning,) = [record for record in caplog.records if record.levelname == "WARNING"]
    assert f"{UNSHARED_PROPERTY}=true" in warning.reason


def test_files_of_expired_snapshots_are_deleted_once_the_table_is_declared_unshared(table, monkeypatch):
    monkeypatch.setattr(table_location, "TABLES_MAX", 0)
    table.table.transaction().set_properties({MIN_COUNT_PROPERTY: "1"}).commit_transaction()
    manifest_list = Path(table.table.current_snapshot().manifest_list.removeprefix("file:"))
    add(table, [2])
    SnapshotExpiry().run(loaded(table), FUTURE_MS)
    assert manifest_list.exists()

    loaded(table).transaction().set_properties({UNSHARED_PROPERTY: "true"}).commit_transaction()
    clean(table)

    assert not manifest_list.exists()
    assert ids(table) == [0, 1, 2]


def test_snapshots_of_another_engine_stay_until_expiry_may_delete_their_files(table, monkeypatch, caplog):
    monkeypatch.setattr(table_location, "TABLES_MAX", 0)
    table.table.transaction().set_properties({MIN_COUNT_PROPERTY: "1"}).commit_transaction()
    loaded(table).delete("value.id = 0")
    foreign = loaded(table).current_snapshot()
    manifest_list = Path(foreign.manifest_list.removeprefix("file:"))
    add(table, [2])

    Maintenance().run_if_due(loaded(table), FUTURE_MS)
    assert loaded(table).snapshot_by_id(foreign.snapshot_id) == foreign
    assert "table snapshots were not expired" in caplog.messages

    loaded(table).transaction().set_properties({UNSHARED_PROPERTY: "true"}).commit_transaction()
    SnapshotExpiry().run(loaded(table), FUTURE_MS)
    assert loaded(table).snapshot_by_id(foreign.snapshot_id) is None
    assert not manifest_list.exists()


def test_search_for_a_second_name_reloads_known_tables_in_turn(table, monkeypatch):
    monkeypatch.setattr(second_names, "RELOADED_MAX", 1)
    catalog, namespace, search = table.table.catalog, table.table.name()[0], SecondNameSearch()
    for name in "ab":
        catalog.create_table((namespace, name), table.table.schema())
    assert search.has_second_name(table.table) is False
    with patch.object(catalog, "load_table", wraps=catalog.load_table) as load:
        assert (search.has_second_name(table.table), load.call_count) == (False, 1)

    catalog.drop_table((namespace, "b"))
    catalog.register_table((namespace, "b"), table.table.metadata_location)
    assert search.has_second_name(table.table) is True


def test_purge_in_a_large_catalog_fails_until_the_table_is_declared_unshared(table, monkeypatch):
    def purge(properties):
        table.table.transaction().set_properties(properties).commit_transaction()
        maintenance = Maintenance()
        while maintenance.run_if_due(table.table, 0):
            pass
        return loaded(table).properties[RESULT_PROPERTY]

    monkeypatch.setattr(table_location, "TABLES_MAX", 0)
    left, _ = delay_commit(table, 2)
    assert purge({REQUEST_PROPERTY: "1"}).startswith("1: failed: unreferenced files remain")
    assert left < files(table)
    assert purge({REQUEST_PROPERTY: "2", UNSHARED_PROPERTY: "true"}) == "2: done"
    assert left & files(table) == set()


def test_purge_deletes_the_files_of_failed_commits(table):
    left, _ = delay_commit(table, 2)
    table.table.transaction().set_properties({REQUEST_PROPERTY: "1"}).commit_transaction()
    maintenance = Maintenance()
    while maintenance.run_if_due(table.table, 0):
        pass
    assert (left & files(table), ids(table)) == (set(), [0, 1])


def test_rest_catalog_gets_one_update_for_each_expired_snapshot(table, monkeypatch):
    add(table, [2])
    catalog = table.table.catalog
    monkeypatch.setitem(catalog.properties, "type", "rest")
    table.table.transaction().set_properties({MIN_COUNT_PROPERTY: "1"}).commit_transaction()
    with patch.object(catalog, "commit_table", wraps=catalog.commit_table) as commit:
        SnapshotExpiry().run(table.table, FUTURE_MS)
    assert [len(one.snapshot_ids) for one in commit.call_args.args[2]] == [1, 1]
    assert len(loaded(table).snapshots()) == 1


def test_failed_expiry_does_not_stop_compaction(table, monkeypatch):
    monkeypatch.setattr(SnapshotExpiry, "run", Mock(side_effect=BadRequestError))
    with pytest.raises(BadRequestError):
        Maintenance().run_if_due(table.table, FUTURE_MS)
    assert len(loaded(table).scan().plan_files()) == 1


def test_rest_catalog_gets_a_warehouse_name_unchanged():
    names = ["analytics", "project/lake", "arn:aws:s3tables:eu-west-1:1:bucket/lake"]
    given = [catalog_properties(one, "https://catalog", {})["warehouse"] for one in (*names, "/lake", "./lake")]
    assert given == [*names, "file:///lake", f"file://{Path.cwd()}/lake"]
