"""Runs one program as a service manager does, and records how each of its processes has ended."""

import multiprocessing
import signal

from tests.system.default_programs import programs

# A process that is forked from one with all imports starts in milliseconds.
_CONTEXT = multiprocessing.get_context("forkserver")
_CONTEXT.set_forkserver_preload(
    [
        "tests.system.default_programs.comparison",
        "odradek.client.blocking.consumer",
        "odradek.client.blocking.producer",
        "odradek.client.blocking.share_consumer",
        "odradek.streams.runtime.instance",
        "odradek.streams.runtime.launcher",
        "odradek.worker.session",
    ]
)


class Supervised:
    """`exit_codes` has one entry for each attempt that has ended. A signal's is negative."""

    def __init__(self, program, bootstrap, folder):
        self.program = program
        self.exit_codes = []
        self._arguments = program, bootstrap, folder
        self._process = None

    @property
    def is_running(self):
        if self._process is not None and not self._process.is_alive():
            self.exit_codes.append(self._process.exitcode)
            self._process = None
        return self._process is not None

    def start(self):
        if not self.is_running:
            self._process = _CONTEXT.Process(target=programs.main, args=(*self._arguments, len(self.exit_codes)))
            self._process.start()

    def kill(self):
        if self.is_running:
            self._process.kill()
            self._process.join()
        assert not self.is_running

    def failures_since(self, attempt):
        """How many attempts have ended with an exception."""
        return sum(code not in (0, -signal.SIGKILL) for code in self.exit_codes[attempt:])
