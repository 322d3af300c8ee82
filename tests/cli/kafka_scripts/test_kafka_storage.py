"""`odradek kafka-storage`: the way from nothing to a formatted directory, with the exit codes of Kafka's script."""

from __future__ import annotations

from pathlib import Path

import pytest

from odradek.cli.main import main


def test_directory_is_formatted_once_and_described(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    properties = tmp_path / "server.properties"
    properties.write_text(
        "node.id=1\nprocess.roles=broker,controller\nlisteners=PLAINTEXT://:9092,CONTROLLER://:9093\n"
        f"controller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers=localhost:9093\nlog.dirs={tmp_path}/data\n"
    )
    assert main(["kafka-storage", "random-uuid"]) == 0
    cluster_id = capsys.readouterr().out.strip()
    format_words = ["kafka-storage", "format", "--standalone", "-t", cluster_id, "--config", str(properties)]

    assert main(format_words) == 0
    assert f"Formatting dynamic metadata voter directory {tmp_path}/data" in capsys.readouterr().out
    assert main(format_words) == 1
    assert main([*format_words, "--ignore-formatted"]) == 0
    capsys.readouterr()
    assert main(["kafka-storage", "info", "-c", str(properties)]) == 0
    assert f"Found metadata: {{cluster.id={cluster_id}, " in capsys.readouterr().out


@pytest.mark.parametrize(
    "words", ["version-mapping --release-version 4.1", "feature-dependencies --feature eligible.leader.replicas.version=1"]
)
def test_features_of_a_release_are_told_as_by_kafka_features(words: str, capsys: pytest.CaptureFixture[str]) -> None:
    told = []
    for script in ("kafka-features", "kafka-storage"):
        assert main([script, *words.split()]) == 0
        told.append(capsys.readouterr().out)

    assert told[0] == told[1]
    assert "metadata.version=" in told[0]


@pytest.mark.parametrize(
    ("words", "sentence"),
    [
        ("begin", "invalid choice: 'begin' (choose from 'random-uuid', 'info', 'format', 'version-mapping', 'feature-dependencies')"),
        ("info", "argument --config/-c is required"),
        ("format -c nowhere.properties", "argument --cluster-id/-t is required"),
        ("feature-dependencies", "argument --feature/-f is required"),
    ],
)
def test_mistakes_are_told(words: str, sentence: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["kafka-storage", *words.split()]) == 1
    assert capsys.readouterr().err.startswith(sentence)
