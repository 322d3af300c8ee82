"""Starts three nodes with an authorizer and SCRAM listeners, and reads their CPU time. Both products get the same properties."""

from __future__ import annotations

import os
import re
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path
from typing import Final

from benchmarks.brokers import clusters, processes
from benchmarks.brokers.candidates import KAFKA_JAVA_OPTIONS
from benchmarks.brokers.clusters import Cluster, ClusterCandidate
from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.brokers.serial_time import cpu_s_by_thread
from tests.support.certificates import Authority

SASL_LISTENERS: Final = ("SASL_PLAINTEXT", "SASL_SSL")
SCRAM_MODULE: Final = "org.apache.kafka.common.security.scram.ScramLoginModule required;"
SETTINGS: Final = {
    **clusters.SETTINGS,
    "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL",
    "sasl.enabled.mechanisms": "SCRAM-SHA-256",
    **{f"listener.name.{listener.lower()}.scram-sha-256.sasl.jaas.config": SCRAM_MODULE for listener in SASL_LISTENERS},
    "ssl.keystore.type": "PEM",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    # The nodes and the setup of a load use the plaintext listener.
    "super.users": "User:ANONYMOUS",
    # A load runs for seconds, so its groups must form quickly, and the previous load's files must be gone.
    "group.initial.rebalance.delay.ms": "300",
    **{f"group.{kind}.{name}heartbeat.interval.ms": "1000" for kind in ("consumer", "share") for name in ("", "min.")},
    "log.initial.task.delay.ms": "100",
    # Kafka clears the whole buffer for every cleaning, which would dominate the cost of a small topic.
    "log.cleaner.dedupe.buffer.size": str(8 << 20),
    # An overloaded machine must not cause an election or fence a broker.
    "broker.session.timeout.ms": "60000",
    "controller.quorum.fetch.timeout.ms": "20000",
    "initial.broker.registration.timeout.ms": "300000",
}
# The JIT compiler starts earlier, and its threads never exit, so that their time can be subtracted.
JAVA_OPTIONS: Final = (*KAFKA_JAVA_OPTIONS, "-XX:CompileThresholdScaling=0.3", "-XX:-UseDynamicNumberOfCompilerThreads")
COMPILER_THREAD: Final = re.compile("C[12] CompilerThre|Sweeper thread")


@dataclass(frozen=True, slots=True, kw_only=True)
class CpuTimes:
    """Seconds so far. `brokers_s` and `by_thread` exclude the JIT compiler, and `idle_s` is that of the whole machine."""

    clock_s: float
    brokers_s: float
    compiler_s: float
    idle_s: float
    by_thread: Mapping[int, float]


@dataclass(frozen=True, slots=True)
class Nodes:
    """`addresses` has those of the first node, by listener name."""

    cluster: Cluster
    addresses: Mapping[str, str]
    authority: Path

    def process_ids(self) -> list[int]:
        """Raises NotMeasurable if a node has exited."""
        process_ids = []
        for node in self.cluster.nodes:
            if node.process is None or node.process.poll() is not None:
                raise NotMeasurable(f"node {node.node_id} has exited: {node.log.read_text(errors='replace')[-500:]}")
            process_ids.append(node.process.pid)
        return process_ids

    def cpu_times(self) -> CpuTimes:
        by_thread = {}
        compiler_s = 0.0
        for node_process_id in self.process_ids():
            for process_id in processes.process_tree(node_process_id):
                with suppress(OSError):  # A child process has exited meanwhile.
                    for thread_id, used_s in cpu_s_by_thread(process_id).items():
                        if _is_compiler(process_id, thread_id):
                            compiler_s += used_s
                        else:
                            by_thread[thread_id] = used_s
        brokers_s = self.cluster.cpu_s() - compiler_s
        return CpuTimes(clock_s=time.monotonic(), brokers_s=brokers_s, compiler_s=compiler_s, idle_s=_idle_s(), by_thread=by_thread)


@cache
def _is_compiler(process_id: int, thread_id: int) -> bool:
    with suppress(OSError):  # The thread has exited meanwhile.
        return COMPILER_THREAD.match(Path(f"/proc/{process_id}/task/{thread_id}/comm").read_text()) is not None
    return False


def _idle_s() -> float:
    _, _user, _nice, _system, idle, waiting_for_disk, *_ = Path("/proc/stat").read_text().partition("\n")[0].split()
    return (int(idle) + int(waiting_for_disk)) / os.sysconf("SC_CLK_TCK")


@contextmanager
def running_nodes(product: ClusterCandidate, directory: Path) -> Iterator[Nodes]:
    """Raises NotMeasurable if a node does not start."""
    directory.mkdir(parents=True, exist_ok=True)
    authority = Authority()
    keystore = authority.issue().write(directory / "node.pem")
    secured = replace(product, settings={**SETTINGS, "ssl.keystore.location": keystore}, extra_listeners=SASL_LISTENERS)
    cluster = secured.start(directory)
    try:
        for node in cluster.nodes:
            node.as_broker().await_response()
        addresses = dict(re.findall(r"(\w+)://([\d.:]+)", (directory / "node-1.properties").read_text()))
        yield Nodes(cluster, addresses, Path(authority.write(directory / "authority.pem")))
    finally:
        cluster.kill()
