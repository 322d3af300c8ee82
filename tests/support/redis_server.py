"""Debian's Redis as a server for tests, on a free port of the loopback address, without files unless it shall come back with its data."""

from __future__ import annotations

import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import Final, Self

from tests.support.odradek_node import free_port
from tests.support.setup_retries import should_retry_start

START_ATTEMPTS_MAX: Final = 3


def missing_reason() -> str | None:
    """Why there is none on this machine; None where there is one."""
    return None if shutil.which("redis-server") else "Redis is not installed: apt-get install redis-server"


class RedisServer:
    """`with RedisServer() as server:`; `kill` and `start` again keep the port and what was written."""

    def __init__(self, *options: str) -> None:
        """`options` are those of the server's command line, as `--cluster-enabled yes` in two texts."""
        self._options = options
        self._process: subprocess.Popen[str] | None = None
        self.port = 0

    def __enter__(self) -> Self:
        self._directory = Path(tempfile.mkdtemp(prefix="odradek-redis-"))
        for _ in range(START_ATTEMPTS_MAX):
            self.port = free_port()
            # Another process may take the port before the server does.
            if self.start():
                return self
            if not should_retry_start("Redis", self._log):
                break
        shutil.rmtree(self._directory, ignore_errors=True)
        raise RuntimeError(f"Redis did not start: {self._log}")

    def __exit__(self, *reason: object) -> None:
        self.kill()
        shutil.rmtree(self._directory, ignore_errors=True)

    @property
    def url(self) -> str:
        return f"redis://127.0.0.1:{self.port}"

    def start(self) -> bool:
        """Whether it is ready, with everything that was written before."""
        command = [
            "redis-server", "--port", str(self.port), "--bind", "127.0.0.1", "--dir", str(self._directory), "--save", "",
            "--appendonly", "yes", "--appendfsync", "always", *self._options,
        ]  # fmt: skip
        self._process = process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True)
        assert process.stdout is not None, "it was asked for"
        # What it says later fits into the pipe.
        self._log = ""
        for line in process.stdout:
            self._log += line
            if "Ready to accept connections" in line:
                return True
        return False

    def kill(self) -> None:
        """End it without a chance to say goodbye."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            if self._process.stdout is not None:
                self._process.stdout.close()
            self._process = None
