"""Clusters of `odradek up` that a test treats as regions: it starts, freezes and kills all processes of one together."""

import os
import signal
import subprocess
import sys
import urllib.error
import urllib.request
from contextlib import contextmanager, suppress

from benchmarks.brokers.processes import process_tree
from tests.support.odradek_node import free_port
from tests.support.polling import wait_until
from tests.support.shell_line import output_of


class Process:
    """A program and its descendants. Its output is appended to `NAME.log`."""

    def __init__(self, directory, name, command):
        self.log = directory / f"{name}.log"
        self._log_start = self.log.stat().st_size if self.log.exists() else 0
        with self.log.open("ab") as log:
            self._process = subprocess.Popen(command, cwd=directory, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def output(self):
        return self.log.read_bytes()[self._log_start :].decode(errors="replace")

    @property
    def process_id(self):
        return self._process.pid

    @property
    def is_running(self):
        return self._process.poll() is None

    def send(self, number):
        for process_id in process_tree(self._process.pid) if self.is_running else ():
            with suppress(ProcessLookupError):
                os.kill(process_id, number)

    def kill(self):
        # A stopped supervisor cannot replace a child.
        self.send(signal.SIGSTOP)
        self.send(signal.SIGKILL)
        self._process.wait()

    def stop(self):
        self._process.terminate()
        assert self._process.wait(120) == 0, self.output()[-3_000:]


def odradek(*words):
    return [sys.executable, "-m", "odradek.cli.main", *map(str, words)]


def files_containing(directory, text):
    """Indexes are skipped, because they are large sparse files without records."""
    paths = [path for path in directory.rglob("*") if path.is_file() and not path.suffix.endswith("index")]
    return [path for path in paths if text.encode() in path.read_bytes()]


class Region:
    """Its context has its name. The test must have set XDG_CONFIG_HOME."""

    def __init__(self, directory, name, *, nodes=1, services=()):
        self.name = name
        self.data = directory / name
        self.port = free_port()
        self.bootstrap = ",".join(f"127.0.0.1:{self.port + index}" for index in range(nodes))
        self.ports = {service: free_port() for service in services}
        self.process = None
        self._words = ["--data", self.data, "--port", self.port, "--nodes", nodes, "--set", "group.initial.rebalance.delay.ms=0"]
        self._words += [word for service, port in self.ports.items() for word in (f"--{service}-port", port)]
        urls = [word for service in ("registry", "connect", "sql") if service in services for word in (f"--{service}", self.url(service))]
        output_of("context", "add", name, "-b", self.bootstrap, *urls)

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        if self.process is not None:
            self.process.kill()
            if kind is not None:
                print(f"--- the end of {self.name}'s log\n{self.process.output()[-6_000:]}")

    def url(self, service):
        return f"http://127.0.0.1:{self.ports[service]}"

    def start(self, *words):
        self.process = Process(self.data.parent, self.name, odradek("up", *self._words, *words))
        wait_until(lambda: "serves Kafka clients" in self.process.output() or not self.process.is_running, f"the start of {self.name}")
        assert self.process.is_running, self.process.output()[-3_000:]

    def run(self, *words):
        return output_of(*map(str, words), "--context", self.name)

    def read_repaired(self, read_copy):
        """A sink keeps the rows that a restore or a failover has removed from its topic. This follows the remedy if one reports them."""
        for line in self.run("sql", "-e", "SHOW SINKS").splitlines():
            if "DIFFERS" in line and "that the topic has not deleted" in line:
                self.run("sink", "repair", line.split()[0], "--yes")
        return read_copy()

    @contextmanager
    def frozen(self):
        self.process.send(signal.SIGSTOP)
        try:
            yield
        finally:
            self.process.send(signal.SIGCONT)

    def get(self, service, path):
        """The status and the body of a response, or (0, "") if the service does not listen."""
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(self.url(service) + path, timeout=60) as response:
                return response.status, response.read().decode()
        except urllib.error.HTTPError as error:
            with error:
                return error.code, error.read().decode()
        except OSError:
            return 0, ""

    def wait_until_passive(self, *services):
        for service in services:
            wait_until(lambda service=service: self.get(service, "/readyz"), service, accept=lambda found: "is passive" in found[1])

    def wait_until_active(self, *services):
        for service in services:
            wait_until(lambda service=service: self.get(service, "/readyz"), service, accept=lambda found: found[0] == 200)
