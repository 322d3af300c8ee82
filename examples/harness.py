"""What the recipes share: a temporary Odradek cluster on free ports, sample orders, and checks."""

import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter
from contextlib import contextmanager, suppress
from itertools import chain
from pathlib import Path

from odradek.client import TopicPartition
from odradek.client.blocking import Consumer, Producer

ODRADEK = [sys.executable, "-m", "odradek"]
SHOPS = ("berlin", "lagos", "osaka")
# An hour ago, at the start of a minute, so that retention keeps the records.
START_MS = (int(time.time()) // 60 - 60) * 60_000
WAIT_S = 600


class Cluster:
    """A running `odradek up`. `settings` has the client's security settings, if any."""

    def __init__(self, process, directory):
        self.process = process
        self.directory = directory
        self._printed = []
        self.bootstrap = self.printed_address("Kafka clients at")
        properties = directory / "data.security" / "client.properties"
        lines = properties.read_text().splitlines() if properties.exists() else []
        pairs = (line.split("=", 1) for line in lines if "=" in line and not line.startswith("#"))
        self.settings = {name: value.replace("\\n", "\n") for name, value in pairs}
        self.run("context", "add", "recipe", "-b", self.bootstrap, *(["--config", properties] if lines else []))

    def printed_address(self, text):
        for line in chain(list(self._printed), self.process.stdout):
            self._printed.append(line)
            if found := re.search(rf"{text} (\S+)", line):
                return found[1]
        raise SystemExit("Odradek did not start")

    def run(self, *arguments, stdin=None):
        """Run an `odradek` command against this cluster, and return its output."""
        environment = {**os.environ, "XDG_CONFIG_HOME": str(self.directory), "ODRADEK_CONTEXT": ""}
        command = [*ODRADEK, *map(str, arguments)]
        return subprocess.run(command, env=environment, input=stdin, stdout=subprocess.PIPE, text=True, timeout=WAIT_S, check=True).stdout

    def create_connector(self, name, config):
        """Create a connector. The cluster needs `--connect-port 0`."""
        file = self.directory / f"{name}.json"
        file.write_text(json.dumps(config))
        self.run("connect", "create", file, "--url", self.printed_address("moves data at"))

    def produce(self, topic, orders):
        with Producer(self.bootstrap, self.settings) as producer:
            for order in orders:
                producer.send(topic, json.dumps(order), key=order["shop"], timestamp_ms=order["at"])
            producer.flush()

    @contextmanager
    def reader(self, topic, isolation="read_committed"):
        """Yield a function that returns all records of `topic` that have arrived so far."""
        records = []
        with Consumer(self.bootstrap, {**self.settings, "auto.offset.reset": "earliest", "isolation.level": isolation}) as consumer:
            consumer.assign(TopicPartition(topic, number) for number in range(consumer.partition_count(topic)))

            def read():
                records.extend(consumer.get_many(100_000, timeout_s=0.2))
                return records

            yield read


@contextmanager
def cluster(*options, iceberg=False):
    """Run `odradek up` with `options` during the block. With `iceberg`, its warehouse is the subdirectory `warehouse`."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with tempfile.TemporaryDirectory(prefix="odradek-recipe-") as name:
        directory = Path(name)
        command = [*ODRADEK, "up", "--port", "0", "--data", directory / "data", *options]
        if iceberg:
            command += ["--set", f"odradek.iceberg.warehouse={directory}/warehouse", "--set", "odradek.iceberg.commit.interval.ms=1000"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
            try:
                yield Cluster(process, directory)
            finally:
                process.terminate()


@contextmanager
def job(script, *arguments):
    """Run an engine's Python program. After the block, kill it and its JVM with SIGKILL if they are still running."""
    with subprocess.Popen([sys.executable, script, *map(str, arguments)], stdin=subprocess.DEVNULL, process_group=0) as process:
        try:
            yield process
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


def orders(start, stop):
    """The orders with these ids, one second apart."""
    return [{"id": n, "shop": SHOPS[n % 3], "cents": 100 + n * 37 % 900, "at": START_MS + n * 1000} for n in range(start, stop)]


def revenue(some_orders):
    """The expected cents per shop."""
    totals = Counter()
    for order in some_orders:
        totals[order["shop"]] += order["cents"]
    return dict(totals)


def iceberg_table(kafka, topic, rows):
    """Return the topic's Iceberg table once it has `rows` rows."""
    from pyiceberg.catalog import load_catalog

    file = kafka.directory / "warehouse" / "catalog.db"
    wait_until("the first Iceberg commit", lambda: any(file.parent.glob(f"kafka/{topic}/metadata/version-hint.text")))
    table = load_catalog("odradek", type="sql", uri=f"sqlite:///{file}").load_table(f"kafka.{topic}")
    wait_until("the Iceberg table to be complete", lambda: table.refresh().scan().count() >= rows)
    return table


def wait_until(what, condition):
    deadline = time.monotonic() + WAIT_S
    while not (result := condition()):
        if time.monotonic() > deadline:
            raise SystemExit(f"FAILED: timed out waiting for {what}")
        time.sleep(0.2)
    return result


def check(what, actual, expected):
    if actual != expected:
        raise SystemExit(f"FAILED: {what}\n  expected {str(expected)[:1000]}\n  found    {str(actual)[:1000]}")
    print(f"ok: {what}", flush=True)
