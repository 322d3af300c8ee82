"""The recipes in examples/ that need no JVM pass. `make integrations` runs all of them."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

RUN = Path(__file__).resolve().parents[3] / "examples" / "run.py"


@pytest.mark.sampled(one_in=3)
@pytest.mark.timeout(600)
@pytest.mark.parametrize("recipe", ["clickhouse", "dataframes", "dbt", "pubsub"])
def test_recipe_passes(recipe):
    if recipe == "clickhouse" and shutil.which("clickhouse-server", path=os.environ["PATH"] + ":/usr/sbin") is None:
        pytest.skip("clickhouse-server is not installed")
    done = subprocess.run([sys.executable, RUN, recipe], capture_output=True, text=True, check=False)

    assert done.returncode == 0, done.stdout + done.stderr
    assert "ok: " in done.stdout
