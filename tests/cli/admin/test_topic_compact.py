"""`odradek topic compact` on a real node: what it foresees is what it does, and the topic's own settings are back afterwards."""

from __future__ import annotations

import time
from collections.abc import Iterator

import pytest

from odradek.cli.problems import ExitCode
from odradek.records.builder import encode_batch
from odradek.records.record import Record
from tests.cli.conftest import Shell
from tests.support.node_in_process import NodeInProcess
from tests.support.raw_produce import produce

KEYS = 5
ROUNDS = 20


@pytest.fixture
def table(node: NodeInProcess, shell: Shell) -> Iterator[str]:
    """A compacted topic with a setting of its own, whose keys were overwritten."""
    shell("topic", "create", "table", "--set", "cleanup.policy=compact", "--set", "min.cleanable.dirty.ratio=0.9")
    client = node.client()
    now_ms = int(time.time() * 1000)
    for number in range(ROUNDS):
        records = [Record(0, now_ms, b"%d" % key, b"%d" % number + b"x" * 100, ()) for key in range(KEYS)]
        assert produce(client, "table", 0, encode_batch(records)).error_code == 0
    client.close()
    yield "table"
    shell("topic", "delete", "table", "--yes")


def test_dry_run_counts_what_would_go_and_compaction_frees_as_much(shell: Shell, table: str) -> None:
    (planned,) = shell("topic", "compact", table, "--dry-run", "-o", "json").rows
    compacted = shell("topic", "compact", table, "--yes", "-o", "json")
    (again,) = shell("topic", "compact", table, "--yes", "-o", "json").rows
    (described,) = shell("topic", "describe", table, "-o", "json").rows

    assert (planned["records"], planned["superseded_records"]) == (KEYS * ROUNDS, KEYS * (ROUNDS - 1))
    assert (compacted.code, compacted.err) == (ExitCode.DONE, "")
    (row,) = compacted.rows
    assert row["bytes_before"] == planned["bytes"]
    assert row["freed_bytes"] == pytest.approx(planned["freed_bytes"], rel=0.02)
    assert again["freed_bytes"] == 0
    assert described["settings"] == {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.9"}


def test_topic_that_is_not_compacted_is_refused_with_the_way_to_it(shell: Shell) -> None:
    shell("topic", "create", "stream")

    refused = shell("topic", "compact", "stream", "--yes")

    assert refused.code == ExitCode.WRONG_USAGE
    assert refused.err.startswith('error: topic "stream" is not compacted: its cleanup.policy is delete\n')
    assert "odradek topic alter stream --set cleanup.policy=compact" in refused.err
