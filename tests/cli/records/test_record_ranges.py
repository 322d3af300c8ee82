"""Every command selects the same records for `-N`, `--from`, `--until` and `--before`."""

import uuid
from contextlib import suppress

import pyarrow.parquet as pq
import pytest

from odradek.cli.main import main
from odradek.client.blocking import Producer

EPOCH_MS = 1_700_000_000_000


@pytest.fixture
def topic(work):
    work.create_topic(name := uuid.uuid4().hex, 1)
    work.set_topic(name, "retention.ms", "-1")
    return name


@pytest.fixture
def odradek(node, capsys):
    def run(*words, code=0):
        assert main([*words, "-b", f"127.0.0.1:{node.port}"]) == code
        return capsys.readouterr()

    return run


def write(node, topic, values):
    with Producer(f"127.0.0.1:{node.port}") as producer:
        for value in values:
            producer.send(topic, str(value).encode(), timestamp_ms=EPOCH_MS + (value if isinstance(value, int) else 0))


def exported(odradek, topic, path, *words):
    odradek("topic", "export", topic, "--to", str(path), "--values", "text", *words)
    return pq.read_table(path)["value"].to_pylist()


def test_last_records_exclude_markers_and_aborted_records(odradek, node, topic, tmp_path):
    with Producer(f"127.0.0.1:{node.port}", {"transactional.id": topic}) as producer:
        for number in range(12):
            with suppress(KeyError), producer.transaction():
                producer.send(topic, b"%d" % number)
                producer.flush()
                if number % 3 == 2:
                    raise KeyError
    last = ["6", "7", "9", "10"]

    assert odradek("consume", topic, "-1", "-e").out.split() == ["10"]
    assert odradek("consume", topic, "--until", "-4").out.split() == ["0", "1", "3", "4"]
    assert len(odradek("consume", topic, "-9", "-e").out.split()) == 8
    assert exported(odradek, topic, tmp_path / "a.parquet", "--from", "-4") == last
    odradek("topic", "copy", topic, f"{topic}-copy", "--from", "-4")
    assert odradek("consume", f"{topic}-copy", "-e").out.split() == last
    odradek("topic", "truncate", topic, "--before", "-4", "--yes")
    assert odradek("consume", topic, "-e").out.split() == last


def test_until_finds_records_with_unordered_timestamps(odradek, node, topic, tmp_path):
    write(node, topic, [1, 3, 9, 0, 4, 5])
    start, until = ("--from", f"@{EPOCH_MS + 2}"), ("--until", f"@{EPOCH_MS + 5}")

    assert odradek("consume", topic, *until).out.split() == ["1", "3", "0", "4"]
    assert odradek("consume", topic, *start, *until).out.split() == ["3", "4"]
    assert exported(odradek, topic, tmp_path / "a.parquet", *until) == ["1", "3", "0", "4"]


def test_resumable_reads_skip_no_record_after_until(odradek, node, topic, tmp_path):
    write(node, topic, [1, 9, 2])
    until = ("--until", f"@{EPOCH_MS + 5}")

    first = odradek("consume", topic, "-g", topic, *until)
    assert (first.out.split(), odradek("consume", topic, "-g", topic, "-e").out.split()) == (["1"], ["9", "2"])
    assert "next run continues" in first.err
    assert exported(odradek, topic, tmp_path, *until) == ["1"]
    assert exported(odradek, topic, tmp_path, "--resume") == ["1", "9", "2"]


@pytest.mark.parametrize("number", [EPOCH_MS, EPOCH_MS // 1_000])
def test_epoch_time_is_not_taken_for_an_offset(odradek, node, topic, number):
    write(node, topic, [1])

    assert f"@{EPOCH_MS}" in odradek("consume", topic, "-e", "--from", str(number), code=2).err
    assert f"@{EPOCH_MS}" in odradek("consume", topic, "-e", "-g", topic, "--from", str(number), code=2).err
    assert f"@{EPOCH_MS}" in odradek("topic", "truncate", topic, "--yes", "--before", str(number), code=2).err
    assert odradek("consume", topic, "-e").out == "1\n"


def test_record_that_fails_the_filter_is_reported_and_not_committed(odradek, node, topic):
    write(node, topic, [7, "many", 8])
    words = ("consume", topic, "-e", "-g", topic, "--where", "value > 1")

    failed, skipped = odradek(*words, code=2), odradek(*words, "--skip-errors")

    assert (failed.out, skipped.out.split()[-1]) == ("7\n", "8")
    assert "'many' cannot be compared with 1" in failed.err
    assert "for 1 record, first for offset 1" in skipped.err


def test_last_records_exclude_compaction_gaps(odradek, node, work, topic):
    work.set_topic(topic, "cleanup.policy", "compact")
    with Producer(f"127.0.0.1:{node.port}", {"linger.ms": 1_000}) as producer:
        for key in "abc" + "d" * 50:
            producer.send(topic, key.encode(), key=key.encode())
    odradek("topic", "compact", topic, "--yes")

    assert odradek("consume", topic, "-3", "-e").out.split() == ["b", "c", "d"]
