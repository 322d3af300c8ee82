"""`odradek storage format` and `info` on real directories."""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path

import pytest

from odradek.broker.quorum.bootstrap_checkpoint import read_bootstrap
from odradek.cli.main import main
from odradek.cli.problems import ExitCode
from odradek.protocol.internal_records.metadata import FeatureLevelRecord
from odradek.storage.files.filesystem import RealFileSystem

CLUSTER_ID = "5L6g3nShT-eMCtK--X86sw"


def properties_file(directory: Path, log_directories: Sequence[Path], **settings: str) -> Path:
    """A server.properties of a combined node; `_` in the names stands for `.`."""
    file = directory / "server.properties"
    values = {
        "process.roles": "broker,controller",
        "node.id": "1",
        "listeners": "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.bootstrap.servers": "127.0.0.1:10092",
        "log.dirs": ",".join(map(str, log_directories)),
        **{name.replace("_", "."): value for name, value in settings.items()},
    }
    file.write_text("".join(f"{name}={value}\n" for name, value in values.items()), encoding="utf-8")
    return file


def test_format_makes_every_directory_and_info_shows_them(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    directories = [tmp_path / "first", tmp_path / "second"]
    file = str(properties_file(tmp_path, directories))

    assert main(["storage", "format", "--standalone", "-t", CLUSTER_ID, "-c", file]) == ExitCode.DONE
    said = capsys.readouterr().out
    assert main(["storage", "info", "-c", file]) == ExitCode.DONE
    shown = capsys.readouterr().out

    assert said.splitlines() == [
        f"Formatting dynamic metadata voter directory {directories[0]} with metadata.version 4.4-IV2.",
        f"Formatting data directory {directories[1]} with metadata.version 4.4-IV2.",
    ]
    assert shown.startswith(
        f"Found log directories:\n  {directories[0]}\n  {directories[1]}\n\nFound metadata: {{cluster.id={CLUSTER_ID}, "
    )
    assert "node.id=1, version=1}" in shown
    assert {path.name for path in directories[0].iterdir()} == {"meta.properties", "bootstrap.checkpoint", "__cluster_metadata-0"}
    assert {path.name for path in directories[1].iterdir()} == {"meta.properties", "bootstrap.checkpoint"}


def test_format_refuses_a_formatted_directory_without_ignore_formatted(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = str(properties_file(tmp_path, [tmp_path / "data"]))
    format_again = ["storage", "format", "--standalone", "-t", CLUSTER_ID, "-c", file]
    assert main(format_again) == ExitCode.DONE

    assert main(format_again) == ExitCode.REFUSED
    assert "is already formatted. Use --ignore-formatted" in capsys.readouterr().err
    assert main([*format_again, "--ignore-formatted"]) == ExitCode.DONE
    assert "already formatted" in capsys.readouterr().out


def test_format_refuses_to_put_two_clusters_into_one_node(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = str(properties_file(tmp_path, [tmp_path / "data"]))
    assert main(["storage", "format", "--standalone", "-t", CLUSTER_ID, "-c", file]) == ExitCode.DONE

    assert main(["storage", "format", "--standalone", "-g", "-t", "AAAAAAAAAAAAAAAAAAAAQQ", "-c", file]) == ExitCode.REFUSED
    assert f"Expected AAAAAAAAAAAAAAAAAAAAQQ, but read {CLUSTER_ID}" in capsys.readouterr().err


def test_format_without_voters_is_refused(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = str(properties_file(tmp_path, [tmp_path / "data"]))

    assert main(["storage", "format", "-t", CLUSTER_ID, "-c", file]) == ExitCode.REFUSED
    assert "--standalone" in capsys.readouterr().err
    assert not (tmp_path / "data").exists()


@pytest.mark.parametrize(
    ("flags", "level"), [(["-r", "4.0"], "4.0-IV3"), (["-r", "3.6-IV1"], "3.6-IV1"), (["-f", "metadata.version=22"], "4.0-IV0")]
)
def test_format_begins_with_the_metadata_of_an_earlier_release(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], flags: list[str], level: str
) -> None:
    file = str(properties_file(tmp_path, [tmp_path / "data"]))

    assert main(["storage", "format", "-s", "-t", CLUSTER_ID, "-c", file, *flags]) == ExitCode.DONE
    assert f"with metadata.version {level}." in capsys.readouterr().out


@pytest.mark.parametrize(
    ("flags", "levels"),
    [
        (
            ["-f", "group.version=0", "-f", "transaction.version=1"],
            {
                "metadata.version": 33,
                "eligible.leader.replicas.version": 1,
                "share.version": 2,
                "streams.version": 1,
                "transaction.version": 1,
            },
        ),
        (["-f", "metadata.version=22", "-f", "share.version=1"], {"metadata.version": 22, "group.version": 1, "share.version": 1}),
        (["-r", "4.0", "-f", "group.version=0"], {"metadata.version": 25, "transaction.version": 2}),
    ],
)
def test_format_begins_with_the_features_that_were_chosen(tmp_path: Path, flags: list[str], levels: dict[str, int]) -> None:
    """The records are those that `kafka-storage format` of Apache Kafka writes for the same flags."""
    file = str(properties_file(tmp_path, [tmp_path / "data"]))

    assert main(["storage", "format", "-s", "-t", CLUSTER_ID, "-c", file, *flags]) == ExitCode.DONE

    records = read_bootstrap(RealFileSystem(), str(tmp_path / "data"))
    assert {record.name: record.feature_level for record in records if isinstance(record, FeatureLevelRecord)} == levels


@pytest.mark.parametrize(
    ("flags", "sentence"),
    [
        (["-r", "2.8"], "--release-version 2.8 is unknown; choose from 3.3,"),
        (["-f", "metadata.version=99"], "the level must be a number from 7 to 33"),
        (["-f", "group.version=7"], "--feature group.version=7: the level must be a number from 0 to 1"),
        (["-f", "nosuch=1"], "unknown feature; choose from eligible.leader.replicas.version, group.version"),
        (["-r", "4.0", "-f", "metadata.version=25"], "Use --release-version instead"),
        (["-r", "3.9", "-f", "eligible.leader.replicas.version=1"], "because it depends on metadata.version level 23"),
        (["-f", "kraft.version=0"], "the level must be 1 when the voters are this node alone"),
        (["-f", "nonsense"], "is not of the form name=value"),
        (["-s", "-N"], "not allowed with"),
    ],
)
def test_format_is_wrong_usage_when_a_flag_makes_no_sense(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], flags: list[str], sentence: str
) -> None:
    file = str(properties_file(tmp_path, [tmp_path / "data"]))

    assert main(["storage", "format", "-s", "-t", CLUSTER_ID, "-c", file, *flags]) == ExitCode.WRONG_USAGE
    assert sentence in capsys.readouterr().err


def test_format_takes_the_controllers_that_a_quorum_begins_with(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    format_file = ["storage", "format", "-t", CLUSTER_ID, "-c", str(properties_file(tmp_path, [tmp_path / "data"]))]

    assert main([*format_file, "--initial-controllers", "1@localhost"]) == ExitCode.WRONG_USAGE
    assert "is not of the form id@host:port:directory" in capsys.readouterr().err
    assert main([*format_file, "--initial-controllers", "1@localhost:9093:JEXY6aqzQY-32P5TStzaFg"]) == ExitCode.DONE
    assert "dynamic metadata voter directory" in capsys.readouterr().out


def test_info_names_every_problem_and_refuses(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "file").touch()
    (tmp_path / "empty").mkdir()
    file = str(properties_file(tmp_path, [tmp_path / "absent", tmp_path / "file", tmp_path / "empty"]))

    assert main(["storage", "info", "-c", file, "-o", "json"]) == ExitCode.REFUSED

    result = json.loads(capsys.readouterr().out)
    assert result["metadata"] == {}
    assert result["problems"] == [
        f"{tmp_path / 'absent'} does not exist",
        f"{tmp_path / 'file'} is not a directory",
        f"{tmp_path / 'empty'} is not formatted.",
    ]
