"""Machines of `odradek up` for a test. Each has its own folder, and all have the same `--join` list."""

import json
import os
import shutil
import subprocess
import sys

from tests.support.polling import wait_until
from tests.support.shell_line import run_line

FEW_PARTITIONS = ("--set", "offsets.topic.num.partitions=2")


class Machines:
    def __init__(self, root, addresses, *options):
        self.root = root
        self.addresses = addresses
        # Further machines join later.
        self.bootstrap = ",".join(addresses[:3])
        self._options = options
        self._processes = {}

    def data(self, index):
        return self.root / f"machine-{index}" / "data"

    def start(self, index, *words, joins=True):
        host, _, port = self.addresses[index].rpartition(":")
        command = [sys.executable, "-m", "odradek", "up", "--data", self.data(index), "--host", host, "--port", port, *FEW_PARTITIONS]
        command += [*self._options, *words, *(("--join", self.bootstrap) if joins else ())]
        environment = os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)}
        with (self.root / f"{index}.log").open("w") as log:
            self._processes[index] = subprocess.Popen(command, stdout=log, stderr=log, env=environment)

    def output(self, index):
        return (self.root / f"{index}.log").read_text()

    def outcome(self, index):
        """Wait until the machine serves or has exited, and return its output."""
        wait_until(lambda: "serves Kafka clients" in self.output(index) or self._processes[index].poll() is not None, f"machine {index}")
        return self.output(index)

    def serve(self, *indexes):
        for index in indexes:
            self.start(index)
        for index in indexes:
            assert "serves Kafka clients" in self.outcome(index), self.output(index)

    def kill(self, *indexes):
        for index in indexes:
            self._processes[index].kill()
        for index in indexes:
            self._processes[index].wait()

    def stop(self, index):
        self._processes[index].terminate()
        self._processes[index].wait()

    def close(self):
        self.kill(*self._processes)

    def lose_disk(self, index):
        shutil.rmtree(self.data(index))

    def run(self, line, given=b""):
        ran = run_line(f"odradek {line} -b {self.bootstrap}", given)
        assert ran.code == 0, ran.err
        return ran.out

    def status(self):
        return json.loads(self.run("cluster status -o json"))

    def await_health(self, voters_count=3):
        """Wait until every node serves, every replica is in sync, and each vote belongs to an existing directory."""

        def is_healthy(status):
            nodes = json.loads(self.run("quorum describe -o json"))["nodes"]
            files = [*self.root.glob("*/data/meta.properties"), *self.root.glob("*/data/node-*/meta.properties")]
            identities = "".join(path.read_text() for path in files)
            votes = [node["directory_id"] in identities for node in nodes if node["role"] != "observer"]
            is_serving = all(node["state"] == "serves" for node in status["nodes"])
            return votes == [True] * voters_count and is_serving and not status["partitions_out_of_sync"]

        return wait_until(self.status, accept=is_healthy)
