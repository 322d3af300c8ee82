"""`odradek topic grow|truncate|copy` and `odradek config`."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.cli.main import main
from tests.cli.conftest import SETTINGS
from tests.support.cluster_work import ClusterWork
from tests.support.node_in_process import NodeInProcess
from tests.support.shell_line import Ran, run_line


@pytest.fixture(scope="module")
def node() -> Iterator[NodeInProcess]:
    with NodeInProcess(SETTINGS) as node:
        yield node


@pytest.fixture(autouse=True)
def _context(node: NodeInProcess, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    assert main(["context", "add", "here", "-b", f"127.0.0.1:{node.port}"]) == 0


def done(line: str, given: bytes = b"") -> Ran:
    ran = run_line(line, given)
    assert ran.code == 0, ran.err
    return ran


def rows(line: str) -> list[dict[str, Any]]:
    return [json.loads(row) for row in done(f"{line} -o json").out.splitlines()]


def test_topic_grows_with_a_warning_about_its_keys() -> None:
    done("odradek topic create growing --set cleanup.policy=compact")

    dry = done("odradek topic grow growing 3 --dry-run")
    assert "a different partition" in dry.err
    assert "compacted" in dry.err
    assert rows("odradek topic grow growing 3 --yes") == [{"topic": "growing", "before": 1, "partitions": 3, "result": "has grown"}]
    assert len(rows("odradek topic describe growing")[0]["partitions"]) == 3
    assert 'topic "growing" already has 3 partitions' in run_line("odradek topic grow growing 3 --yes").err


def test_truncated_topic_keeps_what_came_later() -> None:
    done("odradek produce cut", b"".join(b"%d\n" % number for number in range(10)))

    assert rows("odradek topic truncate cut --dry-run") == [
        {"topic": "cut", "partition": 0, "begins_at": 10, "deleted": 10, "result": "would be deleted"}
    ]
    done("odradek topic truncate cut --before 4 --yes")
    assert done("odradek consume cut -e").out.split() == ["4", "5", "6", "7", "8", "9"]
    done("odradek topic truncate cut --before -2 --yes")
    assert done("odradek consume cut -e").out.split() == ["8", "9"]
    # Everything is younger than an hour.
    assert rows("odradek topic truncate cut --before 1h --yes")[0]["deleted"] == 0
    done("odradek topic truncate cut:0 --yes")
    assert done("odradek consume cut -e").out == ""


def test_copy_has_the_same_records_and_settings() -> None:
    done("odradek topic create source --partitions 3 --set retention.ms=123456789")
    done("odradek produce source -K : -H from=test --timestamp 2026-01-31T12:00:00Z", b"".join(b"%d:v%d\n" % (n % 5, n) for n in range(40)))
    done("odradek produce source -k 1 -Z --format raw", b"")

    dry = done("odradek topic copy source target --dry-run")
    assert dry.out == "41 offsets of 3 partitions would be copied to target\n"
    assert done("odradek topic copy source target").err == "41 records copied to target\n"

    originals, copies = (
        sorted(rows(f"odradek consume {topic} -e"), key=lambda record: (record["partition"], record["offset"]))
        for topic in ("source", "target")
    )
    assert [{**copy, "topic": "source"} for copy in copies] == originals
    assert len(copies) == 41
    assert rows("odradek topic describe target")[0]["settings"] == {"retention.ms": "123456789"}
    assert run_line("odradek topic copy source source").code == 2


def test_settings_of_any_resource_are_set_shown_and_taken_away() -> None:
    done("odradek topic create settled")

    assert done("odradek config alter topic settled --set retention.ms=5000 --dry-run").out.splitlines()[1].endswith("would be changed")
    assert rows("odradek config describe topic settled") == []
    done("odradek config alter topic settled --set retention.ms=5000 --yes")
    own = {"resource": "topic settled", "setting": "retention.ms", "value": "5000", "source": "topic"}
    assert rows("odradek config describe topic settled") == [own]
    assert own in rows("odradek config describe topic settled --all")
    done("odradek config alter topic settled --unset retention.ms --yes")
    assert rows("odradek config describe topic settled") == []
    done("odradek config alter broker --set log.retention.ms=6000000 --yes")
    assert "log.retention.ms" in [row["setting"] for row in rows("odradek config describe broker")]


@pytest.mark.parametrize(
    ("words", "complaint"),
    [
        ("alter topic absent --set retention.ms=1 --yes", "cannot change topic absent"),
        ("alter topic a --yes", "nothing to change"),
        ("describe topic", "specify at least one topic"),
        ("describe broker one", "'one' is not a broker id"),
    ],
)
def test_mistakes_in_settings_are_told(words: str, complaint: str) -> None:
    ran = run_line(f"odradek config {words}")

    assert ran.code != 0
    assert complaint in ran.err


def test_copy_ends_before_an_open_transaction(node: NodeInProcess) -> None:
    work = ClusterWork("127.0.0.1", node.port)
    work.create_topic("open", 1)
    work.write("open", 0, 3)
    assert work.write_in_transaction("nobody", (4711, 0), "open", 0) == ErrorCode.NONE
    work.write("open", 0, 2)
    work.close()

    # What follows the transaction cannot be read before it ends.
    assert done("odradek topic copy open closed").err == "3 records copied to closed\n"
    assert len(done("odradek consume open -e").out.splitlines()) == 3


def test_settings_of_a_broker_are_described_when_it_is_named_by_its_id() -> None:
    described = run_line("odradek config describe broker 1 --all -o json --timeout 10s")

    assert described.code == 0, described.err
    assert ("broker 1", "node.id", "1") in {
        (row["resource"], row["setting"], row["value"]) for row in map(json.loads, described.out.splitlines())
    }
