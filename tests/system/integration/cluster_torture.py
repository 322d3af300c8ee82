"""Three nodes of which one after the other is killed, stopped, frozen or cut off under load, and what the cluster has to show for it.

Producers with `acks=all` and consumers are at work all the time: librdkafka's, and those of franz-go and Java where their toolchains are.
Every round disturbs one node and mends it when the others serve every producer, or restarts one after the other; the next round waits until
every partition has all its replicas back. At the end everything is read back and checked (`account.verdict_on`, `checked_history`).

    make torture-cluster ROUNDS=20 SEED=7
    make torture-cluster SECONDS=600 SEED=7

With `--cables` each node has a network of its own, and a round can pull its cable; `--delay 50` makes the way between two nodes 50 ms long.
That takes Linux and a superuser, and touches no network of the machine (`isolated_network`).
"""

from __future__ import annotations

import argparse
import random
import socket
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Final

from confluent_kafka.admin import AdminClient

from odradek.base.identifiers import TopicPartition
from odradek.client.blocking import Admin
from tests.support.odradek_node import free_port
from tests.support.polling import Deadline, wait_until
from tests.system.conformance.clients.librdkafka import Librdkafka
from tests.system.integration.account import Verdict, verdict_on
from tests.system.integration.checked_history import broken_promises
from tests.system.integration.client_processes import TOOLCHAINS, ConsumerProcess, ProducerProcess
from tests.system.integration.isolated_network import Cable, cables, enter_isolated_network, missing_delay_reason
from tests.system.integration.load import PRODUCER_KINDS, Client, Load, ProducerKind
from tests.system.integration.node_process import NodeProcess
from tests.system.integration.reading import Companion, read_everything

LOOPBACK: Final = "127.0.0.1"
TOPIC: Final = "under-load"
PARTITION_COUNT: Final = 6
NODE_IDS: Final = (1, 2, 3)
# An election, a session that ends, and a log that is copied: seconds, but for a machine that is busy with much else.
WHOLE_SECONDS_MAX: Final = 180
RESPONSES_SECONDS_MAX: Final = 180
# That a producer is served again, and not only those that had nothing to do with the node.
RESPONSES_EACH: Final = 20
ACKNOWLEDGED_MIN: Final = 1000
# One round in so many restarts all nodes, one after the other.
ROLLING_EVERY: Final = 6
# Longer runs write more slowly, because all that was written is held in memory at the end: about a million records in ten minutes.
REST_SECONDS: Final = 0.6
WITHOUT_REST_SECONDS_MAX: Final = 60

# What happens to a node, and what ends it.
Disturbance = tuple[Callable[[], None], Callable[[], None]]


class ClusterNode(NodeProcess):
    """A node that is broker and controller. `cable` is that of its network, where it has one of its own."""

    def __init__(self, directory: Path, node_id: int, port: int, voters: str, cable: Cable | None = None) -> None:
        self.node_id = node_id
        self.cable = cable
        self.bootstrap = f"{LOOPBACK if cable is None else cable.address}:{port}"
        controller = voters.split(",")[node_id - 1].partition("@")[2]
        settings = {
            "node.id": str(node_id),
            "process.roles": "broker,controller",
            "listeners": f"PLAINTEXT://{self.bootstrap},CONTROLLER://{controller}",
            "controller.quorum.voters": voters,
            "default.replication.factor": "3",
            "min.insync.replicas": "2",
        }
        if node_id == 1:
            settings["odradek.worker.task.min.us"] = "0"
        super().__init__(directory / f"node-{node_id}", settings)

    def _start_command(self, properties: Path) -> list[str]:
        command = super()._start_command(properties)
        return command if self.cable is None else self.cable.command(command)

    def disturbances(self) -> list[Disturbance]:
        """What can happen to the node, and what ends it."""
        found: list[Disturbance] = [(self.kill, self.start), (self.kill, self.start), (self.stop, self.start), (self.freeze, self.thaw)]
        if self.cable is not None:
            found += [(self.cable.pull, self.cable.plug), (self.cable.pull, self.cable.plug)]
        return found

    def wait_until_ready(self) -> None:
        """Wait until clients can connect."""
        host, _, port = self.bootstrap.partition(":")
        deadline = Deadline(WHOLE_SECONDS_MAX)
        while True:
            try:
                socket.create_connection((host, int(port))).close()
            except ConnectionRefusedError:
                assert deadline.is_ahead, f"node {self.node_id} does not listen: {self.log_tail()}"
                time.sleep(0.05)
            else:
                return

    def wait_until_it_lists_all_brokers(self) -> None:
        """librdkafka fails its requests to a broker that a later metadata response omits."""
        with Admin(self.bootstrap) as admin:
            wait_until(lambda: len(admin.describe_cluster().brokers) == len(NODE_IDS), timeout_s=WHOLE_SECONDS_MAX)


class Scenario:
    """One cluster from its formatting to its end.

    `is_short` leaves out what takes long: the clients in other languages, and restarts of all nodes.
    """

    def __init__(self, directory: Path, seed: int, cables: Sequence[Cable] = (), *, is_short: bool = False) -> None:
        self._rng = random.Random(seed)
        self._seed = seed
        hosts = [cable.address for cable in cables] or [LOOPBACK] * len(NODE_IDS)
        voters = ",".join(f"{node_id}@{host}:{free_port()}" for node_id, host in zip(NODE_IDS, hosts, strict=True))
        self._nodes = [
            ClusterNode(directory, node_id, free_port(), voters, cables[index] if cables else None)
            for index, node_id in enumerate(NODE_IDS)
        ]
        self._bootstrap = ",".join(node.bootstrap for node in self._nodes)
        self._partitions = [TopicPartition(TOPIC, index) for index in range(PARTITION_COUNT)]
        # Clients in other languages that take part, and how often what has happened.
        self.client_names = [] if is_short else [name for name, toolchain in TOOLCHAINS.items() if toolchain.missing_reason() is None]
        self._is_short = is_short
        self.disturbances: Counter[str] = Counter()
        self._admin = AdminClient({"bootstrap.servers": self._bootstrap, "log_level": 0, "reconnect.backoff.max.ms": 100})

    def run(self, rounds: int, seconds: float = 0) -> Verdict:
        """Live through as many rounds, and for as long; what came of it."""
        try:
            for node in self._nodes:
                node.start()
            for node in self._nodes:
                # A client that finds nobody waits for seconds before it looks again.
                node.wait_until_ready()
            for node in self._nodes:
                node.wait_until_it_lists_all_brokers()
            Librdkafka(self._bootstrap).create_topic(TOPIC, partition_count=PARTITION_COUNT, replication_factor=3)
            self._wait_until_whole()
            with ExitStack() as clients:
                return self._live(rounds, seconds, clients)
        finally:
            for node in self._nodes:
                node.close()

    def _live(self, rounds: int, seconds: float, clients: ExitStack) -> Verdict:
        """`clients` ends the processes of clients."""
        others: dict[ProducerKind, Client] = {}
        consumers: list[ConsumerProcess] = []
        for number, name in enumerate(self.client_names):
            codec = ("lz4", "zstd")[number % 2]
            kind = ProducerKind(name=name, codec=codec, acks=-1, is_idempotent=True)
            others[kind] = clients.enter_context(ProducerProcess(name, self._bootstrap, TOPIC, codec))
            consumers.append(clients.enter_context(ConsumerProcess(name, self._bootstrap, self._partitions)))
        load = Load(
            self._bootstrap,
            self._partitions,
            self._seed,
            kinds=[kind for kind in PRODUCER_KINDS if kind.acks == -1],
            others=others,
            rest_seconds=REST_SECONDS if seconds > WITHOUT_REST_SECONDS_MAX else 0,
        )
        for account in load.accounts:
            # librdkafka limits requests in flight per connection. A batch to a new leader can overtake one that waits at the old leader.
            account.keeps_order = account.is_idempotent
        companion = Companion(self._bootstrap, self._partitions)
        load.start()
        companion.start()
        wait_until(lambda: load.acknowledged_count > ACKNOWLEDGED_MIN, "enough records before the first round")
        self._disturb(load, rounds, seconds)
        load.settle()
        read = read_everything(self._bootstrap, self._partitions)
        companion.stop()
        verdict = verdict_on(load.accounts, read)
        verdict.faults += companion.faults(read)
        for consumer in consumers:
            verdict.faults += consumer.wait_until_read({partition: len(records) for partition, records in read.items()})
        verdict.faults += broken_promises(load.accounts, read, [consumer.stretches for consumer in consumers])
        return verdict

    def _disturb(self, load: Load, rounds: int, seconds: float) -> None:
        end = time.monotonic() + seconds
        while self.disturbances.total() < rounds or time.monotonic() < end:
            assert load.wait_for_responses(self._rng.randrange(1500), RESPONSES_SECONDS_MAX), self._nodes[0].log_tail()
            node = self._rng.choice(self._nodes)
            disturb, mend = self._rng.choice(node.disturbances())
            began = time.monotonic()
            if not self._is_short and self._rng.randrange(ROLLING_EVERY) == 0:
                disturb, mend = self._restart_all, _nothing
            disturb()
            last = load.wait_for_each(RESPONSES_EACH, RESPONSES_SECONDS_MAX)
            assert last is not None, f"two of three nodes do not serve everybody: {load.counts}"
            what = disturb.__name__.strip("_")
            self.disturbances[what] += 1
            which = "all nodes" if mend is _nothing else f"node {node.node_id}"
            taken = time.monotonic() - began
            print(f"round {self.disturbances.total()}: {which} {what}, everybody served again after {taken:.1f} s, {last} last", flush=True)
            mend()
            self._wait_until_whole()

    def _restart_all(self) -> None:
        """Stop each node and start it again, the next one when all replicas are back."""
        for node in self._nodes:
            node.stop()
            node.start()
            self._wait_until_whole()

    def _wait_until_whole(self) -> None:
        """Wait until every partition has all replicas in sync."""
        deadline = Deadline(WHOLE_SECONDS_MAX)
        while True:
            topic = self._admin.list_topics(TOPIC, timeout=WHOLE_SECONDS_MAX).topics[TOPIC]
            in_sync = [len(partition.isrs) for partition in topic.partitions.values()]
            if len(in_sync) == PARTITION_COUNT and min(in_sync) == len(NODE_IDS):
                return
            assert deadline.is_ahead, f"replicas in sync are {in_sync}: {[node.log_tail() for node in self._nodes]}"
            time.sleep(0.1)


def _nothing() -> None:
    pass


def main() -> None:
    parser = argparse.ArgumentParser(description="Kill the nodes of a cluster under load.")
    parser.add_argument("--rounds", type=int, default=20, help="at least so many")
    parser.add_argument("--seconds", type=float, default=0, help="at least so long")
    parser.add_argument("--seed", type=int, default=random.randrange(1_000_000))
    parser.add_argument("--cables", action="store_true", help="give each node a network of its own, whose cable can be pulled")
    parser.add_argument("--delay", type=int, metavar="MS", help="as --cables, and what one node sends to another arrives so much later")
    parser.add_argument("--short", action="store_true", help="only librdkafka's clients, and no restarts of all nodes")
    options = parser.parse_args()
    laid: Sequence[Cable] = ()
    if options.delay is not None and (reason := missing_delay_reason()) is not None:
        parser.error(f"there is no delay here: {reason}")
    if options.cables or options.delay is not None:
        enter_isolated_network()
        laid = cables(len(NODE_IDS), delay_ms=options.delay or 0)
    directory = Path(tempfile.mkdtemp(prefix="odradek-cluster-"))
    scenario = Scenario(directory, options.seed, laid, is_short=options.short)
    print(f"seed {options.seed}; beside librdkafka's there are clients of {', '.join(scenario.client_names) or 'no other'}", flush=True)
    verdict = scenario.run(options.rounds, options.seconds)
    print(", ".join(f"{what} {count} times" for what, count in sorted(scenario.disturbances.items())))
    print(f"{verdict.acknowledged} records acknowledged, {verdict.records} read back, {verdict.doubled} doubled by plain producers")
    if verdict.faults:
        # A machine that stood still has thousands of refusals, and they must not hide a record that is lost.
        faults = sorted(map(str, verdict.faults), key=lambda fault: " was refused: " in fault)
        sys.exit("\n".join([f"{len(faults)} faults, in {directory}:", *faults[:20]]))


if __name__ == "__main__":
    main()
