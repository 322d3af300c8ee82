"""The Flink and Spark recipes pass. Those with a database run the guide's example. Each part takes minutes, so a sample has one."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from examples.run import spark_java_home
from tests.support.database_server import missing_reason

REPOSITORY = Path(__file__).resolve().parents[3]


@pytest.mark.timeout(2_400)
@pytest.mark.slow
@pytest.mark.parametrize("part", ["recipe.py", "recipe_database.py"])
@pytest.mark.parametrize("engine", ["flink", "spark"])
def test_engine_recipe_passes(engine, part):
    if shutil.which("java") is None:
        pytest.skip("Java is not installed")
    if engine == "spark" and spark_java_home() is None:
        pytest.skip("Spark needs Java 17 or 21")
    if part == "recipe_database.py" and (reason := missing_reason("postgresql")):
        pytest.skip(reason)
    command = [sys.executable, "examples/run.py", engine, "--part", part]
    done = subprocess.run(command, cwd=REPOSITORY, capture_output=True, text=True, check=False)

    assert done.returncode == 0, done.stdout + done.stderr
    assert "ok: " in done.stdout
