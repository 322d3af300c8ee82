"""`odradek produce` and `odradek consume` with a node: what goes in comes out."""

from __future__ import annotations

import json
from collections.abc import Iterator
from io import BytesIO, TextIOWrapper
from pathlib import Path
from uuid import uuid4

import pytest

from odradek.cli.common import target_topic as written_topic
from odradek.cli.main import main
from odradek.cli.problems import ExitCode
from odradek.cli.records.input_progress import InputProgress
from odradek.client.producer.core.partitioner import partition_of_key
from odradek.testing import Kafka
from tests.support.node_in_process import NodeInProcess


@pytest.fixture(scope="module")
def bootstrap() -> Iterator[str]:
    with NodeInProcess({"num.partitions": "1"}) as node:
        yield f"127.0.0.1:{node.port}"


class Shell:
    """Runs commands in this process."""

    def __init__(self, bootstrap: str, capsys: pytest.CaptureFixture[str]) -> None:
        self._bootstrap = bootstrap
        self._capsys = capsys

    def __call__(self, *words: str, code: int = 0) -> tuple[str, str]:
        assert main([*words, "-b", self._bootstrap]) == code
        captured = self._capsys.readouterr()
        return captured.out, captured.err


@pytest.fixture
def odradek(bootstrap: str, capsys: pytest.CaptureFixture[str]) -> Shell:
    return Shell(bootstrap, capsys)


def test_lines_come_back_as_they_went_in(odradek: Shell, tmp_path: Path) -> None:
    file = tmp_path / "lines.txt"
    file.write_text("one\ntwo\nthree\n")
    odradek("produce", "lines", str(file))

    assert odradek("consume", "lines", "-e")[0] == "one\ntwo\nthree\n"
    assert odradek("consume", "lines", "-e", "--from", "-2")[0] == "two\nthree\n"
    assert odradek("consume", "lines", "--from", "1", "--until", "2")[0] == "two\n"
    assert odradek("consume", "lines", "-n", "1")[0] == "one\n"
    assert odradek("consume", "lines", "-e", "--grep", "^t")[0] == "two\nthree\n"
    assert odradek("consume", "lines", "-e", "--from", "1h")[0] == "one\ntwo\nthree\n"


def test_everything_of_a_record_can_be_given_and_printed(odradek: Shell, tmp_path: Path) -> None:
    file = tmp_path / "orders.csv"
    file.write_text("id,amount\n007,12\n")
    odradek(
        "produce", "orders", str(file), "--key-from", "id", "-H", "from=test", "--timestamp", "2026-01-31T12:00:00Z", "-z", "lz4", "-p", "0"
    )

    (line,) = odradek("consume", "orders", "-e", "-o", "json")[0].splitlines()
    assert json.loads(line) == {
        "topic": "orders",
        "partition": 0,
        "offset": 0,
        "timestamp": 1769860800000,
        "key": "007",
        "headers": {"from": "test"},
        "value": {"id": "007", "amount": "12"},
    }
    assert odradek("consume", "orders", "-e", "-f", r"%t/%p/%o %k %h %S %%\t")[0] == "orders/0/0 007 from=test 29 %\t"


def test_empty_value_is_a_tombstone_where_asked_for(odradek: Shell, tmp_path: Path) -> None:
    file = tmp_path / "keys.txt"
    file.write_text("k\t\n")
    odradek("produce", "deleted", str(file), "-K", r"\t", "-Z")

    assert odradek("consume", "deleted", "-e", "-f", "%k=%s")[0] == "k=NULL"


def test_group_remembers_what_was_printed(odradek: Shell, tmp_path: Path) -> None:
    file = tmp_path / "lines.txt"
    file.write_text("1\n2\n3\n")
    odradek("produce", "remembered", str(file))

    assert odradek("consume", "remembered", "-g", "readers", "-n", "2")[0] == "1\n2\n"
    assert odradek("consume", "remembered", "-g", "readers", "-e")[0] == "3\n"


def test_mistakes_are_told_in_a_sentence(odradek: Shell, tmp_path: Path) -> None:
    assert "topic absent does not exist" in odradek("consume", "absent", "-e", code=1)[1]
    assert "cannot read" in odradek("produce", "lines", str(tmp_path / "absent"), code=2)[1]
    assert "the unknown token %y" in odradek("consume", "absent", "-f", "%y", code=2)[1]
    assert "did you mean linger.ms?" in odradek("produce", "lines", str(tmp_path), "--set", "linger.m=1", code=1)[1]


def test_line_that_is_too_large_is_named_and_those_before_it_are_written(odradek: Shell, tmp_path: Path) -> None:
    small, large = tmp_path / "small.txt", tmp_path / "large.txt"
    small.write_text("1\n")
    large.write_text(f"2\n\n3\n{'x' * 2_000}\n4\n")

    refused = odradek("produce", "large", str(small), str(large), "--set", "max.request.size=1000", code=2)[1]
    assert f"{large}, line 4: the record is 2036 bytes, but max.request.size is 1000" in refused
    assert "the preceding input was written: 3 records" in refused
    assert odradek("consume", "large", "-e")[0] == "1\n2\n3\n"

    with_keys = odradek("produce", "large", str(large), "-k", "a", "--set", "max.request.size=1000", code=2)[1]
    assert "record 3: the record is 2037 bytes" in with_keys


def test_printed_records_can_be_written_again(odradek: Shell, tmp_path: Path) -> None:
    lines, printed = tmp_path / "lines.txt", tmp_path / "printed"
    lines.write_bytes(b'k:{"a":[1,"\xc3\xa9"]}\nl:text\nm:7\n')
    odradek("produce", "first", str(lines), "-K", ":", "-H", "a=b", "--timestamp", "2026-01-31T12:00:00Z")

    for output in ("json", "kcat"):
        printed.write_text(odradek("consume", "first", "-e", "-o", output)[0])
        odradek("produce", f"again-{output}", str(printed), "--format", "records")
        assert (
            odradek("consume", f"again-{output}", "-e", "-f", "%T %h %k:%s\n")[0]
            == odradek("consume", "first", "-e", "-f", "%T %h %k:%s\n")[0]
        )

    assert json.loads(printed.read_text().splitlines()[0]) == {
        "topic": "first",
        "partition": 0,
        "offset": 0,
        "tstype": "create",
        "ts": 1769860800000,
        "headers": ["a", "b"],
        "key": "k",
        "payload": '{"a":[1,"é"]}',
    }
    printed.write_text('{"order": 1}\n')
    assert "line 1: is not a printed record" in odradek("produce", "again", str(printed), "--format", "records", code=2)[1]


@pytest.mark.parametrize(("partition_count", "expected"), [(3, [0, 1, 2, 1]), (2, [0, 1, 0, 1])])
def test_printed_records_without_a_key_keep_their_partitions(
    odradek: Shell, tmp_path: Path, partition_count: int, expected: list[int]
) -> None:
    topic, printed = f"restored-{partition_count}", tmp_path / "printed"
    odradek("topic", "create", topic, "--partitions", str(partition_count))
    key_partition = partition_of_key(b"anna", partition_count)
    records = [{"partition": partition, "value": str(number)} for number, partition in enumerate([0, 1, 2, 1])]
    records.append({"partition": key_partition + 1, "key": "anna", "value": "4"})
    printed.write_text("\n".join(map(json.dumps, records)))

    odradek("produce", topic, str(printed), "--format", "records")

    lines = sorted(odradek("consume", topic, "-e", "-f", "%s %p\n")[0].splitlines())
    assert [int(line.split()[1]) for line in lines] == [*expected, key_partition]


def test_last_records_are_asked_for_as_with_tail(odradek: Shell, tmp_path: Path) -> None:
    file = tmp_path / "lines.txt"
    file.write_text("1\n2\n3\n")
    odradek("produce", "tailed", str(file))

    assert odradek("consume", "tailed", "-2", "-e")[0] == "2\n3\n"


def test_progress_says_how_much_of_a_file_is_read(tmp_path: Path) -> None:
    path = tmp_path / "file"
    path.write_bytes(bytes(100))
    progress = InputProgress()
    with path.open("rb") as file:
        progress.begin(file, now_s=10.0)
        assert progress.left_text(11.0) == ", 0% of the file"
        file.read(25)
        assert progress.left_text(12.0) == ", 25% of the file, 6 s left"
    progress.begin(BytesIO(b"a pipe"), now_s=0.0)
    assert progress.left_text(1.0) == ""


def test_files_may_stand_behind_options(bootstrap: str, odradek: Shell, tmp_path: Path) -> None:
    file = tmp_path / "lines.txt"
    file.write_text("one\n")

    assert main(["produce", "behind", "-b", bootstrap, str(file)]) == 0

    assert odradek("consume", "behind", "-e")[0] == "one\n"
    assert "no option --part" in odradek("produce", "behind", "--part", "0", str(file), code=2)[1]


def test_condition_that_no_record_meets_is_told_with_the_fields_there_are(odradek: Shell, tmp_path: Path) -> None:
    file = tmp_path / "people.csv"
    file.write_text("id,amount\n1,12.50\n2,7\n")
    odradek("produce", "people", str(file))

    assert odradek("consume", "people", "-e", "--where", "value.amuont > 10") == (
        "",
        "note: none of 2 records matched; the last one has the fields id, amount\n",
    )
    assert odradek("consume", "people", "-e", "--where", "value.amount > 10") == ('{"id": "1", "amount": "12.50"}\n', "")


def test_missing_topic_is_told_with_the_command_that_makes_it(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(written_topic, "TOPIC_WAIT_S", 0.5)
    file = tmp_path / "lines.txt"
    file.write_text("one\n")
    with Kafka({"auto.create.topics.enable": "false"}) as kafka:
        assert main(["produce", "ordres", str(file), "-b", kafka.bootstrap]) == ExitCode.REFUSED

    assert capsys.readouterr().err == (
        "error: topic ordres does not exist, and automatic topic creation is disabled   [UNKNOWN_TOPIC_OR_PARTITION 3]\n"
        "  help: odradek topic create ordres\n"
    )


def test_name_that_no_topic_can_have_is_refused_at_once(odradek: Shell, tmp_path: Path) -> None:
    file = tmp_path / "lines.txt"
    file.write_text("one\n")

    assert "[INVALID_TOPIC_EXCEPTION 17]" in odradek("produce", "no/topic", str(file), code=ExitCode.REFUSED)[1]


@pytest.fixture
def numbers(odradek, tmp_path):
    """A new topic with the values 0 to 19, and the options to consume it in a new group."""
    name = f"numbers-{uuid4().hex}"
    (tmp_path / "numbers").write_text("".join(f"{number}\n" for number in range(20)))
    odradek("produce", name, str(tmp_path / "numbers"))
    return "consume", name, "-g", name, "--set", "group.protocol=consumer"


@pytest.mark.parametrize("limit", [("--until", "5"), ("--until", "-15"), ("--until", "10", "-n", "5")])
def test_group_commits_only_the_records_that_were_printed(odradek, numbers, limit):
    assert odradek(*numbers, *limit)[0].split() == [str(number) for number in range(5)]
    assert odradek(*numbers, "-e")[0].split() == [str(number) for number in range(5, 20)]


def test_group_commits_nothing_when_the_output_fails(odradek, numbers, monkeypatch):
    with monkeypatch.context() as patch, open("/dev/full", "wb", buffering=0) as full:
        patch.setattr("sys.stdout", TextIOWrapper(full))
        odradek(*numbers, "-n", "20", code=1)

    assert len(odradek(*numbers, "-e")[0].split()) == 20


def test_from_applies_until_the_group_has_committed(odradek, numbers):
    assert odradek(*numbers, "--from", "-3", "-n", "1") == ("17\n", "")

    out, err = odradek(*numbers, "--from", "beginning", "-e")

    assert out == "18\n19\n"
    assert "committed offsets override --from" in err


def test_exit_waits_for_the_position_when_the_coordinator_is_slow(capsys):
    with Kafka() as kafka:
        odradek = Shell(kafka.bootstrap, capsys)
        odradek("generate", "people", "--to", "people", "-n", "3")
        kafka.faults.delay("OffsetFetch", 0.5)

        assert len(odradek("consume", "people", "-g", "slow", "-e")[0].splitlines()) == 3


def test_console_consumer_does_not_commit_the_records_after_one_that_it_cannot_print(odradek, numbers, bootstrap):
    words = ["kafka-console-consumer", "--bootstrap-server", bootstrap, "--topic", numbers[1], "--group", numbers[1], "--from-beginning"]

    assert main([*words, "--value-deserializer", "org.apache.kafka.common.serialization.LongDeserializer"]) == 1
    assert len(odradek(*numbers, "-e")[0].split()) == 20
