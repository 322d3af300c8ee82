"""A cluster of one command that is started again with more nodes at other ports, is joined by another one, and gives that one up again."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from odradek.cli.main import main
from odradek.cli.node.cluster_folder import format_nodes
from odradek.cli.problems import ExitCode
from tests.cli.node.test_cluster_folder import settings_in
from tests.support.metadata_propagation import wait_for_metadata
from tests.support.odradek_node import free_port
from tests.support.polling import wait_until
from tests.system.integration.cluster.test_up_cluster import RECORDS, START_S_MAX, consumed, produced, running_up


@pytest.mark.timeout(5 * START_S_MAX)
def test_brokers_come_get_their_share_and_go_without_a_record_lost(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    # Two voters, at ports where nobody will listen.
    format_nodes(tmp_path / "cluster", settings_in(tmp_path / "cluster", 2))

    with (
        running_up("--nodes", "3", "--data", str(tmp_path / "cluster"), "--port", "0") as (_, bootstrap),
        running_up("--join", bootstrap, "--data", str(tmp_path / "fourth"), "--port", str(free_port())) as (fourth, _),
    ):

        def said(*words: str) -> list[dict[str, object]]:
            """What a command prints for programs."""
            assert main([*words, "-o", "json", "-b", bootstrap]) == ExitCode.DONE
            return [json.loads(line) for line in capsys.readouterr().out.splitlines()]

        def voters() -> list[object]:
            (quorum,) = said("quorum", "describe")
            assert isinstance(quorum["nodes"], list)
            return [node["node"] for node in quorum["nodes"] if node["role"] != "observer"]

        def replicas() -> dict[object, object]:
            return {broker["broker"]: broker["replicas"] for broker in said("broker", "list")}

        said("topic", "create", "orders", "--partitions", "8", "--replication-factor", "1")
        wait_for_metadata(bootstrap)
        said("topic", "alter", "orders", "--replication-factor", "3", "--yes")
        produced(bootstrap, 0)
        # A plan does not change the partitions that are still being reassigned.
        assert wait_until(lambda: said("cluster", "moves", "list"), accept=lambda moves: not moves) == []
        wait_for_metadata(bootstrap)

        said("cluster", "balance", "--yes")
        wait_for_metadata(bootstrap)
        balanced = replicas()
        assert max(map(int, map(str, balanced.values()))) - min(map(int, map(str, balanced.values()))) <= 1

        moved = said("broker", "drain", "4", "--throttle", "100MB", "--yes")
        wait_for_metadata(bootstrap)
        assert len(moved) == balanced[4]
        assert replicas()[4] == 0
        # The limit is lifted; every broker hears of it in its time.
        assert wait_until(lambda: said("topic", "describe", "orders")[0]["settings"], accept=lambda found: not found) == {}
        assert main(["broker", "remove", "4", "--yes", "-b", bootstrap]) == ExitCode.REFUSED
        assert " is still running\n  help: stop it first\n" in capsys.readouterr().err
        fourth.terminate()
        assert fourth.wait(START_S_MAX) == 0
        said("broker", "remove", "4", "--yes")
        wait_for_metadata(bootstrap)

        assert list(replicas()) == [1, 2, 3]
        # The third node has its vote by now, which takes a few seconds.
        assert wait_until(voters, accept=lambda found: len(found) == 3) == [1, 2, 3]
        assert consumed(bootstrap, RECORDS) == list(range(RECORDS))
