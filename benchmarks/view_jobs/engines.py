"""Runs a workload's query on a SQL server or on Flink. Both keep their state on disk, and write an upsert topic exactly once."""

from __future__ import annotations

import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Final

from benchmarks.brokers.candidates import Broker
from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.streams import program
from benchmarks.topics import create_topic, delete_topics
from benchmarks.view_jobs.job import Input, Job
from benchmarks.view_jobs.output import key_count
from examples.run import install
from odradek.client.blocking import Admin
from odradek.sql import connect
from tests.support.polling import wait_until
from tests.support.sql_server import ServerProcess

FLINK_HEAP_MIB: Final = 512
FLINK_COMMIT_INTERVAL_MS: Final = 1_000
# Views process changes in batches, so Flink gets its optimizations for that too.
FLINK_SETTINGS: Final = {
    "state.backend.type": "rocksdb",
    "execution.checkpointing.incremental": "true",
    "pipeline.object-reuse": "true",
    "table.exec.mini-batch.enabled": "true",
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
def view(broker: Broker, directory: Path, job: Job, prefix: str, backend: str = "sqlite") -> Iterator[list[int]]:
    """Yield the process ids of new servers, which have default settings unless the job has a commit interval."""
    settings = {"ksql.service.id": prefix, "state.backend": backend}
    if job.commit_interval_ms is not None:
        settings["commit.interval.ms"] = str(job.commit_interval_ms)
    with ExitStack() as stack:
        directories = [directory / f"{prefix}{number}" for number in range(job.server_count)]
        servers = [stack.enter_context(ServerProcess(broker.address, state_directory, settings)) for state_directory in directories]
        sql = stack.enter_context(connect(servers[0].url, dialect=job.dialect))
        for source in job.inputs:
            properties = f"KAFKA_TOPIC='{prefix}{source.name}', VALUE_FORMAT='JSON'"
            if source.is_table:
                sql.execute(f"CREATE TABLE {source.name} (id BIGINT PRIMARY KEY, {source.columns}) WITH ({properties})")
            else:
                sql.execute(f"CREATE STREAM {source.name} ({source.columns}) WITH ({properties})")
        properties = f"KAFKA_TOPIC='{prefix}result', PARTITIONS={job.result_partition_count}"
        sql.execute(f"CREATE MATERIALIZED VIEW job WITH ({properties}) AS {job.query}")
        if job.server_count > 1:
            _wait_for_servers(broker, prefix, job.server_count)
        yield [server.process.pid for server in servers]


def _job_topics(broker: Broker, prefix: str) -> list[str]:
    with Admin(broker.address) as admin:
        return [topic for topic in admin.describe_topics(None).topics if prefix in topic]


def delete_job_topics(broker: Broker, prefix: str) -> None:
    delete_topics(broker, _job_topics(broker, prefix))


def state_entries(broker: Broker, prefix: str) -> int:
    """The entries that the steps of a view with one partition store. A result without a key has one for each of its rows."""
    (changelog,) = (topic for topic in _job_topics(broker, prefix) if topic.endswith("-state-changelog"))
    return key_count(broker, changelog)


def _wait_for_servers(broker: Broker, service_id: str, server_count: int) -> None:
    """A server that joins after the first backlog would get its tasks only after it has restored their state."""
    with Admin(broker.address) as admin:

        def is_shared() -> bool:
            group_ids = [group.group_id for group in admin.list_groups(states=["Stable"]) if service_id in group.group_id]
            groups = admin.describe_groups(group_ids).done.values()
            return any(sum(bool(member.assignment) for member in group.members) >= server_count for group in groups)

        wait_until(is_shared, "every server to have a task of the view")


@contextmanager
def flink_jvm(directory: Path) -> Iterator[subprocess.Popen[str]]:
    if shutil.which("javac") is None:
        raise NotMeasurable("Flink needs a JDK 25 on the PATH")
    home = install("flink")
    classes = f"{directory}:{home}/pyflink/lib/*:{home}/jars/*"
    subprocess.run(["javac", "-proc:none", "-cp", classes, "-d", directory, Path(__file__).with_name("FlinkJobs.java")], check=True)
    options = [f"-Xmx{FLINK_HEAP_MIB}m", "-XX:-UseDynamicNumberOfCompilerThreads", f"-Djava.io.tmpdir={directory}"]
    settings = FLINK_SETTINGS | {"execution.checkpointing.dir": (directory / "checkpoints").as_uri()}
    with program(["java", *options, "-cp", classes, "FlinkJobs", *map("=".join, settings.items())]) as jvm:
        yield jvm


@contextmanager
def flink_job(broker: Broker, jvm: subprocess.Popen[str], job: Job, prefix: str) -> Iterator[list[int]]:
    """Yield the JVM's process id. Parallel tasks share that JVM, so they need no network."""

    def table(name: str, columns: str, options: dict[str, str]) -> str:
        common = {"topic": prefix + name, "properties.bootstrap.servers": broker.address, "value.format": "json"}
        listed = ", ".join(f"'{key}' = '{value}'" for key, value in (common | options).items())
        return f"CREATE TABLE `{name}` ({columns}) WITH ({listed})"

    def source_table(source: Input) -> str:
        reading = {"properties.isolation.level": "read_committed"}
        if not source.is_table:
            return table(source.name, source.columns, reading | {"connector": "kafka", "scan.startup.mode": "earliest-offset"})
        upserts = {"connector": "upsert-kafka", "key.format": "raw", "value.fields-include": "EXCEPT_KEY"}
        return table(source.name, f"id BIGINT, {source.columns}, PRIMARY KEY (id) NOT ENFORCED", reading | upserts)

    def request(lines: str, response: str) -> None:
        print(lines, file=jvm.stdin, flush=True)
        if response not in map(str.strip, jvm.stdout or ()):
            raise NotMeasurable(f"Flink exited before the job had {response}")

    writing = {
        "connector": "upsert-kafka",
        "key.format": "json" if "," in job.result_key else "raw",
        "sink.delivery-guarantee": "exactly-once",
        "sink.transactional-id-prefix": f"{prefix}sink",
        "properties.transaction.timeout.ms": "900000",
    }
    sink = table("result", f"{job.result_columns}, PRIMARY KEY ({job.result_key}) NOT ENFORCED", writing)
    *preparations, query = (job.flink_query or job.query).split(";")
    statements = [*map(source_table, job.inputs), sink, *preparations, f"INSERT INTO `result` {query}"]
    interval_ms = job.commit_interval_ms or FLINK_COMMIT_INTERVAL_MS
    settings = [
        f"parallelism.default={job.server_count}",
        f"execution.checkpointing.interval={interval_ms}ms",
        f"table.exec.mini-batch.allow-latency={interval_ms}ms",
        f"table.exec.mini-batch.size={job.flink_batch_size}",
    ]
    create_topic(broker, f"{prefix}result", job.result_partition_count, {"cleanup.policy": "compact"})
    request(f"{';'.join(settings)}\n{';'.join(statements)}", "started")
    yield [jvm.pid]
    request("cancel", "stopped")
