"""Format 3: share groups, Streams, SQL and CDC continue from the state that a release stored (see `processing_release.py`)."""

import shutil

import httpx
import pytest

from odradek.client import AcknowledgeType
from tests.support.archives import unpack
from tests.support.database_server import missing_reason
from tests.support.odradek_node import SOURCE
from tests.support.polling import eventually
from tests.system.interop import processing_release as stored
from tests.system.interop.keep_release import commits_since

pytestmark = [pytest.mark.always, pytest.mark.timeout(400)]


@pytest.fixture(params=sorted(stored.PROCESSING_RELEASES.glob("*.tar.xz")), ids=lambda archive: archive.name.partition(".")[0])
def platform(request, tmp_path):
    unpack(request.param, tmp_path)
    return stored.Processing(SOURCE, tmp_path)


def test_share_group_redelivers_only_released_records(platform):
    delivered = []
    with platform.up(), platform.share_consumer() as consumer:
        platform.run(f"produce jobs -b {platform.bootstrap}", b"job\n")
        consumer.subscribe("jobs")
        while len(delivered) < 3 and (records := consumer.poll(timeout_s=stored.WAIT_S)):
            for record in records:
                delivered.append((record.offset, record.delivery_count))
                consumer.acknowledge(record, AcknowledgeType.ACCEPT)

    assert sorted(delivered) == [(2, 2), (5, 2), (stored.STORED_JOBS, 1)]


@pytest.mark.parametrize("backend", stored.BACKENDS)
def test_streams_continues_from_local_state_and_then_from_changelogs(platform, backend):
    count = stored.STORED_SALES
    with platform.up():
        platform.add_sales([count])
        with platform.application(backend):
            platform.check_application(backend, count + 1)

        shutil.rmtree(platform.folder / "state")
        platform.add_sales(range(count + 1, count + 10))
        with platform.application(backend):
            platform.check_application(backend, count + 10)


@pytest.mark.parametrize("commit", commits_since(data_format=10))
def test_streams_continues_at_its_stored_positions_when_its_group_is_gone(commit, tmp_path):
    unpack(stored.PROCESSING_RELEASES / f"{commit}.tar.xz", tmp_path)
    platform = stored.Processing(SOURCE, tmp_path)
    with platform.up():
        platform.run(f"group delete totals-sqlite --force --yes -b {platform.bootstrap}")
        platform.add_sales([stored.STORED_SALES])

        with platform.application("sqlite"):
            platform.check_application("sqlite", stored.STORED_SALES + 1)


def test_sql_replays_the_command_topic_and_its_queries_continue(platform):
    with platform.up("registry", "sql"):
        platform.add_sales(range(stored.STORED_SALES, stored.STORED_SALES + 10))

        platform.check_queries(stored.STORED_SALES + 10)


def forget_recorded_server(platform):
    """Since format 5, an offset identifies its database server. The connector must reject the test's new one until that is removed."""
    with httpx.Client(base_url=f"{platform.connect}/connectors/cdc", timeout=stored.WAIT_S) as connector:
        offsets = connector.get("/offsets").json()
        offset = offsets["offsets"][0]["offset"]
        if history := offset.pop("history", None):
            platform.put_connector("resume")
            eventually(lambda: f"belongs to the system and timeline {history}" in connector.get("/status").text, True)
            platform.put_connector("stop")
            del offset["publication"], offset["toast_tables"]
            eventually(lambda: connector.patch("/offsets", json=offsets).status_code, 200)


@pytest.mark.skipif(missing_reason("postgresql") is not None, reason=str(missing_reason("postgresql")))
def test_cdc_connector_resumes_after_its_offset_with_the_same_keys(platform):
    with stored.items_database() as (server, database), platform.up("connect"):
        # The slot still holds the insert that the release has already written, so only the stored offset prevents a duplicate.
        database.execute("SELECT pg_create_logical_replication_slot('items', 'pgoutput')")
        database.execute("INSERT INTO items VALUES (2, 'lamp')")
        stored.advance_wal(database, stored.LATER_WAL)
        database.execute("UPDATE items SET name = 'chair' WHERE id = 2")
        snapshot, insert = platform.changes()

        platform.put_connector("config", stored.connector_config(server))
        forget_recorded_server(platform)
        platform.put_connector("resume")

        eventually(platform.changes, [snapshot, insert, (insert[0], "u", {"id": 2, "name": "chair"})], stored.WAIT_S)
