"""A worker on its own, over a real broker: files into topics, topics into files."""

from __future__ import annotations

from pathlib import Path

from odradek.testing import Kafka
from tests.connect.worker_server import WorkerServer
from tests.support.polling import wait_until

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
