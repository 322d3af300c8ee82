"""The CPU time of a test file includes the processes that its fixtures start."""

import os
import subprocess
import sys

import pytest

BUSY_FILE = """
import subprocess, sys, pytest

@pytest.fixture(scope="module")
def child():
    with subprocess.Popen([sys.executable, "-c", "import time\\nwhile time.process_time() < 0.5: pass"]):
        yield

def test_busy(child):
    pass
"""


@pytest.mark.parametrize("workers", [0, 1])
def test_child_counts_for_the_file_that_started_it(workers, tmp_path, pytestconfig):
    (tmp_path / "test_busy.py").write_text(BUSY_FILE)
    (tmp_path / "test_idle.py").write_text("def test_idle(): pass")
    environment = os.environ | {"PYTHONPATH": str(pytestconfig.rootpath), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    options = ["-p", "xdist.plugin", "-p", "tests.cpu_times", f"-n{workers}", "--junitxml=build/junit.xml"]

    subprocess.run([sys.executable, "-m", "pytest", *options], cwd=tmp_path, env=environment, check=True)

    rows = [line.split() for line in (tmp_path / "build" / "cpu_times.txt").read_text().splitlines()]
    assert [(file, float(seconds) > 0.45) for seconds, file in rows] == [("test_busy.py", True), ("test_idle.py", False)]
