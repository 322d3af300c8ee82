"""`kafka-producer-perf-test` and `kafka-consumer-perf-test`: lines in the form that people's scripts take apart."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from odradek.cli.main import main
from odradek.testing import Kafka

# As Kafka's own tools print them: `ProducerPerformance.Stats.printTotal`, `ConsumerPerformance.main`.
TOTAL = re.compile(
    r"(\d+)( steady state)? records sent, \d+\.\d{6} records/sec \(\d+\.\d\d MB/sec\), \d+\.\d\d ms avg latency, "
    r"\d+\.\d\d ms max latency, \d+ ms 50th, \d+ ms 95th, \d+ ms 99th, \d+ ms 99\.9th\."
)
READ = re.compile(
    r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d:\d{3}, \d{4}-\d\d-\d\d \d\d:\d\d:\d\d:\d{3}, "
    r"(\d+\.\d{4}), \d+\.\d{4}, (\d+), \d+\.\d{4}, \d+, \d+, \d+\.\d{4}, \d+\.\d{4}"
)


def test_records_are_written_and_read(capsys: pytest.CaptureFixture[str], tmp_path: Path) -> None:
    texts = tmp_path / "texts"
    texts.write_text("tea\ncoffee\n")
    with Kafka() as kafka:
        writing = ["kafka-producer-perf-test", "--bootstrap-server", kafka.bootstrap, "--topic", "drinks", "--throughput", "-1"]
        assert main([*writing, "--num-records", "3000", "--record-size", "100"]) == 0
        assert [TOTAL.fullmatch(line) is not None for line in capsys.readouterr().out.splitlines()] == [True]

        assert main([*writing, "--num-records", "500", "--payload-monotonic", "--warmup-records", "200"]) == 0
        said, *totals = capsys.readouterr().out.splitlines()
        assert said.startswith("Warmup first 200 records.")
        assert [found.groups() for found in map(TOTAL.fullmatch, totals) if found] == [("500", None), ("300", " steady state")]

        assert main([*writing, "--num-records", "50", "--payload-file", str(texts), "--transaction-duration-ms", "1"]) == 0
        assert "Number of records read: 2" in capsys.readouterr().out
        values = [record.value for record in kafka.topic("drinks").records()]
        assert [len(values), values[3000:3003], {*values[3500:]}] == [3550, [b"0", b"1", b"2"], {b"tea", b"coffee"}]

        reading = ["kafka-consumer-perf-test", "--bootstrap-server", kafka.bootstrap, "--topic", "drinks", "--num-records"]
        assert main([*reading, "3550", "--hide-header"]) == 0
        found = READ.fullmatch(capsys.readouterr().out.strip())
        assert found is not None
        assert float(found[1]) == pytest.approx(sum(map(len, filter(None, values))) / (1 << 20), abs=1e-4)
        assert int(found[2]) == 3550

        assert main([*reading, "4000", "--timeout", "200"]) == 0
        header, warning, _ = capsys.readouterr().out.splitlines()
        assert header.startswith("start.time, end.time, data.consumed.in.MB")
        assert "timeout (200 ms) exceeded" in warning


@pytest.mark.parametrize(
    ("words", "sentence"),
    [
        ("--num-records 1 --throughput -1 --record-size 1", "argument --topic is required"),
        ("--topic t --num-records 1 --throughput -1", "one of the arguments --record-size --payload-file --payload-monotonic is required"),
        ("--topic t --num-records 0 --throughput -1 --record-size 1", "--num-records should be greater than zero."),
        ("--topic t --num-records 1 --throughput fast --record-size 1", "argument --throughput: could not convert 'fast' to Double"),
        ("--topic t --num-records 1 --throughput -1 --record-size 1", "At least one of --bootstrap-server"),
        ("--topic t --num-records 1 --throughput -1 --record-size 1 --command-property acks", "Invalid property: acks"),
    ],
)
def test_mistakes_of_a_producer_test_are_told(words: str, sentence: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["kafka-producer-perf-test", *words.split()]) == 1
    assert capsys.readouterr().err.startswith(sentence)
