"""Odradek installs from a git URL and from a wheel, and then runs outside the checkout.

The installs are interpreted and use the libraries of this environment, so they need no compiler and no network.
"""

import os
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest

PROJECT = Path(__file__).resolve().parents[2]
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith(("ODRADEK_", "PYTHONPATH"))} | {"ODRADEK_PURE": "1"}
PROGRAM = """
import sys, odradek
from odradek.base.install_hint import install_command
from odradek.client.blocking import Consumer, Producer
from odradek.testing import Kafka

assert odradek.__file__.startswith(sys.argv[1]), odradek.__file__
assert "pyarrow" in install_command("tables")
with Kafka() as kafka:
    with Producer(kafka.bootstrap) as producer:
        producer.send("greetings", "hello")
    with Consumer(kafka.bootstrap, {"group.id": "readers", "auto.offset.reset": "earliest"}) as consumer:
        consumer.subscribe("greetings")
        print(consumer.get().value)
"""


def run(*command, cwd, **variables):
    done = subprocess.run(list(map(str, command)), cwd=cwd, env=ENVIRONMENT | variables, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.fixture
def repository(tmp_path):
    """A git repository with the files that a build needs."""
    root = tmp_path / "repository"
    shutil.copytree(PROJECT / "src", root / "src", ignore=shutil.ignore_patterns("*.so", "__pycache__", "*.egg-info", "compilation.txt"))
    for name in ("setup.py", "pyproject.toml", "README.md", "LICENSE", ".gitignore"):
        shutil.copy(PROJECT / name, root)
    for words in ("init -q", "add .", "-c user.name=test -c user.email=test@example.com -c commit.gpgsign=false commit -qm test"):
        run("git", *words.split(), cwd=root)
    return root


@pytest.mark.timeout(300)
@pytest.mark.sampled(one_in=2)
@pytest.mark.parametrize("source", ["git", "wheel"])
def test_installed_distribution_runs_outside_the_checkout(source, repository, tmp_path):
    pip, offline = (sys.executable, "-m", "pip"), ("--no-deps", "--no-index", "--no-build-isolation", "--no-cache-dir")
    requirement = f"odradek[all] @ git+{repository.as_uri()}"
    if source == "wheel":
        run(*pip, "wheel", *offline, "--wheel-dir", tmp_path, repository, cwd=tmp_path)
        (requirement,) = tmp_path.glob("odradek-*.whl")
    target = tmp_path / "installed"
    run(*pip, "install", *offline, "--no-compile", "--target", target, requirement, cwd=tmp_path)
    shutil.rmtree(repository)
    path = os.pathsep.join([str(target), sysconfig.get_path("purelib")])

    assert "interpreted" in run(sys.executable, target / "bin" / "odradek", "version", cwd=tmp_path, PYTHONPATH=path)
    assert run(sys.executable, "-c", PROGRAM, target, cwd=tmp_path, PYTHONPATH=path) == "b'hello'\n"
