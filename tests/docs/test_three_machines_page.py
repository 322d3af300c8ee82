"""docs/three-machines.md works on separate network hosts. tests/cli/node/test_service_units.py verifies its systemd unit."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.system.integration.isolated_network import missing_reason

PROJECT = Path(__file__).resolve().parents[2]


@pytest.mark.skipif(missing_reason() is not None, reason=str(missing_reason()))
@pytest.mark.timeout(300)
@pytest.mark.parametrize("form", ["name", "ipv4", "ipv6", "properties"])
def test_page_leads_to_a_client_with_a_password(form, tmp_path, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", f"{PROJECT / 'src'}:{PROJECT}")
    command = [sys.executable, "-m", "tests.docs.three_machines", form, tmp_path]

    run = subprocess.run(command, capture_output=True, text=True, timeout=280, check=False)

    assert run.returncode == 0, run.stderr
