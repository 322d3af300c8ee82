"""`odradek topic export` on a real node, read by DuckDB: what the files hold, and what is refused."""

from __future__ import annotations

import random
import subprocess
import sys
from collections.abc import Iterator
from decimal import Decimal
from pathlib import Path

import pytest
from pyarrow import parquet

from odradek.base.error_codes import ErrorCode
from odradek.base.install_hint import install_command
from odradek.cli.problems import ExitCode
from odradek.cli.topic import export as topic_export
from odradek.cli.topic import export_run
from odradek.records.builder import encode_batch
from odradek.records.compression import Codec
from odradek.records.record import Header, Record
from odradek.serde.avro_serde import AvroSerde
from odradek.serde.json_schema_serde import JsonSchemaSerde
from odradek.serde.protobuf_serde import ProtobufSerde
from odradek.serde.registry_client import RegistryClient
from tests.cli.conftest import Shell
from tests.connect import clickhouse_engine
from tests.registry.registry_server import RegistryServer
from tests.sampling import random_seed
from tests.support.cluster_work import ClusterWork
from tests.support.json_numbers import KINDS, exact, numbers
from tests.support.node_in_process import NodeInProcess
from tests.support.raw_produce import produce

pytest.importorskip("pyarrow")
duckdb = pytest.importorskip("duckdb")

MOMENT_MS = 1_700_000_000_000


@pytest.fixture
def topic(request: pytest.FixtureRequest, work: ClusterWork, shell: Shell) -> Iterator[str]:
    """A topic of two partitions."""
    name = request.node.name.removeprefix("test_")
    work.create_topic(name, 2)
    yield name
    shell("topic", "delete", name, "--if-exists", "--yes")


def write(work: ClusterWork, topic: str, partition: int, *values: bytes, compression: Codec = Codec.NONE) -> None:
    records = [
        Record(timestamp=MOMENT_MS + index, key=b"key-%d" % index, value=value, headers=(Header("n", b"%d" % index),))
        for index, value in enumerate(values)
    ]
    response = produce(work.client, topic, partition, encode_batch(records, compression=compression))
    assert response.error_code == ErrorCode.NONE


def test_duckdb_queries_the_fields_of_an_exported_topic(shell: Shell, work: ClusterWork, topic: str, tmp_path: Path) -> None:
    write(work, topic, 0, b'{"customer": "ada", "amount": 10}', b'{"customer": "bob", "amount": 2.5}')
    write(work, topic, 1, *[b'{"customer": "ada", "amount": 1}'] * 10, b"no json", compression=Codec.ZSTD)
    file = tmp_path / "orders.parquet"

    rejected = shell("topic", "export", topic, "--to", str(file))
    exported = shell("topic", "export", topic, "--to", str(file), "-o", "json", "--keep-misfits")

    assert rejected.code == ExitCode.REFUSED
    assert "the value of the record at partition 1, offset 10 does not have the format" in rejected.err
    assert "add --keep-misfits" in rejected.err
    assert exported.code == ExitCode.DONE
    assert exported.rows == [
        {"topic": topic, "partitions": 2, "records": 13, "files": 1, "size_bytes": file.stat().st_size, "to": str(file)}
    ]
    assert exported.err.splitlines() == [
        "note: 1 keys or values do not fit their columns; key_bytes and value_bytes have them",
        "warning: these are null in some rows: 'value' (1)",
    ]
    query = f"select value.customer, sum(value.amount) from '{file}' where value is not null group by all order by all"
    assert duckdb.sql(query).fetchall() == [("ada", 20.0), ("bob", 2.5)]
    assert duckdb.sql(f"select partition, \"offset\", key, value_bytes from '{file}' where value is null").fetchall() == [
        (1, 10, "key-10", b"no json")
    ]
    assert duckdb.sql(f"select epoch_ms(timestamp), headers from '{file}' limit 1 offset 1").fetchall() == [
        (MOMENT_MS + 1, [{"key": "n", "value": b"1"}])
    ]


def test_export_keeps_clashing_names_late_times_and_retyped_fields(
    node: NodeInProcess, shell: Shell, work: ClusterWork, topic: str, tmp_path: Path
) -> None:
    def schema(paid_type: object) -> dict[str, object]:
        types = {"id": "int", "ID": "int", "day": {"type": "int", "logicalType": "date"}, "paid": paid_type}
        return {"type": "record", "name": "Row", "fields": [{"name": name, "type": kind} for name, kind in types.items()]}

    file = tmp_path / "orders.parquet"
    with RegistryServer(f"127.0.0.1:{node.port}") as server, RegistryClient(server.url) as registry:
        first = AvroSerde(registry, schema("boolean")).serialize("first", {"id": 1, "ID": 2, "day": 0, "paid": True})
        second = AvroSerde(registry, schema("int")).serialize("second", {"id": 3, "ID": 4, "day": 2_932_897, "paid": 7})
        write(work, topic, 0, first, second)

        exported = shell("topic", "export", topic, "--to", str(file), "--values", "schema", "--registry", server.url)

    assert exported.code == ExitCode.DONE, exported.err
    assert parquet.read_table(file)["value"].to_pylist() == [
        {"id": 1, "ID": 2, "day": "1970-01-01", "paid": "true"},
        {"id": 3, "ID": 4, "day": "+10000-01-01", "paid": "7"},
    ]


def test_numbers_beyond_the_range_of_a_double_keep_their_digits(shell: Shell, work: ClusterWork, topic: str, tmp_path: Path) -> None:
    write(work, topic, 0, b'{"small": 1e-400, "large": 1e400}', b'{"small": 1.5, "large": 1.5}')
    file = tmp_path / "numbers.parquet"

    exported = shell("topic", "export", topic, "--to", str(file))

    assert (exported.code, "null" in exported.err) == (ExitCode.DONE, False)
    assert duckdb.sql(f"select value.small, value.large from '{file}'").fetchall() == [("1e-400", "1e400"), ("1.5", "1.5")]


def test_aborted_and_open_transactions_are_left_out(shell: Shell, work: ClusterWork, topic: str, tmp_path: Path) -> None:
    for name, is_committed in (("committed", True), ("aborted", False), ("open", None)):
        producer = work.begin(f"{topic}-{name}")
        work.add_partitions(f"{topic}-{name}", producer, topic, [0])
        assert work.write_in_transaction(f"{topic}-{name}", producer, topic, 0) == ErrorCode.NONE
        if is_committed is not None:
            work.end(f"{topic}-{name}", producer, is_commit=is_committed)

    committed = shell("topic", "export", topic, "--to", str(tmp_path / "committed.parquet"), "-o", "json")
    all_of_them = shell("topic", "export", topic, "--to", str(tmp_path / "all"), "--isolation-level", "read_uncommitted", "-o", "json")

    assert committed.rows[0]["records"] == 1
    assert all_of_them.rows[0]["records"] == 3


def test_directory_is_continued_without_a_gap(shell: Shell, work: ClusterWork, topic: str, tmp_path: Path) -> None:
    directory = tmp_path / "table"
    write(work, topic, 0, b'{"id": 1}', b'{"id": 2}')
    assert shell("topic", "export", topic, "--to", str(directory)).code == ExitCode.DONE
    write(work, topic, 0, b'{"id": 3}')
    write(work, topic, 1, b'{"id": 4}')

    refused = shell("topic", "export", topic, "--to", str(directory))
    resumed = shell("topic", "export", topic, "--to", str(directory), "--resume", "-o", "json")
    again = shell("topic", "export", topic, "--to", str(directory), "--resume", "-o", "json")

    assert refused.code == ExitCode.REFUSED
    assert "already contains exported files\n  help: use --resume to append new records" in refused.err
    assert (resumed.rows[0]["records"], again.rows[0]["records"], again.rows[0]["files"]) == (2, 0, 0)
    assert duckdb.sql(f"select value.id from '{directory}/*.parquet' order by 1").fetchall() == [(1,), (2,), (3,), (4,)]
    assert sorted(file.name for file in directory.iterdir()) == [
        f"{topic}-{partition}-{offset:020}.parquet" for partition, offset in ((0, 0), (0, 2), (1, 0))
    ]


def test_clickhouse_reads_the_files_of_an_exported_topic(shell: Shell, work: ClusterWork, topic: str, tmp_path: Path) -> None:
    """With its own engine, in another process: it brings threads and signal handlers."""
    if reason := clickhouse_engine.missing_reason():
        pytest.skip(reason)
    write(work, topic, 0, b'{"customer": "ada", "amount": 10}', b'{"customer": "bob", "amount": 2.5}')
    write(work, topic, 1, b'{"customer": "ada", "amount": 1}')
    assert shell("topic", "export", topic, "--to", str(tmp_path / "table")).code == ExitCode.DONE

    query = "select value.customer, sum(value.amount), max(offset) from file('table/*.parquet') group by all order by all"
    program = f"import chdb; print(chdb.query({query!r}, 'TabSeparated'))"
    done = subprocess.run([sys.executable, "-c", program], cwd=tmp_path, stdout=subprocess.PIPE, text=True, check=True)

    assert done.stdout.split() == ["ada", "11", "0", "bob", "2.5", "1"]


def test_offsets_and_times_bound_an_export(shell: Shell, work: ClusterWork, topic: str, tmp_path: Path) -> None:
    write(work, topic, 0, *[b"%d" % number for number in range(10)])

    def exported(*bounds: str) -> list[str]:
        file = tmp_path / "part.parquet"
        assert shell("topic", "export", topic, "--to", str(file), "--overwrite", "--partition", "0", *bounds).code == ExitCode.DONE
        return [value for (value,) in duckdb.sql(f"select value from '{file}'").fetchall()]

    assert exported("--from", "3", "--until", "5") == ["3", "4"]
    assert exported("--from", "2023-11-14T22:13:20.008Z") == ["8", "9"]
    assert exported("--from", "7d") == []
    assert exported("--until", "2023-11-14T22:13:20.001Z") == ["0"]


def test_topic_without_records_is_a_table_without_rows(shell: Shell, topic: str, tmp_path: Path) -> None:
    file = tmp_path / "empty.parquet"

    assert shell("topic", "export", topic, "--to", str(file)).code == ExitCode.DONE
    assert duckdb.sql(f"select count(*) from '{file}'").fetchall() == [(0,)]


@pytest.mark.parametrize(
    ("words", "complaint"),
    [
        (["nowhere", "--to", "x.parquet"], "topic nowhere does not exist"),
        (["{topic}", "--to", "x.parquet", "--partition", "7"], "partition {topic}-7 does not exist"),
        (["{topic}", "--to", "x.parquet", "--partition", "one"], "'one' is not a list of partitions"),
        (["{topic}", "--to", "x.parquet", "--from", "soon"], "'soon' is not an offset or a time"),
        (["{topic}", "--to", "x.parquet", "--values", "json"], "no value in a sample of 1 records is a JSON object"),
        (["{topic}", "--to", "x.parquet", "--resume"], "--resume is for a directory"),
        (["{topic}", "--to", "table", "--overwrite"], "--overwrite is for a file"),
        (["{topic}", "--to", "ftp://host/x"], "is neither a path nor s3://BUCKET/PATH"),
        (["{topic}", "--to", "s3://"], "has no bucket name"),
        (["{topic}", "--to", "people.csv"], "people.csv would hold Parquet"),
        (["{topic}", "--to", "there.parquet"], "there.parquet exists\n  help: --overwrite replaces it"),
        (["{topic}", "--to", "missing/x.parquet"], "missing/x.parquet cannot be written"),
        (["{topic}", "--to", "foreign", "--resume"], "other.parquet in foreign is not from an export of"),
    ],
)
def test_impossible_export_is_refused_and_leaves_nothing(
    shell: Shell, work: ClusterWork, words: list[str], complaint: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "there.parquet").touch()
    (tmp_path / "foreign").mkdir()
    (tmp_path / "foreign" / "other.parquet").touch()
    before = sorted(tmp_path.rglob("*"))
    if "refusing" not in shell("topic", "list").out:
        work.create_topic("refusing", 1)
        write(work, "refusing", 0, b"text")

    result = shell("topic", "export", *[word.format(topic="refusing") for word in words])

    assert result.code in (ExitCode.REFUSED, ExitCode.WRONG_USAGE)
    assert complaint.format(topic="refusing") in result.err
    assert sorted(tmp_path.rglob("*")) == before


def test_interrupted_export_leaves_no_half_file(
    shell: Shell, work: ClusterWork, topic: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write(work, topic, 0, b"text")

    def interrupt(*_: object) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr("odradek.cli.topic.export_run._Writer.write", interrupt)
    result = shell("topic", "export", topic, "--to", str(tmp_path / "x.parquet"))

    assert result.code == ExitCode.INTERRUPTED
    assert result.err.endswith("interrupted: nothing was written\n")
    assert list(tmp_path.iterdir()) == []


def test_missing_library_is_named_with_the_way_to_get_it(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(topic_export, "find_spec", lambda name: None)

    result = shell("topic", "export", "orders", "--to", "x.parquet")

    assert result.code == ExitCode.REFUSED
    assert result.err == f"error: this command needs pyarrow, which is not installed\n  help: {install_command('tables')}\n"


def test_progress_has_rate_and_time_left() -> None:
    from odradek.cli.topic.export_run import _Figures

    figures = _Figures(offsets_total=4_000, offsets_done=1_000, bytes_read=2 << 20)

    assert figures.text(2_000) == "exporting: 1,000 of 4,000 records, 1.0 MiB/s, 6 s left"


def test_fields_of_values_with_a_schema_become_columns(
    node: NodeInProcess, shell: Shell, work: ClusterWork, topic: str, tmp_path: Path
) -> None:
    """One topic, all three formats; what names no schema stands beside the column."""
    pytest.importorskip("fastavro")
    pytest.importorskip("google.protobuf")
    from google.protobuf.wrappers_pb2 import Int64Value

    avro = {"type": "record", "name": "Order", "fields": [{"name": "customer", "type": "string"}, {"name": "value", "type": "long"}]}
    with RegistryServer(f"127.0.0.1:{node.port}") as server, RegistryClient(server.url) as registry:
        encoded = [
            AvroSerde(registry, avro).serialize("avro", {"customer": "ada", "value": 1}),
            JsonSchemaSerde(registry, {"type": "object"}).serialize("json", {"customer": "bob", "value": 2}),
            ProtobufSerde(registry, Int64Value).serialize("protobuf", Int64Value(value=1 << 60)),
        ]
        write(work, topic, 0, *[one for one in encoded if one is not None], b"\0not one", b"none")

        exported = shell(
            "topic", "export", topic, "--to", str(tmp_path / "all.parquet"), "--values", "json", "--registry", server.url, "--keep-misfits"
        )

    assert exported.code == ExitCode.DONE, exported.err
    assert duckdb.sql(f"select value.customer, value.value, value_bytes from '{tmp_path / 'all.parquet'}'").fetchall() == [
        ("ada", 1, None),
        ("bob", 2, None),
        (None, 1 << 60, None),
        (None, None, b"\0not one"),
        (None, None, b"none"),
    ]


@pytest.fixture
def small_sample(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(export_run, "SAMPLE_RECORDS_MAX", 1)


@pytest.mark.usefixtures("small_sample")
@pytest.mark.parametrize("name", ["orders.parquet", "orders"])
def test_export_starts_again_with_wider_columns(shell: Shell, work: ClusterWork, tmp_path: Path, name: str) -> None:
    topic, usual = f"wider-{name}", b'{"amount": 1, "n": 2}'
    work.create_topic(topic, 2)
    write(work, topic, 0, usual, usual)
    write(work, topic, 1, usual, b'{"amount": 19.99, "late": {"x": 1.234567890123456789}}', b'{"n": "n/a"}', usual)

    exported = shell("topic", "export", topic, "--to", str(tmp_path / name), "-o", "json")

    assert (exported.code, exported.rows[0]["records"], "null" in exported.err) == (ExitCode.DONE, 6, False)
    rows = duckdb.sql(f"select value.* from '{tmp_path}/**/*.parquet' order by partition, \"offset\"").fetchall()
    assert rows == [*[(1, "2", None)] * 3, (19.99, None, {"x": Decimal("1.234567890123456789")}), (None, "n/a", None), (1, "2", None)]


@pytest.mark.usefixtures("small_sample")
def test_generated_numbers_keep_their_values(shell: Shell, work: ClusterWork, topic: str, tmp_path: Path) -> None:
    rng = random.Random(random_seed())
    columns = [[text for kind in rng.sample(sorted(KINDS), 4) for text in numbers(rng, kind, 2)] for _ in range(40)]
    for row in zip(*columns, strict=True):
        write(work, topic, 0, ("{" + ",".join(f'"c{index}":{text}' for index, text in enumerate(row)) + "}").encode())

    assert shell("topic", "export", topic, "--to", str(tmp_path / "all.parquet")).code == ExitCode.DONE

    rows = duckdb.sql(f"select value.* from '{tmp_path}/all.parquet' order by \"offset\"").fetchall()
    assert [list(map(exact, column)) for column in zip(*rows, strict=True)] == [list(map(Decimal, texts)) for texts in columns]


def test_resumed_export_fails_if_it_needs_other_columns(shell: Shell, work: ClusterWork, topic: str, tmp_path: Path) -> None:
    write(work, topic, 0, b'{"amount": 1}')
    shell("topic", "export", topic, "--to", str(tmp_path / "first"))
    write(work, topic, 0, b'{"amount": 19.99}')

    resumed = shell("topic", "export", topic, "--to", str(tmp_path / "first"), "--resume")

    assert (resumed.code, "lack: amount (double)" in resumed.err) == (ExitCode.REFUSED, True)
    assert duckdb.sql(f"select value.amount from '{tmp_path}/first/*.parquet'").fetchall() == [(1,)]
    shell("topic", "export", topic, "--to", str(tmp_path / "second"))
    assert duckdb.sql(f"select value.amount from '{tmp_path}/second/*.parquet'").fetchall() == [(1,), (19.99,)]
