"""A failed test fails the run. Only the start of a third-party server is retried, and the run prints how often."""

import os
import shutil
import subprocess
import sys

from tests.support.setup_retries import should_retry_start

FAILS_ONCE = """
import subprocess
from pathlib import Path
from tests.support.setup_retries import should_retry_start

def test_first_run_loses_a_record():
    assert should_retry_start("PostgreSQL", "could not bind: Address already in use")
    has_run = Path("has-run").exists()
    Path("has-run").touch()
    assert has_run
"""


def test_assertion_that_fails_only_once_fails_the_run(tmp_path, pytestconfig):
    shutil.copy(pytestconfig.rootpath / "tests/conftest.py", tmp_path)
    (tmp_path / "test_kill.py").write_text(FAILS_ONCE)
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
    environment["PYTHONPATH"] = os.pathsep.join(sys.path)

    done = subprocess.run([sys.executable, "-m", "pytest", "-n1"], cwd=tmp_path, env=environment, capture_output=True, text=True)

    assert done.returncode == 1, done.stdout + done.stderr
    assert "server starts retried after a timeout or a port clash: 1" in done.stdout


def test_server_that_rejects_its_data_is_not_started_again():
    assert not should_retry_start("Apache Kafka", "CorruptRecordException")
