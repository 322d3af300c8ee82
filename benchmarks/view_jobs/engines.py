"""Runs a workload's query on a SQL server or on Flink. Both keep their state on disk, and write an upsert topic exactly once."""

from __future__ import annotations

import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from benchmarks.brokers.candidates import Broker
from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.streams import PARTITION_COUNT, program
from benchmarks.topics import create_topic
from benchmarks.view_jobs.workload import TABLES, Workload
from examples.run import install
from odradek.sql import connect
from tests.support.sql_server import ServerProcess

FLINK_HEAP_MIB: Final = 512
# Views process changes in batches, so Flink gets its optimizations for that too.
FLINK_SETTINGS: Final = {
    "parallelism.default": "1",
    "state.backend.type": "rocksdb",
    "execution.checkpointing.interval": "1s",
    "execution.checkpointing.incremental": "true",
    "pipeline.object-reuse": "true",
    "table.exec.mini-batch.enabled": "true",
    "table.exec.mini-batch.allow-latency": "1s",
    "table.exec.mini-batch.size": "5000",
    "table.exec.sink.upsert-materialize": "NONE",
    "restart-strategy.type": "none",
    **dict.fromkeys(("rest.bind-address", "jobmanager.bind-host", "taskmanager.bind-host"), "127.0.0.1"),
}


def peak_mib(process_id: int) -> float:
    return int(re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{process_id}/status").read_text())[0]) / 1_024


def written_bytes(process_id: int) -> int:
    """What the process has written to files, including what never leaves the page cache."""
    return int(re.findall(r"wchar: (\d+)", Path(f"/proc/{process_id}/io").read_text())[0])


@contextmanager
def view(broker: Broker, directory: Path, load: Workload, backend: str = "sqlite") -> Iterator[int]:
    """Yield the process id of a new server with default settings."""
    settings = {"ksql.service.id": load.prefix, "state.backend": backend}
    with ServerProcess(broker.address, directory / load.prefix, settings) as server, connect(server.url) as sql:
        for name, columns in TABLES.items():
            properties = f"KAFKA_TOPIC='{load.prefix}{name}', VALUE_FORMAT='JSON'"
            sql.execute(f"CREATE TABLE {name} (id BIGINT PRIMARY KEY, {columns}) WITH ({properties})")
        properties = f"KAFKA_TOPIC='{load.prefix}result', PARTITIONS={PARTITION_COUNT}"
        sql.execute(f"CREATE MATERIALIZED VIEW job WITH ({properties}) AS {load.job.query}")
        yield server.process.pid


@contextmanager
def flink_jvm(directory: Path) -> Iterator[subprocess.Popen[str]]:
    if shutil.which("javac") is None:
        raise NotMeasurable("Flink needs a JDK 17 on the PATH")
    home = install("flink")
    classes = f"{directory}:{home}/pyflink/lib/*:{home}/jars/*"
    subprocess.run(["javac", "-proc:none", "-cp", classes, "-d", directory, Path(__file__).with_name("FlinkJobs.java")], check=True)
    options = [f"-Xmx{FLINK_HEAP_MIB}m", "-XX:-UseDynamicNumberOfCompilerThreads", f"-Djava.io.tmpdir={directory}"]
    settings = FLINK_SETTINGS | {"execution.checkpointing.dir": (directory / "checkpoints").as_uri()}
    with program(["java", *options, "-cp", classes, "FlinkJobs", *map("=".join, settings.items())]) as jvm:
        yield jvm


@contextmanager
def flink_job(broker: Broker, jvm: subprocess.Popen[str], load: Workload) -> Iterator[int]:
    def table(name: str, columns: str, options: dict[str, str]) -> str:
        common = {"connector": "upsert-kafka", "topic": load.prefix + name, "properties.bootstrap.servers": broker.address}
        listed = ", ".join(
            f"'{key}' = '{value}'" for key, value in (common | {"key.format": "raw", "value.format": "json"} | options).items()
        )
        return f"CREATE TABLE `{name}` ({columns} NOT ENFORCED) WITH ({listed})"

    def request(line: str, response: str) -> None:
        print(line, file=jvm.stdin, flush=True)
        if response not in map(str.strip, jvm.stdout or ()):
            raise NotMeasurable(f"Flink exited before the job had {response}")

    reading = {"value.fields-include": "EXCEPT_KEY", "properties.isolation.level": "read_committed"}
    writing = {"sink.delivery-guarantee": "exactly-once", "sink.transactional-id-prefix": f"{load.prefix}sink"}
    sources = [table(name, f"id BIGINT, {columns}, PRIMARY KEY (id)", reading) for name, columns in TABLES.items()]
    sink = table("result", load.job.sink, writing | {"properties.transaction.timeout.ms": "900000"})
    create_topic(broker, f"{load.prefix}result", PARTITION_COUNT, {"cleanup.policy": "compact"})
    request(";".join([*sources, sink, f"INSERT INTO `result` {load.job.query}"]), "started")
    yield jvm.pid
    request("cancel", "stopped")
