"""A node of a cluster as an operator runs it: `odradek storage format`, then `odradek start server.properties`."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from tests.support.polling import Deadline

CLUSTER_ID: Final = "5L6g3nShT-eMCtK--X86sw"
STOP_SECONDS_MAX: Final = 120
SOURCES: Final = Path(__file__).resolve().parents[3] / "src"


class NodeProcess:
    """One node with settings of its own, in `directory`."""

    def __init__(
        self, directory: Path, settings: Mapping[str, str], *, format_options: tuple[str, ...] = (), has_automatic_replication: bool = False
    ) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        self._log = directory / "node.log"
        self.properties = directory / "server.properties"
        lines = {"controller.listener.names": "CONTROLLER", "log.dirs": str(directory / "data")} | dict(settings)
        if not has_automatic_replication:
            # Apache Kafka and earlier releases, which share these clusters, have these defaults.
            lines = {"default.replication.factor": "1", "min.insync.replicas": "1"} | lines
        self.properties.write_text("".join(f"{name}={value}\n" for name, value in lines.items()))
        self._format_options = format_options
        self.data = directory / "data"
        self._process: subprocess.Popen[bytes] | None = None
        self.format()

    def format(self) -> None:
        """Begin with an empty disk."""
        shutil.rmtree(self.data, ignore_errors=True)
        command = self._command("storage", "format", "-t", CLUSTER_ID, "-c", str(self.properties), *self._format_options)
        subprocess.run(command, check=True, env=self._environment)

    def start(self) -> None:
        with self._log.open("ab") as log:
            self._process = subprocess.Popen(self._start_command(self.properties), stdout=log, stderr=log, env=self._environment)

    def _start_command(self, properties: Path) -> list[str]:
        return self._command("start", str(properties))

    def wait_for(self, text: str) -> None:
        """Wait until the node has logged `text`."""
        deadline = Deadline()
        while text not in self.log_text():
            assert self.is_running, f"the node has ended: {self.log_tail()}"
            assert deadline.is_ahead, f"the node does not say {text!r}: {self.log_tail()}"
            time.sleep(0.05)

    @property
    def is_running(self) -> bool:
        return self._process is not None and self._process.poll() is None

    def kill(self) -> None:
        """End the process where it stands."""
        process = self._running()
        process.kill()
        process.wait()

    def stop(self) -> None:
        """Stop in good order."""
        process = self._running()
        process.terminate()
        assert process.wait(STOP_SECONDS_MAX) == 0, self.log_tail()

    def freeze(self) -> None:
        """Let the process stand still: its connections stay, and nobody responds."""
        assert self._process is not None
        self._process.send_signal(signal.SIGSTOP)

    def thaw(self) -> None:
        """Let it go on."""
        assert self._process is not None
        self._process.send_signal(signal.SIGCONT)

    def close(self) -> None:
        """End what is left of the node."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()

    def log_tail(self) -> str:
        return self.log_text()[-3000:]

    def log_text(self) -> str:
        return self._log.read_text(errors="replace") if self._log.exists() else ""

    def _running(self) -> subprocess.Popen[bytes]:
        """The process, which somebody is about to end."""
        process, self._process = self._process, None
        assert process is not None, "the node was not started"
        assert process.poll() is None, f"the node ended by itself: {self.log_tail()}"
        return process

    @property
    def _environment(self) -> dict[str, str]:
        return os.environ | {"PYTHONPATH": os.pathsep.join([str(SOURCES), os.environ.get("PYTHONPATH", "")])}

    @staticmethod
    def _command(*arguments: str) -> list[str]:
        return [sys.executable, "-m", "odradek.cli.main", *arguments]
