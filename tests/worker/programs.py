"""Runs a worker program as a real process, and collects its output."""

import subprocess
import sys
import textwrap
from contextlib import contextmanager

import httpx

from tests.support.odradek_node import free_port
from tests.support.polling import TIMEOUT_S, wait_until

HEADER = "import asyncio, json, os, sys, threading, time\nfrom odradek.worker import Retry, RetryAfter, Worker\n"


class WorkerProcess:
    def __init__(self, process, output_path, port):
        self.process = process
        self.port = port
        self._output_path = output_path

    @property
    def output(self):
        return self._output_path.read_text()

    def wait_for(self, text):
        def has_appeared():
            has_exited = self.process.poll() is not None
            is_found = text in self.output
            assert is_found or not has_exited, self.output
            return is_found

        wait_until(has_appeared, text)

    def signal(self, number):
        self.process.send_signal(number)

    def exit_code(self):
        return self.process.wait(TIMEOUT_S)

    def get(self, path, **options):
        return httpx.get(f"http://127.0.0.1:{self.port}{path}", trust_env=False, timeout=TIMEOUT_S, **options)


@contextmanager
def started(folder, arguments, port=None):
    """Run Python with `arguments` in `folder`."""
    output_path = folder / "output.txt"
    with (
        output_path.open("w") as output,
        subprocess.Popen([sys.executable, "-u", *arguments], cwd=folder, stdout=output, stderr=output) as process,
    ):
        try:
            yield WorkerProcess(process, output_path, port)
        finally:
            process.kill()


def write_program(folder, source):
    (folder / "program.py").write_text(HEADER + textwrap.dedent(source))


def run_command(folder, kafka, source, *options, listens=False):
    write_program(folder, source)
    port = free_port() if listens else None
    listener = ["--listen", str(port)] if listens else []
    return started(folder, ["-m", "odradek", "worker", "run", "program.py", "-b", kafka.bootstrap, *listener, *options], port)
