"""A sample of `make hosts`. It omits librdkafka, whose own timeouts would add a minute, and does not judge the pauses."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.system.hosts.network import missing_reason

PROJECT = Path(__file__).resolve().parents[3]


pytestmark = [pytest.mark.skipif(missing_reason() is not None, reason=str(missing_reason())), pytest.mark.timeout(900)]


@pytest.mark.parametrize("network", [[], ["--nat"]], ids=["direct", "behind NAT"])
def test_no_record_is_lost_when_the_controller_returns_at_a_new_address(network, tmp_path, monkeypatch):
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    options = ["--seed", "1", "--loaded", "--without", "librdkafka", "--without", "services", *network]
    command = [sys.executable, "-m", "tests.system.hosts", *options, "controller-returns-at-new-address"]

    run = subprocess.run(command, cwd=PROJECT, capture_output=True, text=True, timeout=880, check=False)

    assert run.returncode == 0, run.stdout + run.stderr
    assert " 0 violations" in run.stdout


def test_whole_platform_works_behind_a_port_mapping(tmp_path, monkeypatch):
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    command = [sys.executable, "-m", "tests.system.hosts.port_mapping"]

    run = subprocess.run(command, cwd=PROJECT, capture_output=True, text=True, timeout=880, check=False)

    assert run.returncode == 0, run.stdout + run.stderr
