"""Workers of Kafka Connect, and mirrors, as processes: Odradek's, and Apache Kafka's with the jars of its distribution.

Both get the same properties. What the jars of `tests.support.reference_kafka` lack, Maven brings once into a directory beside them.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
import urllib.request
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, Self

from benchmarks.brokers import processes
from benchmarks.brokers.odradek_install import CHECKOUT, NotMeasurable
from benchmarks.brokers.peers import maven_jars
from tests.support import reference_kafka
from tests.support.odradek_node import free_port

OWN, JAVA = "Odradek", "Apache Kafka"
READY_S_MAX: Final = 90.0
# What `kafka-run-class.sh` passes to Java, with the heap of `connect-distributed.sh`.
JAVA_OPTIONS: Final = (
    "-Xms256M", "-Xmx2G", "-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent",
)  # fmt: skip
_SINK: Final = CHECKOUT / "benchmarks" / "load" / "BulkSink.java"
_MORE: Final = ("connect-file", "connect-mirror", "connect-mirror-client")
# The Java worker runs the last release for which all of these are available.
CONNECT_VERSION: Final = "4.3.1"


def java_classes() -> str:
    """The class path beside the usual jars.

    Raises:
        NotMeasurable: Java or Maven is missing.
    """
    if reason := reference_kafka.missing_reason(CONNECT_VERSION):
        raise NotMeasurable(reason)
    made = maven_jars([f"org.apache.kafka:{name}:{CONNECT_VERSION}" for name in _MORE], is_transitive=False)
    return f"{made}/*:{reference_kafka.compiled_classes(_SINK)}"


class _Process:
    """One that is measured; `with` ends it."""

    def __init__(self, command: list[str], directory: Path, name: str) -> None:
        self._log = (directory / f"{name}.log").open("wb")
        environment = {**os.environ, "PYTHONPATH": str(CHECKOUT / "src")}
        self.process = subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, stdout=self._log, stderr=self._log)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *reason: object) -> None:
        self.process.kill()
        self.process.wait()
        self._log.close()

    @property
    def cpu_s(self) -> float:
        return processes.cpu_s(self.process.pid)

    @property
    def memory_mib(self) -> float:
        return processes.resident_bytes(self.process.pid) / (1 << 20)


class Worker(_Process):
    """One on its own, with REST."""

    def __init__(self, product: str, bootstrap: str, directory: Path, settings: Mapping[str, str]) -> None:
        port = free_port()
        self._url = f"http://127.0.0.1:{port}"
        given = {
            "bootstrap.servers": bootstrap, "listeners": self._url, "offset.flush.interval.ms": "1000",
            "offset.storage.file.filename": str(directory / f"{port}.offsets"), "exactly.once.source.support": "disabled", **settings,
        }  # fmt: skip
        file = directory / f"{port}.properties"
        file.write_text("".join(f"{name}={value}\n" for name, value in given.items()))
        if product == OWN:
            command = [sys.executable, "-m", "odradek.cli.main", "connect", "run", "-b", bootstrap, "--config", str(file)]
        else:
            main = "org.apache.kafka.connect.cli.ConnectStandalone"
            command = reference_kafka.java_command(
                JAVA_OPTIONS, "ERROR", main, [str(file)], classes=Path(java_classes()), release=CONNECT_VERSION
            )
        super().__init__(command, directory, f"worker-{port}")
        self._await(directory)

    def _await(self, directory: Path) -> None:
        until = time.monotonic() + READY_S_MAX
        while time.monotonic() < until and self.process.poll() is None:
            with suppress(OSError):
                if self.ask("GET", "/connectors") == []:
                    return
            time.sleep(0.1)
        self.__exit__()
        raise NotMeasurable(f"a worker did not start: {Path(self._log.name).read_text(errors='replace')[-2000:]}")

    def ask(self, method: str, path: str, body: object = None) -> Any:
        """What REST says."""
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self._url + path, data, {"Content-Type": "application/json"}, method=method)
        with urllib.request.urlopen(request, timeout=60) as response:
            return json.loads(response.read() or b"null")

    def create(self, name: str, config: Mapping[str, str]) -> None:
        self.ask("PUT", f"/connectors/{name}/config", config)


class Mirror(_Process):
    """From one cluster to another, by the file that both take."""

    def __init__(self, product: str, source: str, target: str, topic: str, directory: Path) -> None:
        file = directory / f"mirror-{topic}.properties"
        replicas = "".join(f"{kind}.storage.replication.factor=1\n" for kind in ("config", "offset", "status"))
        replicas += "".join(f"{kind}.topic.replication.factor=1\n" for kind in ("heartbeats", "checkpoints", "offset-syncs"))
        file.write_text(
            f"clusters=a,b\na.bootstrap.servers={source}\nb.bootstrap.servers={target}\na->b.enabled=true\na->b.topics={topic}\n"
            # A cluster that is copied into itself would have copies of copies of heartbeats.
            f"replication.factor=1\nheartbeats.replication.enabled=false\n{replicas}"
        )
        if product == OWN:
            command = [sys.executable, "-m", "odradek.cli.main", "mirror", "run", str(file)]
        else:
            main = "org.apache.kafka.connect.mirror.MirrorMaker"
            command = reference_kafka.java_command(
                JAVA_OPTIONS, "ERROR", main, [str(file)], classes=Path(java_classes()), release=CONNECT_VERSION
            )
        super().__init__(command, directory, f"mirror-{topic}-{product.split()[0]}")
