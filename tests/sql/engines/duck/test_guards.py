"""The limits of the DuckDB process. No translated statement can ask for these things, so the tests send DuckDB's SQL directly."""

import socket
import sys
import time
from pathlib import Path

import pyarrow as pa
import pytest

from odradek.sql.engines.duck import jobs
from odradek.sql.engines.duck.failures import OutOfMemory
from odradek.sql.engines.duck.jobs import Callback, Input, Job, JobFailed, run_job
from odradek.sql.engines.duck.worker import IDLE_DATABASES_MAX, PART_BYTES_MAX, PART_ROWS_MAX

ENDLESS = "SELECT sum(range) FROM range(1000000000000000)"


def run(query="SELECT 1", check=lambda: None, **options):
    job = Job(query=query, **{"memory_bytes": 128 << 20, "spill_bytes": 0, "user": "ann"} | options)
    return [value for table in run_job(job, check) for value in table.column(0).to_pylist()]


def next_worker():
    run()
    return jobs._idle[-1]


@pytest.mark.parametrize(
    "statement",
    [
        "FROM read_text('{}/a.csv')",
        "FROM glob('{}/*')",
        "COPY (SELECT 1) TO '{}/b.csv'",
        "ATTACH '{}/b.db'",
        "LOAD '{}/a.duckdb_extension'",
    ],
)
def test_files_and_extensions_are_denied(tmp_path, statement):
    (tmp_path / "a.csv").write_text("private")

    with pytest.raises(JobFailed, match="Permission Error"):
        run(setup=[statement.format(tmp_path)])
    assert [path.name for path in tmp_path.iterdir()] == ["a.csv"]


@pytest.mark.parametrize("statement", ["FROM read_csv('{}/a.csv')", "INSTALL inet FROM '{}'"])
def test_network_is_denied(statement):
    with socket.create_server(("127.0.0.1", 0)) as server:
        with pytest.raises(JobFailed, match="Permission Error"):
            run(setup=[statement.format(f"http://127.0.0.1:{server.getsockname()[1]}")])
        server.setblocking(False)
        with pytest.raises(BlockingIOError):
            server.accept()


def test_settings_are_locked():
    with pytest.raises(JobFailed, match="locked"):
        run(setup=["SET memory_limit = '1GB'"])


@pytest.mark.parametrize("query", ["CREATE TABLE t (a INT)", "SELECT 1; SELECT 2"])
def test_only_one_select_runs(query):
    with pytest.raises(JobFailed, match="Only one SELECT"):
        run(query)


@pytest.mark.parametrize(
    ("query", "options"),
    [
        ("FROM t", {"setup": ["CREATE TABLE t AS SELECT 7"]}),
        ("FROM t", {"setup": ["CREATE TEMP TABLE t AS SELECT 7"]}),
        ("SELECT m()", {"setup": ["CREATE TEMP MACRO m() AS 7"]}),
        ("SELECT nextval('s') + 6", {"sequences": ["s"]}),
        ("SELECT f(7)", {"callbacks": [Callback("f", ["BIGINT"], "BIGINT", False, lambda table: table.column(0))]}),
        ("FROM t", {"inputs": [Input("t", pa.schema({"a": pa.int64()}), iter([pa.record_batch({"a": [7]})]))]}),
    ],
)
def test_job_sees_nothing_of_the_previous_one(query, options):
    assert run(query, **options) == [7]
    with pytest.raises(JobFailed, match="does not exist"):
        run(query)


def database_of(user):
    """Each database has its own folder."""
    return run("SELECT current_setting('temp_directory')", user=user)[0]


def test_database_is_reused_only_by_its_user():
    databases = [database_of(user) for user in ("ann", "bob", None, "ann", "bob", None)]

    assert [databases.index(database) for database in databases] == [0, 1, 2, 0, 1, 5]


def test_idle_databases_are_limited():
    for number in range(IDLE_DATABASES_MAX + 2):
        database_of(f"user{number}")

    assert len(list(Path(next_worker().folder).iterdir())) == IDLE_DATABASES_MAX


@pytest.mark.parametrize(("count", "width"), [(0, 1), (300_000, 1), (10_000, 3_000)])
def test_result_arrives_in_limited_parts(count, width):
    job = Job(query=f"SELECT range, repeat('x', {width}) FROM range({count})", memory_bytes=0, spill_bytes=0)

    parts = list(run_job(job, lambda: None))

    assert pa.concat_tables(parts).column(0).to_pylist() == list(range(count))
    assert all(len(part) <= PART_ROWS_MAX and part.nbytes <= PART_BYTES_MAX for part in parts)


def test_large_job_spills_within_its_limit():
    query = "SELECT count(DISTINCT hash(range)) FROM range(8000000)"

    assert run(query, spills_distinct=True, spill_bytes=1 << 30) == [8_000_000]
    assert list(Path(jobs._idle[-1].folder).glob("*/*")) == []
    with pytest.raises(OutOfMemory):
        run(query, spills_distinct=True, spill_bytes=1 << 20)


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux enforces RLIMIT_DATA")
def test_allocation_outside_the_buffers_is_limited():
    with pytest.raises(OutOfMemory):
        run("SELECT strlen(repeat('x', 1500000000 + range)) FROM range(1)")


def test_crash_fails_only_its_query():
    with pytest.raises(JobFailed, match="ended with status -9"):
        run(ENDLESS, check=next_worker().process.kill)
    assert run() == [1]


def test_cancellation_ends_the_process_and_deletes_its_files():
    worker = next_worker()

    with pytest.raises(IndexError):
        run(ENDLESS, check=[None, None].pop)
    assert (worker.process.poll(), Path(worker.folder).exists()) == (-9, False)


def test_workers_of_concurrent_queries_stay_until_they_have_been_idle_for_long():
    jobs.close_idle_workers()
    job = Job(query="SELECT 1", memory_bytes=128 << 20, spill_bytes=0)
    results = [run_job(job, lambda: None) for _ in range(jobs.PERMANENT_WORKERS + 1)]
    for result in results:
        next(result)
    for result in results:
        list(result)

    jobs.close_spare_workers(lambda: jobs._idle[0].idle_since_s + 1)
    kept = jobs.idle_process_ids()
    jobs.close_spare_workers(lambda: time.monotonic() + jobs.SPARE_IDLE_S_MAX + 1)

    assert len(kept) == len(results)
    assert jobs.idle_process_ids() == kept[1:]
