"""Record what a release stores beyond one node's logs, for `test_platform_releases.py`.

    python -m tests.system.interop.platform_release CHECKOUT COMMIT

The release runs a three-node cluster with a remote store, an Iceberg table, a SCRAM user, a context, the registry, Connect and a mirror.
Then it is stopped and its directory is archived.
"""

import json
import os
import re
import subprocess
import sys
import tarfile
import tempfile
from contextlib import contextmanager, suppress
from pathlib import Path

import httpx
from confluent_kafka import Producer

from tests.support.odradek_node import free_port
from tests.support.polling import wait_until
from tests.support.shell_line import output_of

PLATFORM_RELEASES = Path(__file__).parent / "releases" / "platform"
# Iceberg metadata holds absolute paths. This one leads to the working directory wherever the archive is unpacked.
HERE = "/proc/self/cwd"
SETTINGS = {
    "log.retention.ms": "-1",
    "offsets.retention.minutes": str(2**30),
    "offsets.topic.num.partitions": "2",
    "transaction.state.log.num.partitions": "2",
    "log.retention.check.interval.ms": "500",
    "log.initial.task.delay.ms": "0",
    "remote.log.storage.system.enable": "true",
    "remote.log.manager.task.interval.ms": "500",
    "odradek.remote.store.url": f"file://{HERE}/remote",
    "odradek.iceberg.warehouse": f"{HERE}/warehouse",
    "odradek.iceberg.commit.interval.ms": "1000",
}
SCHEMA = json.dumps({"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]})
TIERED_VALUES = [b"%04d" % number + b"x" * 10_000 for number in range(350)]


class Platform:
    """The commands of the code in `source`, run in `folder`."""

    def __init__(self, source, folder):
        self.folder = folder
        self.port, self.registry_port, self.connect_port = free_port(), free_port(), free_port()
        self.bootstrap = f"127.0.0.1:{self.port}"
        self.registry = f"http://127.0.0.1:{self.registry_port}"
        self.connect = f"http://127.0.0.1:{self.connect_port}"
        self._process_options = {"cwd": folder, "env": os.environ | {"PYTHONPATH": str(source), "XDG_CONFIG_HOME": str(folder / "config")}}

    def run(self, command, stdin=b"", *, check=True):
        words = [sys.executable, "-m", "odradek", *command.split()]
        done = subprocess.run(words, input=stdin, capture_output=True, timeout=60, **self._process_options)
        assert done.returncode == 0 or not check, f"{command}: {done.stderr.decode()}"
        return done.stdout

    def started(self, command):
        """Run a command in the background. It is stopped gracefully at the end."""
        return self.started_python("-m", "odradek", *command.split())

    @contextmanager
    def started_python(self, *arguments):
        with subprocess.Popen([sys.executable, *arguments], stdout=subprocess.PIPE, text=True, **self._process_options) as process:
            try:
                yield process
            finally:
                process.terminate()
                try:
                    process.wait(90)
                finally:
                    process.kill()

    @contextmanager
    def nodes(self, options=""):
        settings = " ".join(f"--set {name}={value}" for name, value in SETTINGS.items())
        with self.started(f"up --nodes 3 --data data --port {self.port} {options} {settings}") as process:
            self.wait_for_ready_line(process)
            yield

    @contextmanager
    def up(self):
        with self.nodes(f"--registry-port {self.registry_port} --connect-port {self.connect_port}"):
            wait_until(lambda: is_serving(f"{self.registry}/subjects") and is_serving(f"{self.connect}/connectors"))
            yield

    def wait_for_ready_line(self, process):
        """In earlier releases, which this class also runs, a service's line can precede that of the nodes."""
        assert any(self.bootstrap in line for line in process.stdout), "odradek up has exited"

    def archive(self, path, names=None):
        """Archive the entries of the folder with these names, by default all."""
        path.parent.mkdir(exist_ok=True)
        with tarfile.open(path, "w:xz") as archive:
            for name in sorted(names or os.listdir(self.folder)):
                archive.add(self.folder / name, name)

    def values(self, topic):
        return output_of("consume", topic, "-e", "-b", self.bootstrap).encode().splitlines()

    def add_orders(self, ids):
        """Append orders to the source file, and wait until they have passed through Connect, the mirror and the table."""
        with (self.folder / "in.txt").open("a") as file:
            file.writelines(f'{{"id": {number}}}\n' for number in ids)
        for read in (self.sink_ids, self.table_ids):
            wait_until(read, accept=lambda found: ids[-1] in found)
        with self.started(f"mirror run --from a={self.bootstrap} --to b={self.bootstrap} --topics orders"):
            wait_until(lambda: "a.orders" in output_of("topic", "list", "-b", self.bootstrap))
            wait_until(self.mirrored_ids, accept=lambda found: ids[-1] in found)

    def wait_for_offsets(self, count):
        """Both connectors deliver at least once, so their offsets must be stored before an archive is made."""
        size = (self.folder / "in.txt").stat().st_size
        wait_until(lambda: self._offsets("in"), accept=lambda found: [one["position"] for one in found] == [size])
        wait_until(lambda: self._offsets("out"), accept=lambda found: found == [{"kafka_offset": count}])

    def _offsets(self, connector):
        return [one["offset"] for one in httpx.get(f"{self.connect}/connectors/{connector}/offsets", timeout=30).json().get("offsets", [])]

    def sink_ids(self):
        file = self.folder / "out.txt"
        return [int(number) for number in re.findall(r"\d+", file.read_text())] if file.exists() else []

    def mirrored_ids(self):
        return [json.loads(value)["id"] for value in self.values("a.orders")]

    def table_ids(self):
        return [value["id"] for value in self.table_values()]

    def table_values(self):
        """Needs `folder` as the working directory."""
        from pyiceberg.catalog import load_catalog

        catalog = load_catalog("odradek", type="sql", uri=f"sqlite:///{HERE}/warehouse/catalog.db")
        if not catalog.table_exists("kafka.orders"):
            return []
        return sorted(catalog.load_table("kafka.orders").scan().to_arrow()["value"].to_pylist(), key=lambda value: value["id"])


def is_serving(url):
    with suppress(httpx.TransportError):
        return httpx.get(url, timeout=30).is_success
    return False


def _fill(platform):
    run, cluster = platform.run, f"-b {platform.bootstrap}"
    run(f"context add kept {cluster} --set client.id=from-the-release")
    run(f"user create alice --password-stdin {cluster}", b"a-test-password")
    run(f"topic create tiered --set remote.storage.enable=true --set segment.bytes=1048576 --set local.retention.bytes=1 {cluster}")
    producer = Producer({"bootstrap.servers": platform.bootstrap, "batch.size": 100_000})
    for value in TIERED_VALUES:
        producer.produce("tiered", value)
    assert producer.flush(60) == 0
    wait_until(
        lambda: list(platform.folder.glob("data/*/tiered-0/00000000000000000000.log")), accept=lambda first_segments: not first_segments
    )
    httpx.post(f"{platform.registry}/subjects/orders-value/versions", json={"schema": SCHEMA}, timeout=30).raise_for_status()
    run(f"topic create orders --set odradek.iceberg.enable=true {cluster}")
    text = {"value.converter": "org.apache.kafka.connect.storage.StringConverter"}
    for name, config in (
        ("in", {"connector.class": "FileStreamSource", "topic": "orders", "file": "in.txt"}),
        ("out", {"connector.class": "FileStreamSink", "topics": "orders", "file": "out.txt"}),
    ):
        httpx.put(f"{platform.connect}/connectors/{name}/config", json=config | text, timeout=30).raise_for_status()
    platform.add_orders(range(10))
    platform.wait_for_offsets(10)


def main(checkout, name):
    archive_path = PLATFORM_RELEASES.resolve() / f"{name}.tar.xz"
    with tempfile.TemporaryDirectory() as text:
        folder = Path(text)
        platform = Platform(checkout.resolve() / "src", folder)
        for made in ("remote", "warehouse"):
            (folder / made).mkdir()
        (folder / "in.txt").touch()
        os.chdir(folder)
        with platform.up():
            _fill(platform)
        platform.archive(archive_path)


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2])
