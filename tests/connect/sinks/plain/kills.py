"""Kills a worker whose sinks have only their required settings, while records arrive and a neighbour writes to each target.

In the end, each target must have each record once, without the deleted keys, and everything that the neighbour has written.
"""

import argparse
import random
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter
from contextlib import ExitStack, suppress
from itertools import count
from pathlib import Path

import httpx

from odradek.client.blocking import Producer
from odradek.testing import Kafka
from tests.connect.sinks.plain.targets import TARGETS, Servers
from tests.support.odradek_node import free_port
from tests.support.polling import wait_until
from tests.support.shared_broker import NO_RETENTION

PARTITIONS = 3
SETTLE_S = 120
BROKER_SETTINGS = NO_RETENTION | {"group.initial.rebalance.delay.ms": "0"}
# What 0.7.0 did without these settings. The search must find its repeats.
FORMER_DEFAULTS = {
    "positions.table": "", "redis.multiexec": "false", "exactlyOnce": "false", "positions.enabled": "false", "idempotency.header": "",
}  # fmt: skip


class Worker:
    def __init__(self, bootstrap, directory, name):
        self._directory, self._name, port = directory, name, free_port()
        self._command = [sys.executable, "-m", "odradek", "connect", "run", "-b", bootstrap, "--host=127.0.0.1", f"--port={port}"]
        self.http = httpx.Client(base_url=f"http://127.0.0.1:{port}", timeout=120, verify=False)

    def start(self, flush_interval_ms):
        settings = {"group.id": self._name, "offset.flush.interval.ms": flush_interval_ms, "tasks.isolation": "thread"}
        settings |= {f"{kind}.storage.topic": f"{self._name}-{kind}" for kind in ("config", "offset", "status")}
        (config := self._directory / "worker.properties").write_text("".join(f"{name}={text}\n" for name, text in settings.items()))
        with (self._directory / "worker.log").open("a") as log:
            self.process = subprocess.Popen([*self._command, f"--config={config}"], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        wait_until(self._is_healthy, "the worker", timeout_s=SETTLE_S)

    def _is_healthy(self):
        with suppress(httpx.TransportError):
            return self.http.get("/health").is_success

    def stop(self, how=signal.SIGKILL):
        self.process.send_signal(how)
        self.process.wait()

    def failures(self, name):
        return [task["trace"] for task in self.http.get(f"/connectors/{name}/status").json()["tasks"] if task["state"] == "FAILED"]


class Round:
    def __init__(self, kafka, servers, seed, kinds, settings=None):
        self._kafka, self._rng, self._settings = kafka, random.Random(seed), settings or {}
        self._targets = {kind: TARGETS[kind](servers, f"t{seed}_{kind}") for kind in kinds}
        self._worker = Worker(kafka.bootstrap, servers.directory, f"workers-{seed}")
        self._numbers, self._foreign = count(1), []
        self._sent, self._deleted = [], set()

    def play(self, kills):
        """Return the difference of each target that has one."""
        with Producer(self._kafka.bootstrap) as self._producer, ExitStack() as resources:
            self._start_worker()
            try:
                self._create_sinks(resources)
                for _ in range(kills):
                    self._write_until_a_sink_is_busy()
                    self._worker.stop()
                    self._send(self._rng.randint(0, 40))
                    self._start_worker()
                self._send(10)
                # A bucket gets only full objects.
                self._send(-len(self._sent) % (PARTITIONS * 5))
                return self._differences()
            finally:
                self._worker.stop()
                self._worker.http.close()

    def _start_worker(self):
        self._worker.start(self._rng.choice((300, 60_000)))

    def _create_sinks(self, resources):
        self._connectors = {}
        for target in self._targets.values():
            self._kafka.create_topic(target.name, partitions=PARTITIONS)
            self._connectors[target] = target.create_sink(self._kafka, self._worker.http, self._settings, resources)

    def _failures(self, target):
        return self._worker.failures(self._connectors[target])

    def _send(self, record_count):
        for _ in range(record_count):
            number = next(self._numbers)
            doomed = self._rng.choice(self._sent) if self._sent and self._rng.random() < 0.2 else None
            self._sent.append(number)
            self._deleted.add(doomed)
            for target in self._targets.values():
                self._producer.send(target.name, b'{"id": %d}' % number, key=b"%d" % number, partition=number % PARTITIONS)
                if doomed and target.is_keyed:
                    self._producer.send(target.name, None, key=b"%d" % doomed, partition=doomed % PARTITIONS)
        self._producer.flush()

    def _write_until_a_sink_is_busy(self):
        """Return right after a write, once one of the sinks has written a record of this worker's lifetime."""
        watched, first = self._rng.choice(list(self._targets.values())), len(self._sent)
        self._send(PARTITIONS * watched.batch_size)
        wait_until(lambda: max(watched.numbers(), default=0) > first or self._failures(watched), timeout_s=SETTLE_S)
        for _ in range(self._rng.randint(1, 4)):
            self._foreign.append(-len(self._foreign) - 1)
            for target in self._targets.values():
                target.add(self._foreign[-1])
            self._send(self._rng.randint(1, 30))
        time.sleep(self._rng.expovariate(20))

    def _difference(self, target):
        expected = Counter(number for number in self._sent if not (target.is_keyed and number in self._deleted)) + Counter(self._foreign)
        found = Counter(target.numbers())
        differences = {"missing": sorted(expected - found), "extra": sorted((found - expected).elements())}
        return {kind: numbers for kind, numbers in differences.items() if numbers}

    def _differences(self):
        """Each partition ends with a new record, so any repeat has arrived when nothing is missing."""
        deadline_s, differences = time.monotonic() + SETTLE_S, {}
        for kind, target in self._targets.items():
            while (difference := self._difference(target)) and time.monotonic() < deadline_s:
                if failures := self._failures(target):
                    difference["failures"] = failures
                if failures or not (target.is_keyed or "missing" in difference):
                    break
                time.sleep(0.2)
            if difference:
                differences[kind] = difference
        return differences


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--first", type=int, default=random.randrange(1 << 24), help="the first seed; default: a fresh one")
    parser.add_argument("--count", type=int, default=10)
    parser.add_argument("--kills", type=int, default=5)
    parser.add_argument("--targets", nargs="+", choices=TARGETS, default=list(TARGETS))
    parser.add_argument("--former-defaults", action="store_true", help="turn the positions off, to see which repeats the search finds")
    options, faults = parser.parse_args(), Counter()
    with tempfile.TemporaryDirectory() as directory, Servers(Path(directory)) as servers, Kafka(BROKER_SETTINGS) as kafka:
        for seed in range(options.first, options.first + options.count):
            played = Round(kafka, servers, seed, options.targets, FORMER_DEFAULTS if options.former_defaults else None)
            differences = played.play(options.kills)
            faults.update(differences.keys())
            print(f"seed {seed}: {differences or 'equal'}", flush=True)
    for kind in options.targets:
        print(f"{kind}: equal in {options.count - faults[kind]} of {options.count} rounds")
    return bool(faults)


if __name__ == "__main__":
    sys.exit(main())
