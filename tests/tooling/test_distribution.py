"""pip and uv install a compiled Odradek from each kind of source, in an isolated build. This needs a package index.

Only two modules are compiled, one of which imports a library that the build lacks. `make release` compiles all of them.
"""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

import odradek

PROJECT = Path(__file__).resolve().parents[2]
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith(("ODRADEK_", "PYTHONPATH"))} | dict.fromkeys(
    ("PIP_CONSTRAINT", "UV_CONSTRAINT", "UV_BUILD_CONSTRAINT"), "constraints.txt"
)


def run(*command, cwd):
    done = subprocess.run(command, cwd=cwd, env=ENVIRONMENT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.fixture
def repository(tmp_path):
    """A git repository with the files that a build needs."""
    root = tmp_path / "repository"
    shutil.copytree(PROJECT / "src", root / "src", ignore=shutil.ignore_patterns("*.so", "__pycache__", "*.egg-info", "compilation.txt"))
    for name in ("setup.py", "pyproject.toml", "README.md", "LICENSE", ".gitignore"):
        shutil.copy(PROJECT / name, root)
    shutil.copy(PROJECT / "constraints.txt", tmp_path)
    (root / "src/odradek/compiled_modules.txt").write_text("odradek.wire.frame_cursor\nodradek.records.lz4_framing\n")
    (root / "src/odradek/commit.txt").write_text("$Format:%H$\n")
    for words in ("init -q", "add .", "-c user.name=test -c user.email=test@example.com -c commit.gpgsign=false commit -qm test"):
        run("git", *words.split(), cwd=root)
    return root


@pytest.mark.timeout(900)
@pytest.mark.slow
@pytest.mark.parametrize(
    ("installer", "source", "extras"),
    [
        ("pip", "checkout", ""),
        ("pip", "sdist", ""),
        ("pip", "git", "[streams]"),
        ("uv", "checkout", "[streams]"),
        ("uv", "sdist", "[streams]"),
        ("uv", "git", ""),
    ],
)
def test_install_is_compiled_and_runs_outside_the_checkout(installer, source, extras, repository, tmp_path):
    commit = run("git", "rev-parse", "HEAD", cwd=repository).strip()
    requirement = f"{repository}{extras}"
    if source == "git":
        requirement = f"odradek{extras} @ git+file://localhost{repository}"
    if source == "sdist":
        run(sys.executable, "-m", "build", "--sdist", "--no-isolation", "--outdir", tmp_path, repository, cwd=tmp_path)
        requirement = f"{next(tmp_path.glob('*.tar.gz'))}{extras}"
    python = tmp_path / "venv/bin/python"
    # The environment gets the pip that comes with Python, which is the oldest one that users have.
    run(sys.executable, "-m", "venv", "venv", *(["--without-pip"] if installer == "uv" else []), cwd=tmp_path)
    commands = {"pip": (python, "-m", "pip", "install"), "uv": (sys.executable, "-m", "uv", "pip", "install", "--python", python)}

    run(*commands[installer], "--no-compile", requirement, cwd=tmp_path)
    shutil.rmtree(repository)

    version = json.loads(run(python, "-m", "odradek", "version", "-o", "json", cwd=tmp_path))
    assert (version["version"], version["commit"], version["interpreted"]) == (odradek.__version__, commit, [])
    assert "pyarrow" in run(python, "-c", "from odradek.base.install_hint import *; print(install_command('tables'))", cwd=tmp_path)
    run(python, PROJECT / "tools/check_install.py", *(["streams"] if extras else []), cwd=tmp_path)
