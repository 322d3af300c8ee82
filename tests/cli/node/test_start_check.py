"""`odradek start --check`: says what a start would do, and touches nothing."""

from __future__ import annotations

import json
import socket
from pathlib import Path

import pytest

from odradek.cli.main import main
from odradek.cli.problems import ExitCode
from odradek.storage.files.filesystem import RealFileSystem
from tests.cli.node.test_storage import CLUSTER_ID, properties_file


def checked(file: Path, capsys: pytest.CaptureFixture[str], *words: str) -> tuple[int, dict[str, object]]:
    """The exit code, and what is printed as JSON."""
    capsys.readouterr()
    code = main(["start", "--check", str(file), "-o", "json", *words])
    result = json.loads(capsys.readouterr().out)
    assert isinstance(result, dict)
    return code, result


def everything_in(directory: Path) -> dict[Path, bytes | None]:
    return {path: path.read_bytes() if path.is_file() else None for path in directory.rglob("*")}


def test_node_that_would_start_is_described_and_nothing_is_written(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    data = tmp_path / "data"
    file = properties_file(tmp_path, [data], queued_max_requests="16", confluent_license="x")
    assert main(["storage", "format", "-s", "-t", CLUSTER_ID, "-c", str(file)]) == ExitCode.DONE
    before = everything_in(tmp_path)

    code, result = checked(file, capsys)

    assert code == ExitCode.DONE
    directories = result.pop("directories")
    assert result == {
        "would_start": True,
        "node_id": 1,
        "roles": ["broker", "controller"],
        "listeners": ["PLAINTEXT://127.0.0.1:0", "CONTROLLER://127.0.0.1:0"],
        "advertised_listeners": [],
        "without_effect": {"not used by this version": ["queued.max.requests=16"], "unknown to Kafka": ["confluent.license"]},
        "problems": [],
        "notices": [],
    }
    assert isinstance(directories, list)
    assert [(one["path"], one["cluster_id"], one["node_id"]) for one in directories] == [(str(data), CLUSTER_ID, 1)]
    assert everything_in(tmp_path) == before


def test_unformatted_directory_prevents_a_start(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "data").mkdir()
    file = properties_file(tmp_path, [tmp_path / "data"])

    code, result = checked(file, capsys)

    assert code == ExitCode.REFUSED
    assert result["problems"] == [f"{tmp_path / 'data'} is not formatted."]


def test_port_in_use_prevents_a_start(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        file = properties_file(tmp_path, [tmp_path / "data"], listeners=f"PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:0")
        assert main(["storage", "format", "-s", "-t", CLUSTER_ID, "-c", str(file)]) == ExitCode.DONE

        code, result = checked(file, capsys)

    assert code == ExitCode.REFUSED
    assert f"cannot listen on port {port}" in str(result["problems"])


def test_all_that_is_wrong_in_a_file_is_listed_with_its_lines(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = properties_file(tmp_path, [tmp_path / "data"], num_partition="3", log_roll_ms="x")

    assert main(["start", "--check", str(file)]) == ExitCode.REFUSED

    first, *lines = capsys.readouterr().out.splitlines()
    assert first == "the node would not start"
    assert len(lines) == 2
    assert lines[0].startswith(f"  wrong           {file}:")
    assert lines[0].endswith("num.partition=3: unknown setting; did you mean num.partitions?")
    assert lines[1].endswith("Invalid value x for configuration log.roll.ms: Not a number of type LONG")


def test_report_for_people_names_node_listeners_and_directories(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = properties_file(tmp_path, [tmp_path / "data"], advertised_listeners="PLAINTEXT://kafka.example:9092")
    assert main(["storage", "format", "-s", "-t", CLUSTER_ID, "-c", str(file)]) == ExitCode.DONE
    capsys.readouterr()

    assert main(["start", "--check", str(file)]) == ExitCode.DONE

    assert capsys.readouterr().out.splitlines() == [
        "node 1 (broker, controller) would start",
        "  listens on      PLAINTEXT://127.0.0.1:0",
        "                  CONTROLLER://127.0.0.1:0",
        "  advertises      PLAINTEXT://kafka.example:9092",
        f"  directories     {tmp_path / 'data'}  formatted for node 1 of cluster {CLUSTER_ID}",
    ]


@pytest.mark.parametrize(
    ("protocol", "settings", "expected"),
    [
        ("SSL", ["ssl.keystore.location=/absent/node.pem"], "/absent/node.pem cannot be read"),
        ("SASL_PLAINTEXT", ["sasl.enabled.mechanisms=PLAIN", "sasl.jaas.config=PlainLoginModule required user_a"], "sasl.jaas.config"),
        ("SASL_PLAINTEXT", ["sasl.enabled.mechanisms=OAUTHBEARER"], "cannot verify OAUTHBEARER tokens"),
        ("SASL_PLAINTEXT", ["sasl.enabled.mechanisms=SCRAM-SHA-256", "sasl.mechanism.inter.broker.protocol=PLAIN"], "needs a username"),
        (
            "SASL_PLAINTEXT",
            ["sasl.enabled.mechanisms=SCRAM-SHA-256", "sasl.mechanism.inter.broker.protocol=OAUTHBEARER"],
            "with OAUTHBEARER",
        ),
    ],
)
def test_unusable_credentials_prevent_a_start(tmp_path, capsys, protocol, settings, expected):
    file = properties_file(tmp_path, [tmp_path / "data"], listener_security_protocol_map=f"PLAINTEXT:{protocol},CONTROLLER:PLAINTEXT")
    assert main(["storage", "format", "-s", "-t", CLUSTER_ID, "-c", str(file)]) == ExitCode.DONE

    code, result = checked(file, capsys, *(f"--set={setting}" for setting in settings))

    assert code == ExitCode.REFUSED
    assert expected in str(result["problems"])


def test_locked_directory_is_a_notice_that_does_not_fail_the_check(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    data = tmp_path / "data"
    file = properties_file(tmp_path, [data])
    assert main(["storage", "format", "-s", "-t", CLUSTER_ID, "-c", str(file)]) == ExitCode.DONE
    lock = RealFileSystem().lock(str(data / ".lock"))
    assert lock is not None

    code, result = checked(file, capsys)
    main(["start", "--check", str(file)])
    verdict = capsys.readouterr().out.splitlines()[0]
    lock.release()

    assert verdict.endswith("would start once the running node has stopped")
    assert (code, result["problems"]) == (ExitCode.DONE, [])
    assert result["notices"] == [f"{data} is locked by a running node; stop that node before the start, or use another directory"]
    assert checked(file, capsys)[1]["notices"] == []
