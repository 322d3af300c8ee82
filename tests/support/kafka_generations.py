"""Earlier releases of Apache Kafka from Maven Central, each with the jars of its time: what the client is tried with by `make generations`.

Releases before 3.3 keep their metadata in ZooKeeper, which comes with their jars and runs beside them. All listen on loopback, at free
ports. `tests.support.reference_kafka` has the newest release, with everything that other tests need of it.
"""

from __future__ import annotations

import base64
import os
import socket
import subprocess
import tempfile
import time
import uuid
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from types import TracebackType
from typing import Final, Self

from tests.support.odradek_node import free_port
from tests.support.polling import Deadline
from tests.support.reference_kafka import ReferenceFailure

START_SECONDS_MAX: Final = 120
STOP_SECONDS_MAX: Final = 30
_HEAP: Final = ("-Xms256m", "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1")
_LOG4J_1: Final = ("org.slf4j", "slf4j-reload4j", "1.7.36")
# ZooKeeper's own way to log, which gets in the way of the other.
_LEFT_OUT: Final = (("log4j", "log4j"), ("org.slf4j", "slf4j-log4j12"))
_LOG4J_2: Final = ("org.apache.logging.log4j", "log4j-slf4j-impl", "2.25.3")
_LOG_CONFIGURATION: Final = """log4j.rootLogger=INFO, stderr
log4j.appender.stderr=org.apache.log4j.ConsoleAppender
log4j.appender.stderr.Target=System.err
log4j.appender.stderr.layout=org.apache.log4j.PatternLayout
log4j.appender.stderr.layout.ConversionPattern=%d %p %c{1} %m%n
"""


@dataclass(frozen=True, slots=True)
class Release:
    """One release, and the Scala that its broker was built with."""

    version: str
    scala: str = "2.13"
    has_zookeeper: bool = False


RELEASES: Final = (
    Release("2.1.1", scala="2.12", has_zookeeper=True),
    Release("2.8.2", has_zookeeper=True),
    Release("3.9.1"),
    Release("4.3.1"),
)


class OldKafka:
    """`with OldKafka(release, directory) as node:` is one broker, reached at `node.bootstrap`."""

    def __init__(self, release: Release, directory: Path) -> None:
        self.release = release
        self.bootstrap = ""
        self._directory = directory
        self._processes: list[subprocess.Popen[bytes]] = []

    def __enter__(self) -> Self:
        """Raises ReferenceFailure with the end of the log when it does not come up."""
        libraries = fetched(self.release)
        self._directory.mkdir(parents=True, exist_ok=True)
        port, other_port = free_port(), free_port()
        self.bootstrap = f"127.0.0.1:{port}"
        settings = {
            "log.dirs": str(self._directory / "data"),
            "offsets.topic.replication.factor": "1",
            "offsets.topic.num.partitions": "5",
            "transaction.state.log.replication.factor": "1",
            "transaction.state.log.min.isr": "1",
            "transaction.state.log.num.partitions": "5",
            "group.initial.rebalance.delay.ms": "0",
        }
        try:
            if self.release.has_zookeeper:
                zookeeper = ["org.apache.zookeeper.server.ZooKeeperServerMain", str(other_port), str(self._directory / "zookeeper")]
                self._start(libraries, zookeeper, other_port, "zookeeper.log")
                settings |= {
                    "broker.id": "1",
                    "zookeeper.connect": f"127.0.0.1:{other_port}",
                    "listeners": f"PLAINTEXT://127.0.0.1:{port}",
                }
            else:
                settings |= {
                    "process.roles": "broker,controller",
                    "node.id": "1",
                    "controller.quorum.voters": f"1@127.0.0.1:{other_port}",
                    "controller.listener.names": "CONTROLLER",
                    "listeners": f"PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{other_port}",
                    "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
                    "group.coordinator.rebalance.protocols": "classic,consumer",
                }
            properties = self._written(settings)
            if not self.release.has_zookeeper:
                self._format(libraries, properties)
            self._start(libraries, ["kafka.Kafka", str(properties)], port, "server.log")
        except BaseException:
            self._stop()
            raise
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self._stop()

    def _written(self, settings: Mapping[str, str]) -> Path:
        properties = self._directory / "server.properties"
        properties.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
        return properties

    def _format(self, libraries: Path, properties: Path) -> None:
        cluster_id = base64.urlsafe_b64encode(uuid.uuid4().bytes).decode().rstrip("=")
        arguments = ["kafka.tools.StorageTool", "format", f"--cluster-id={cluster_id}", f"--config={properties}"]
        done = subprocess.run(_command(libraries, arguments), stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise ReferenceFailure(f"Apache Kafka {self.release.version} could not format its directory: {done.stdout}{done.stderr}")

    def _start(self, libraries: Path, arguments: list[str], port: int, log_name: str) -> None:
        """Run a server, and wait until it listens."""
        log = self._directory / log_name
        with log.open("w") as file:
            process = subprocess.Popen(_command(libraries, arguments), stdin=subprocess.DEVNULL, stdout=file, stderr=subprocess.STDOUT)
        self._processes.append(process)
        deadline = Deadline(START_SECONDS_MAX)
        while deadline.is_ahead and process.poll() is None:
            with suppress(OSError), socket.create_connection(("127.0.0.1", port), timeout=1):
                return
            time.sleep(0.2)
        raise ReferenceFailure(f"Apache Kafka {self.release.version} did not start: {log.read_text(errors='replace')[-3000:]}")

    def _stop(self) -> None:
        while self._processes:
            process = self._processes.pop()
            process.terminate()
            try:
                process.wait(STOP_SECONDS_MAX)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()


def fetched(release: Release) -> Path:
    """The directory with the jars of a release, brought by Maven once.

    Raises:
        ReferenceFailure: Maven could not bring them.
    """
    home = Path.home() / ".cache" / "odradek" / "apache-kafka" / "generations"
    libraries = home / release.version
    if libraries.exists():
        return libraries
    home.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=home) as work:
        Path(work, "pom.xml").write_text(_project_of(release))
        command = ["mvn", "-q", "-B", "dependency:copy-dependencies", f"-DoutputDirectory={work}/jars"]
        done = subprocess.run(command, cwd=work, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise ReferenceFailure(f"Maven could not bring Apache Kafka {release.version}: {done.stdout[-2000:]}{done.stderr[-2000:]}")
        Path(work, "jars", "log4j.properties").write_text(_LOG_CONFIGURATION)
        with suppress(OSError):
            os.rename(Path(work, "jars"), libraries)
    return libraries


def _project_of(release: Release) -> str:
    wanted = [("org.apache.kafka", f"kafka_{release.scala}", release.version)]
    # Brokers log through log4j 1, which is no dependency of theirs, and since 4.0 through log4j 2.
    wanted.append(_LOG4J_2 if release.version >= "4" else _LOG4J_1)
    if release.has_zookeeper:
        # The ZooKeeper of 2.1 finds no address with a Java that is newer than 13.
        wanted.append(("org.apache.zookeeper", "zookeeper", "3.5.9"))
    exclusions = "".join(
        f"<exclusion><groupId>{group}</groupId><artifactId>{artifact}</artifactId></exclusion>" for group, artifact in _LEFT_OUT
    )
    dependencies = "".join(
        f"<dependency><groupId>{group}</groupId><artifactId>{artifact}</artifactId><version>{version}</version>"
        f"<exclusions>{exclusions}</exclusions></dependency>"
        for group, artifact, version in wanted
    )
    return (
        "<project><modelVersion>4.0.0</modelVersion><groupId>odradek.tests</groupId><artifactId>generation</artifactId>"
        f"<version>1</version><packaging>pom</packaging><dependencies>{dependencies}</dependencies></project>"
    )


def _command(libraries: Path, arguments: list[str]) -> list[str]:
    logging = [f"-Dlog4j.configuration=file:{libraries / 'log4j.properties'}"]
    return [
        "java",
        *_HEAP,
        "-Djava.awt.headless=true",
        "-Dzookeeper.admin.enableServer=false",
        "-Dzookeeper.jmx.log4j.disable=true",
        *logging,
        "-cp",
        f"{libraries}/*",
        *arguments,
    ]
