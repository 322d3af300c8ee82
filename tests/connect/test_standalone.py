"""A worker on its own, over a real broker: files into topics, topics into files."""

from __future__ import annotations

import json
import subprocess
import sys
from functools import partial
from pathlib import Path

import pytest

from odradek.cli.main import main
from odradek.client.blocking import Consumer
from odradek.testing import Kafka
from tests.connect.killed_worker import COMMITTED
from tests.connect.worker_server import WorkerServer
from tests.support.backups import back_up, copy_back
from tests.support.polling import eventually, wait_until

FILE_SOURCE = "org.apache.kafka.connect.file.FileStreamSourceConnector"


def test_lines_of_a_file_arrive_in_another_through_a_topic(broker: Kafka, tmp_path: Path) -> None:
    source, sink = tmp_path / "in.txt", tmp_path / "out.txt"
    source.write_text("eins\nzwei\n")
    settings = {"offset.storage.file.filename": str(tmp_path / "offsets")}
    with WorkerServer(broker.bootstrap, settings, is_alone=True) as worker:
        assert worker("PUT /connectors/in/config", {"connector.class": FILE_SOURCE, "file": str(source), "topic": "lines"})[0] == 201
        assert worker("PUT /connectors/out/config", {"connector.class": "FileStreamSink", "file": str(sink), "topics": "lines"})[0] == 201
        wait_until(lambda: sink.exists() and sink.read_text() == "eins\nzwei\n")
        assert worker.states("in") == ["RUNNING", "RUNNING"]
    with source.open("a") as more:
        more.write("drei\n")
    with WorkerServer(broker.bootstrap, settings, is_alone=True) as worker:
        worker("PUT /connectors/in/config", {"connector.class": FILE_SOURCE, "file": str(source), "topic": "lines"})
        worker("PUT /connectors/out/config", {"connector.class": "FileStreamSink", "file": str(sink), "topics": "lines"})
        wait_until(lambda: sink.read_text() == "eins\nzwei\ndrei\n")


def test_a_killed_worker_repeats_no_line(broker: Kafka, tmp_path: Path) -> None:
    lines = tmp_path / "lines.txt"
    lines.touch()
    (tmp_path / "in.json").write_text(json.dumps({"connector.class": FILE_SOURCE, "file": str(lines), "topic": "killed"}))
    command = [sys.executable, "-m", "odradek", "connect", "run", "-b", broker.bootstrap, "--port", "0", "in.json"]
    broker.create_topic("killed")
    read: list[str] = []
    with Consumer(broker.bootstrap, COMMITTED) as consumer:
        consumer.subscribe("killed")

        def has_read(line: str) -> bool:
            read.extend(json.loads(record.value or b"") for record in consumer.get_many(timeout_s=0.2))
            return line in read

        for line in ("first", "second"):
            with lines.open("a") as file:
                file.write(f"{line}\n")
            with subprocess.Popen(command, cwd=tmp_path) as worker:
                try:
                    wait_until(partial(has_read, line), f"the line {line}")
                finally:
                    worker.kill()
    assert read == ["first", "second"]


def test_workers_with_different_files_do_not_share_the_offsets_of_a_name(broker: Kafka, tmp_path: Path) -> None:
    lines, topic = tmp_path / "lines.txt", broker.create_topic("twice")
    lines.write_text("line\n")
    for count in (1, 2):
        with WorkerServer(broker.bootstrap, {"offset.storage.file.filename": str(tmp_path / str(count))}, is_alone=True) as worker:
            worker("PUT /connectors/in/config", {"connector.class": FILE_SOURCE, "file": str(lines), "topic": "twice"})
            eventually(lambda: len(topic.records()), count)


@pytest.mark.parametrize("content", ["", '["other",{"filename":"f"},{"position":5}]\n'])
def test_a_file_with_offsets_keeps_them(broker: Kafka, tmp_path: Path, content: str) -> None:
    lines, offsets = tmp_path / "lines.txt", tmp_path / "offsets"
    lines.write_text("line\n")
    offsets.write_text(content)
    with WorkerServer(broker.bootstrap, {"offset.storage.file.filename": str(offsets)}, is_alone=True) as worker:
        worker("PUT /connectors/in/config", {"connector.class": FILE_SOURCE, "file": str(lines), "topic": "former"})
        wait_until(lambda: '["in",' in offsets.read_text(), "the offset in the file")
    assert content in offsets.read_text()


@pytest.mark.parametrize(
    ("content", "support", "is_former"),
    [("", None, True), ('["other",{"filename":"f"},{"position":5}]\n', None, True), (None, "disabled", False), (None, None, False)],
)
def test_a_worker_keeps_the_defaults_of_its_first_start(
    broker: Kafka, tmp_path: Path, content: str | None, support: str | None, is_former: bool
) -> None:
    """Only a sink with today's defaults stores its offsets next to its file."""
    offsets, topic = tmp_path / "offsets", broker.create_topic(f"defaults-{tmp_path.name}")
    if content is not None:
        offsets.write_text(content)
    settings = {"offset.storage.file.filename": str(offsets)} | ({"exactly.once.source.support": support} if support else {})
    for start in ("first", "second"):
        output = tmp_path / start / "out.txt"
        output.parent.mkdir()
        topic.send(start.encode())
        with WorkerServer(broker.bootstrap, settings, is_alone=True) as worker:
            config = {"connector.class": "FileStreamSink", "file": str(output), "topics": topic.name, "value.converter": "StringConverter"}
            assert worker(f"PUT /connectors/{topic.name}/config", config)[0] == 201
            wait_until(partial(has_line, output, start), "the line")
        assert offsets.stat().st_size
        assert (output.parent / ".odradek").exists() != is_former


def has_line(path: Path, line: str) -> bool:
    return path.exists() and line in path.read_text()


def test_a_source_writes_no_more_after_a_restore_under_its_running_worker(tmp_path: Path) -> None:
    lines = tmp_path / "lines.txt"
    lines.write_text("a\n")
    (tmp_path / "in.json").write_text(json.dumps({"connector.class": FILE_SOURCE, "file": str(lines), "topic": "lines"}))
    with Kafka() as kafka:
        topic = kafka.create_topic("lines")
        command = [sys.executable, "-m", "odradek", "connect", "run", "-b", kafka.bootstrap, "--port", "0", "in.json"]
        with subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as worker:
            try:
                assert worker.stdout is not None
                url = next(word for word in worker.stdout.readline().split() if word.startswith("http://"))
                eventually(lambda: len(topic.records()), 1)
                backup = back_up(kafka)
                lines.write_text("a\nb\n")
                eventually(lambda: len(topic.records()), 2)
                # This makes the worker read the new offset. Otherwise only its source's next write would find the restore.
                assert main(["connect", "offsets", "in", "--url", url]) == 0
                copy_back(kafka, backup)
                assert "Start the worker again" in worker.communicate(timeout=90)[1]
            finally:
                worker.kill()


def test_a_source_writes_the_records_again_that_a_restore_has_lost(tmp_path: Path) -> None:
    lines, settings = tmp_path / "lines.txt", {"offset.storage.file.filename": str(tmp_path / "offsets")}
    config = {"connector.class": FILE_SOURCE, "file": str(lines), "topic": "lines", "value.converter": "StringConverter"}
    with Kafka() as kafka:
        topic = kafka.create_topic("lines")

        def copy(text: str) -> None:
            lines.write_text(text)
            with WorkerServer(kafka.bootstrap, settings, is_alone=True) as worker:
                worker("PUT /connectors/in/config", config)
                eventually(lambda: [record.value for record in topic.records()], text.encode().split())

        copy("a\n")
        backup = back_up(kafka)
        copy("a\nb\n")
        copy_back(kafka, backup)
        copy("a\nb\nc\n")
