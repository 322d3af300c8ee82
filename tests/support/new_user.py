"""The terminals of a new user, and the checkout in which they run `make run`."""

import os
import re
import shutil
import signal
import subprocess
from contextlib import contextmanager
from pathlib import Path

import httpx
import pytest

from tests.support.odradek_node import free_port
from tests.support.polling import eventually

PROJECT = Path(__file__).resolve().parents[2]
NEWEST_PYTHON = shutil.which(os.environ.get("ODRADEK_NEWEST_PYTHON", "python3.15")) or shutil.which("python3.14")
WAIT_S = 600
# The last row of the table of addresses.
READY = "  REST proxy   "


class NewUser:
    """Terminals in `folder` with the programs of `binaries`. Free ports replace the default ones."""

    def __init__(self, folder, binaries, environment):
        self.folder = folder
        self.port = free_port()
        self.ports = {name: free_port() for name in ("registry", "connect", "sql", "console", "rest")}
        self.postgres_url = None
        self.port_options = " ".join(f"--{name}-port {port}" for name, port in self.ports.items())
        self.environment = {name: value for name, value in environment.items() if not name.startswith(("PYTEST", "MAKE", "MFLAGS"))} | {
            "PATH": f"{binaries}{os.pathsep}{environment['PATH']}",
            "XDG_CONFIG_HOME": str(folder / "config"),
            "ODRADEK_SQL_SERVER": f"http://127.0.0.1:{self.ports['sql']}",
        }

    def run(self, line):
        done = subprocess.run(line, shell=True, cwd=self.folder, env=self.environment, capture_output=True, text=True, timeout=WAIT_S)
        assert done.returncode == 0, f"{line}: {done.stdout}{done.stderr}"
        return done.stdout

    @contextmanager
    def terminal(self, line):
        """Run a command until Ctrl-C. Yields a function that waits for a text in its output, and returns the output."""
        log = self.folder / f"{'-'.join(line.split()[:2])}.log"
        with log.open("w") as file:
            process = subprocess.Popen(
                f"exec {line}", shell=True, cwd=self.folder, env=self.environment, stdout=file, stderr=file, start_new_session=True
            )

        def output_with(text):
            eventually(lambda: text in log.read_text() or process.poll() is not None, True, WAIT_S)
            assert text in log.read_text()
            return log.read_text()

        try:
            yield output_with
        finally:
            print(log.read_text())
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGINT)
            process.wait(WAIT_S)

    @contextmanager
    def platform(self, line):
        """Run a command that starts the platform, and make that the current context."""
        with self.terminal(line) as output_with:
            self.postgres_url = re.search(r"SQL for psql +(\S+)", output_with(READY))[1]
            self.run(f"odradek context add local -b 127.0.0.1:{self.port}")
            yield output_with

    def save(self, name, text):
        (self.folder / name).write_text(text.replace("127.0.0.1:9092", f"127.0.0.1:{self.port}"))

    def page(self, path):
        return httpx.get(f"http://127.0.0.1:{self.ports['console']}/c/local/{path}", timeout=WAIT_S).raise_for_status().text


def new_checkout(folder, **variables):
    """Copy what an install needs to `folder`. Returns its user, and the `make run` for the newest supported Python."""
    if NEWEST_PYTHON is None:
        pytest.skip("there is no python3.15 or python3.14 on the path")
    if shutil.which("cc") is None:
        pytest.skip("there is no C compiler")
    for name in ("Makefile", ".python-version", "setup.py", "pyproject.toml", "constraints.txt", "README.md", "LICENSE"):
        shutil.copy(PROJECT / name, folder)
    built = shutil.ignore_patterns("*.so", "__pycache__", "*.egg-info", "compilation.txt")
    for name in ("src", "tools"):
        shutil.copytree(PROJECT / name, folder / name, ignore=built)
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("ODRADEK_", "PYTHON", "VENV", "DATA"))}
    user = NewUser(folder, folder / ".venv/bin", environment | variables)
    return user, f"make run PYTHON='{NEWEST_PYTHON}' HOST=127.0.0.1 PORT={user.port} UP_ARGUMENTS='{user.port_options}'"
