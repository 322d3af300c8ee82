"""Controls one process of the load generator, and measures the CPU time of each of its steps."""

from __future__ import annotations

import json
import os
import subprocess
import tempfile
import threading
import time
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final

from benchmarks.brokers import processes
from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.load.go_programs import go_program
from benchmarks.secured_cluster.nodes import Nodes
from benchmarks.secured_cluster.results import Step

PROGRAM: Final = "secured_cluster"
# The program limits each of its waits. A setup consists of several, and a program that exceeds them all is killed.
WAITS_PER_REPLY_MAX: Final = 4
CLOSE_S_MAX: Final = 20
ERROR_CHARACTERS_SHOWN: Final = 400


class Generator:
    """Starts to set up its load immediately. Every method but `close` raises NotMeasurable if the load has failed.

    `name` must be unique in the cluster. Generators with the same `quiet_name` share their quiet topics; by default they are private.
    """

    def __init__(self, nodes: Nodes, load: str, *, name: str, quiet_topics: int = 0, quiet_name: str | None = None, wait_s: int) -> None:
        plan = {
            "load": load,
            "name": name,
            "quietName": quiet_name or name,
            "quietTopics": quiet_topics,
            "waitSeconds": wait_s,
            "plaintext": nodes.addresses["PLAINTEXT"],
            "saslPlaintext": nodes.addresses["SASL_PLAINTEXT"],
            "saslSsl": nodes.addresses["SASL_SSL"],
            "authority": str(nodes.authority),
        }
        self._nodes = nodes
        self._reply_s_max = WAITS_PER_REPLY_MAX * wait_s
        self._errors = tempfile.TemporaryFile()  # noqa: SIM115
        command = [str(go_program(PROGRAM)), json.dumps(plan)]
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self._errors, bufsize=0)

    def wait_until_ready(self) -> None:
        self._reply()

    def run(self, rate: float, seconds: float, backlog_s: float) -> dict[str, Any]:
        """Run one step. It is aborted when the incomplete operations amount to `backlog_s` of its schedule."""
        return self._request({"rate": rate, "seconds": seconds, "backlogSeconds": backlog_s})

    def measure(self, rate: float, seconds: float, backlog_s: float) -> Step:
        before = self._nodes.cpu_times()
        generator_before_s = processes.cpu_s(self._process.pid)
        own_before_s = time.process_time()
        reply = self.run(rate, seconds, backlog_s)
        generator_s = processes.cpu_s(self._process.pid) - generator_before_s
        after = self._nodes.cpu_times()
        own_s = time.process_time() - own_before_s

        # Reading the CPU times takes a moment, in which the load does not run.
        elapsed_s = reply["elapsed_s"]
        sampled_s = after.clock_s - before.clock_s
        cores = os.cpu_count() or 1
        brokers_s = after.brokers_s - before.brokers_s
        compiler_s = after.compiler_s - before.compiler_s
        busy_s = cores * sampled_s - (after.idle_s - before.idle_s) - own_s
        busiest_thread_s = max(used_s - before.by_thread.get(thread, 0) for thread, used_s in after.by_thread.items())
        return Step(
            rate=rate,
            **reply,
            broker_cores=brokers_s / elapsed_s,
            busiest_thread_cores=busiest_thread_s / elapsed_s,
            compiler_cores=compiler_s / elapsed_s,
            generator_cores=generator_s / elapsed_s,
            other_cores=max(0, busy_s - brokers_s - compiler_s - generator_s) / elapsed_s,
            idle_cores=max(0, cores - busy_s / elapsed_s),
        )

    def check(self) -> bool:
        """Verify the work of all steps so far. Returns whether the cleaner is behind."""
        return bool(self._request({"check": True})["is_cleaner_behind"])

    def close(self) -> None:
        """Let the program delete its topics and undo its settings."""
        try:
            self._process.communicate(timeout=CLOSE_S_MAX)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
        self._errors.close()

    def _request(self, command: Mapping[str, object]) -> dict[str, Any]:
        assert self._process.stdin is not None
        with suppress(BrokenPipeError):  # The missing reply reports why the program has exited.
            self._process.stdin.write(json.dumps(command).encode() + b"\n")
        return self._reply()

    def _reply(self) -> dict[str, Any]:
        assert self._process.stdout is not None
        watchdog = threading.Timer(self._reply_s_max, self._process.kill)
        watchdog.start()
        try:
            line = self._process.stdout.readline()
        finally:
            watchdog.cancel()
        if not line:
            exit_code = self._process.wait()
            self._errors.seek(0)
            errors = self._errors.read().decode(errors="replace").strip()[-ERROR_CHARACTERS_SHOWN:]
            raise NotMeasurable(f"the load generator exited with code {exit_code}: {errors}")
        reply: dict[str, Any] = json.loads(line)
        return reply
