"""Compares the batches of a source with the general path, on generated tables of every type."""

import copy
from random import Random

import pytest

from odradek.connect.cdc.postgres.wal_records import WalRecords
from odradek.connect.cdc.repair import chunk_rows
from odradek.connect.tasks.batch_conversion import BatchConversion
from odradek.connect.tasks.conversion import SourceOutlet
from tests.connect.cdc.catalog.every_type import POSTGRES_SETUP, generated_tables
from tests.connect.cdc.catalog.test_table_catalog import registry as registry
from tests.connect.cdc.catalog.test_table_catalog import shop as shop
from tests.connect.cdc.catalog.test_table_catalog import worker as worker
from tests.connect.cdc.test_cdc_recovery import both
from tests.connect.cdc.test_cdc_recovery import server as server
from tests.connect.cdc.test_cdc_recovery import servers as servers
from tests.sampling import random_seed
from tests.support.polling import wait_until

pytestmark = [pytest.mark.timeout(240)]

ROWS = 80
# The first field after an event's rows.
VERSION = b"3.7.1.Final"


@pytest.fixture
def general(shop, worker):
    """A second source of the same database, which reads it with a cursor."""
    other = copy.copy(shop)
    other.name = f"general{shop.name}"
    own = {"slot.name": other.name, "publication.name": other.name} if shop.is_postgres else {"database.server.id": "77"}
    other.config = lambda: shop.config(snapshot_while_streaming="false", topic_prefix=other.name) | own
    yield other
    worker(f"DELETE /connectors/{other.name}?purge=true&force=true")


@pytest.fixture
def pairs(monkeypatch):
    """Each record of a batch with what the general path writes for it. The source of `general` gets no batches or shortcuts."""
    found, outlets = {"snapshot": [], "stream": []}, {}
    create, of_records, convert_chunk = SourceOutlet.__init__, BatchConversion.of_records, chunk_rows.convert_chunk

    def create_outlet(outlet, connector, worker):
        create(outlet, connector, worker)
        outlets[outlet.batches] = outlet
        if connector["topic.prefix"].startswith("general"):
            outlet.batches = None

    def note_routine(wal, relation_id, note=WalRecords._note_routine):
        if not wal._settings.topic_prefix.startswith("general"):
            note(wal, relation_id)

    def written(batches, record):
        outgoing = outlets[batches].write(record)
        return outgoing.key, outgoing.value

    def compare_records(batches, records, time_ms):
        rows = of_records(batches, records, time_ms)
        found["stream"] += [(row[:2], written(batches, record)) for row, record in zip(rows, records, strict=True)]
        return rows

    def compare_chunk(batches, *arguments):
        rows, unusual = convert_chunk(batches, *arguments)
        if batches is None:
            return rows, unusual
        expected = dict(written(batches, record) for record in convert_chunk(None, *arguments)[1])
        found["snapshot"] += [(value, expected.get(key)) for key, value, *_ in rows]
        return rows, unusual

    monkeypatch.setattr(SourceOutlet, "__init__", create_outlet)
    monkeypatch.setattr(WalRecords, "_note_routine", note_routine)
    monkeypatch.setattr(BatchConversion, "of_records", compare_records)
    monkeypatch.setattr(chunk_rows, "convert_chunk", compare_chunk)
    monkeypatch.setattr(chunk_rows, "SLICE_ROWS", 17)
    monkeypatch.setattr("odradek.connect.cdc.postgres.copy_out.SPLIT_BYTES", 1_000)
    return found


def origin(source, record):
    event = source._converter.read(record.topic, record.value, ())[0]
    if event is None or event["op"] == "r":
        return None
    return event["op"], event["transaction"], event["source"] | {"name": None, "sequence": None}


def histories(source):
    """By table, its unreadable columns and the records of each key, without their schema IDs and times of processing."""
    found = {}
    for name, table in source.settled().items():
        assert table.status == "ready" or table.filling, table.problem
        keys = {}
        for record in source.records(table.topic):
            rows = record.value and record.value[5 : record.value.rindex(VERSION)]
            keys.setdefault(record.key[5:], []).append((rows, list(record.headers), origin(source, record)))
        found[name] = table.filling, keys
    return found


@both
def test_batches_have_the_bytes_of_the_general_path(shop, general, pairs):
    print("seed", seed := random_seed())
    tables = generated_tables(Random(seed), 4, is_postgres=shop.is_postgres)
    shop.sql(*(POSTGRES_SETUP if shop.is_postgres else ["SET sql_mode = ''", f"ALTER DATABASE {shop.name} CHARACTER SET utf8mb4"]))
    for table in tables:
        shop.sql(table.create(), table.insert(range(ROWS)))
    general.start()
    shop.start(max_batch_size="24")
    assert histories(shop) == histories(general)

    for table in tables:
        shop.sql(table.insert(range(ROWS, 2 * ROWS)), table.update("id % 3 = 0"), table.update("id = 1"))
        shop.sql(f"DELETE FROM {table.name} WHERE id % 7 = 0", f"UPDATE {table.name} SET id = -id WHERE id % 11 = 1")
    assert histories(shop) == histories(general)
    first_count = len(pairs["snapshot"])
    assert shop.worker(f"POST /connectors/{shop.name}/tables/repair", {"tables": []})[0] == 202
    wait_until(lambda: len(pairs["snapshot"]) > first_count)
    shop.settled()
    for compared in pairs.values():
        assert len(compared) >= ROWS
        assert [batch for batch, _ in compared] == [expected for _, expected in compared]
