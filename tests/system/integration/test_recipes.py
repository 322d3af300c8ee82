"""The recipes in examples/ that need no JVM pass. `make integrations` runs all of them."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.docs.guide_text import fragment_with, guide

REPOSITORY = Path(__file__).resolve().parents[3]
# The other recipes are the opening examples of guides.
SLOW = pytest.mark.slow


@pytest.mark.timeout(600)
@pytest.mark.parametrize("recipe", ["dataframes", "dbt", pytest.param("clickhouse", marks=SLOW), pytest.param("pubsub", marks=SLOW)])
def test_recipe_passes(recipe):
    if recipe == "clickhouse" and shutil.which("clickhouse-server", path=os.environ["PATH"] + ":/usr/sbin") is None:
        pytest.skip("clickhouse-server is not installed")
    command = ["python", "examples/run.py", recipe]
    if recipe == "dataframes":
        assert fragment_with(guide("integrations.md"), "run.py").split() == command
    done = subprocess.run([sys.executable, *command[1:]], cwd=REPOSITORY, capture_output=True, text=True, check=False)

    assert done.returncode == 0, done.stdout + done.stderr
    assert "ok: " in done.stdout
