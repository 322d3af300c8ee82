"""Runs the commands of containers as local processes, with loopback addresses and temporary directories."""

import os
import re
import subprocess
import sys
import time
from contextlib import contextmanager
from pathlib import Path

import httpx

from odradek.client import TopicPartition
from odradek.client.blocking import Consumer, Producer
from tests.support.odradek_node import free_port
from tests.support.polling import Deadline

REPOSITORY = Path(__file__).parents[3]
LOOPBACK = "127.0.0.1"
START_S = 90
_LISTENER = re.compile(r"([\w-]+)://[^,]*:\d+")


class Container:
    """One `odradek` process. `ports` has the port of each listener."""

    def __init__(self, directory, environment, command=("odradek", "start", "--from-env")):
        directory.mkdir(parents=True, exist_ok=True)
        self.directory = directory
        self.environment = dict(environment)
        self.command = list(command)
        self.health_port = free_port()
        self.ports = {name: free_port() for name in _LISTENER.findall(self.setting("LISTENERS"))}
        self.process = None

    def setting(self, name):
        return self.environment.get(f"KAFKA_{name}", self.environment.get(f"KAFKA_CFG_{name}", ""))

    def address(self, listener):
        return f"{LOOPBACK}:{self.ports[listener]}"

    def with_own_addresses(self, listeners):
        return _LISTENER.sub(lambda found: f"{found[1]}://{self.address(found[1])}", listeners)

    def launch(self):
        assert self.command[0] == "odradek"
        words = self.command[1:]
        if words[0] == "start":
            # The last occurrence of an option wins.
            words += [f"--health-port={self.health_port}", f"--set=log.dirs={self.directory / 'data'}"]
        environment = {"PYTHONPATH": os.pathsep.join(sys.path), "HOME": str(self.directory), **self.environment}
        with (self.directory / "log").open("a") as log:
            self.process = subprocess.Popen([sys.executable, "-m", "odradek", *words], env=environment, stdout=log, stderr=log)

    def probe(self, path):
        """The status and body of a probe, or None if nothing listens."""
        try:
            response = httpx.get(f"http://{LOOPBACK}:{self.health_port}{path}", trust_env=False, verify=False, timeout=30)
        except httpx.TransportError:
            return None
        return response.status_code, response.text.strip()

    def wait_for(self, path="/readyz", expected=(200, "ok")):
        deadline = Deadline()
        while (found := self.probe(path)) != expected:
            assert self.process.poll() is None, self.log
            assert deadline.is_ahead, f"{found}\n{self.log}"
            time.sleep(0.1)

    def stop(self):
        self.process.terminate()
        assert self.process.wait(START_S) == 0, self.log

    @property
    def log(self):
        return (self.directory / "log").read_text()


def move_to_loopback(containers):
    """Replace the hosts and ports in every container's listeners and voters."""
    by_id = {one.setting("NODE_ID") or one.setting("BROKER_ID"): one for one in containers}
    for one in containers:
        for name, value in one.environment.items():
            if name.endswith("_LISTENERS"):
                one.environment[name] = one.with_own_addresses(value)
            elif name.endswith("_QUORUM_VOTERS"):
                one.environment[name] = re.sub(r"(\d+)@[^,]*", lambda found: f"{found[1]}@{by_id[found[1]].address('CONTROLLER')}", value)


@contextmanager
def launched(containers):
    try:
        for one in containers:
            one.launch()
        yield
    finally:
        for one in containers:
            if one.process is not None:
                one.process.kill()
                one.process.wait()


def write(bootstrap, value, settings=None):
    with Producer(bootstrap, settings or {}) as producer:
        producer.send("orders", value, partition=0).result(START_S)


def read(bootstrap, count, settings=None):
    with Consumer(bootstrap, {"auto.offset.reset": "earliest", **(settings or {})}) as consumer:
        consumer.assign([TopicPartition("orders", 0)])
        return [consumer.get(timeout_s=START_S).value for _ in range(count)]
