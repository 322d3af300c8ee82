"""Nothing acknowledged is lost when nodes of a cluster are killed: two rounds here, as many as one likes with `make torture-cluster`."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.sampling import random_seed
from tests.system.integration import tls_torture
from tests.system.integration.cluster_torture import ACKNOWLEDGED_MIN, Scenario
from tests.system.integration.isolated_network import missing_reason

SCENARIO_SECONDS_MAX = 300
# Its first round is one with a cable.
SEED_OF_A_PULL = 3
PROJECT = Path(__file__).resolve().parents[4]


@pytest.mark.always
@pytest.mark.timeout(SCENARIO_SECONDS_MAX)
def test_nothing_acknowledged_is_lost_when_nodes_of_a_cluster_are_killed_under_load(tmp_path: Path) -> None:
    seed = int(os.environ.get("TORTURE_SEED", random_seed()))

    verdict = Scenario(tmp_path, seed, is_short=True).run(rounds=2)

    assert verdict.faults == [], f"TORTURE_SEED={seed}: {verdict}"
    assert verdict.acknowledged > ACKNOWLEDGED_MIN


@pytest.mark.always
@pytest.mark.timeout(SCENARIO_SECONDS_MAX)
def test_workers_lose_nothing_when_a_tls_node_is_killed_at_full_speed(tmp_path):
    _, tasks = tls_torture.run(tmp_path, 1, random_seed())

    assert {"validation", "replication", "network-SSL", "handshake-SSL"} <= set(tasks)


@pytest.mark.skipif(missing_reason() is not None, reason=str(missing_reason()))
@pytest.mark.always
@pytest.mark.timeout(SCENARIO_SECONDS_MAX)
def test_nothing_acknowledged_is_lost_when_the_cable_of_a_node_is_pulled() -> None:
    """The node goes on and hears nobody: it must not acknowledge, and the others elect leaders without it."""
    command = [sys.executable, "-m", "tests.system.integration.cluster_torture", "--cables", "--short", "--rounds", "1"]
    command += ["--seed", str(SEED_OF_A_PULL)]

    done = subprocess.run(command, cwd=PROJECT, capture_output=True, text=True, check=False)

    assert done.returncode == 0, done.stdout + done.stderr
    assert " pull, everybody served again after " in done.stdout
