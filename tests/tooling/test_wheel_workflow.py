"""cibuildwheel itself accepts the configuration of the workflow's `wheels` job, at the version that the job runs."""

import os
import subprocess
import sys
from importlib import metadata
from importlib.util import find_spec
from pathlib import Path

import pytest
import yaml

PROJECT = Path(__file__).resolve().parents[2]
JOB = yaml.safe_load((PROJECT / ".github/workflows/ci.yml").read_text())["jobs"]["wheels"]
PYTHONS = ("cp314", "cp315")
# The platform, the architecture and the wheel tag of each of GitHub's runners.
RUNNERS = {
    "ubuntu-24.04": ("linux", "x86_64", "manylinux_x86_64"),
    "ubuntu-24.04-arm": ("linux", "aarch64", "manylinux_aarch64"),
    "macos-15": ("macos", "arm64", "macosx_arm64"),
}

pytestmark = pytest.mark.skipif(find_spec("cibuildwheel") is None, reason="cibuildwheel is not installed")


def test_installed_cibuildwheel_is_the_one_that_the_workflow_runs():
    actions = [step["uses"] for step in JOB["steps"] if "cibuildwheel" in step.get("uses", "")]

    assert actions == [f"pypa/cibuildwheel@v{metadata.version('cibuildwheel')}"]


@pytest.mark.parametrize("runner", JOB["strategy"]["matrix"]["os"])
def test_each_runner_builds_a_wheel_for_each_supported_python(runner):
    platform, architecture, tag = RUNNERS[runner]
    command = [sys.executable, "-m", "cibuildwheel", "--print-build-identifiers", f"--platform={platform}", f"--archs={architecture}"]
    environment = {name: value for name, value in os.environ.items() if not name.startswith("CIBW_")}

    result = subprocess.run(command, cwd=PROJECT, env=environment, capture_output=True, text=True, check=False)

    assert (result.returncode, result.stderr) == (0, "")
    assert result.stdout.split() == [f"{python}-{tag}" for python in PYTHONS]
