"""Runs Apache Kafka or Odradek as combined nodes on loopback, both from the same properties."""

import asyncio
import subprocess

from tests.support import reference_kafka
from tests.support.odradek_node import free_port
from tests.support.polling import Deadline
from tests.system.generated_requests.connections import PASSWORD, USER, Client

CLUSTER_ID = "5L6g3nShT-eMCtK--X86sw"
INTERNAL_PARTITIONS = 3
SETTLE_SECONDS_MAX = 180
# No session, lock or transaction expires during a sequence.
LONG_MS = 1_800_000


async def poll(condition, what, *, seconds_max=SETTLE_SECONDS_MAX):
    """Call `condition` until its result is true."""
    deadline, pause = Deadline(seconds_max), 0.02
    while not await condition():
        if not deadline.is_ahead:
            raise TimeoutError(what)
        await asyncio.sleep(pause)
        pause = min(pause * 2, 0.5)


class Cluster:
    """`program` is the path of `odradek`, or None for Apache Kafka."""

    def __init__(self, directory, program, size, *, has_authorizer):
        self.name = "Odradek" if program else "Kafka"
        self.brokers = list(range(1, size + 1))
        self.ports = {node: {listener: free_port() for listener in ("PLAINTEXT", "USERS", "CONTROLLER")} for node in self.brokers}
        self.has_authorizer = has_authorizer
        self.admin = Client(self)
        self._directory = directory / self.name.lower()
        self._program = program
        self._processes = {}
        self._publishing = None
        self._marker = 0

    @property
    def live(self):
        return sorted(self._processes)

    def _settings(self, node):
        size = len(self.brokers)
        settings = {
            "process.roles": "broker,controller",
            "node.id": node,
            "log.dirs": self._directory / str(node),
            "listeners": ",".join(f"{name}://127.0.0.1:{port}" for name, port in self.ports[node].items()),
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,USERS:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
            "inter.broker.listener.name": "PLAINTEXT",
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": ",".join(f"{it}@127.0.0.1:{ports['CONTROLLER']}" for it, ports in self.ports.items()),
            "controller.quorum.fetch.timeout.ms": 10_000,
            "controller.quorum.append.linger.ms": 5,
            "broker.heartbeat.interval.ms": 1000,
            "broker.session.timeout.ms": 15_000,
            "sasl.enabled.mechanisms": "PLAIN",
            "listener.name.users.plain.sasl.jaas.config": (
                f'org.apache.kafka.common.security.plain.PlainLoginModule required user_{USER}="{PASSWORD}";'
            ),
            "socket.listen.backlog.size": 500,
            "num.network.threads": 1,
            "num.io.threads": 2,
            "replica.fetch.backoff.ms": 100,
            "log.cleaner.dedupe.buffer.size": 4_000_000,
            "auto.create.topics.enable": "false",
            "auto.leader.rebalance.enable": "false",
            "default.replication.factor": size,
            "min.insync.replicas": 1,
            "transaction.max.timeout.ms": LONG_MS,
            # The records are a day old, so each product's periodic check would expire their producers at another time.
            "producer.id.expiration.ms": 2**31 - 1,
            "transaction.state.log.min.isr": 1,
            "share.coordinator.state.topic.min.isr": 1,
            "group.initial.rebalance.delay.ms": 0,
            "group.streams.initial.rebalance.delay.ms": 0,
            "group.streams.topology.description.plugin.class": "org.apache.kafka.server.streams.InMemoryTopologyDescriptionPlugin",
            "group.share.record.lock.duration.ms": LONG_MS,
            "group.share.max.record.lock.duration.ms": LONG_MS,
        }
        for topic in ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic"):
            settings |= {f"{topic}.num.partitions": INTERNAL_PARTITIONS, f"{topic}.replication.factor": size}
        for kind in ("consumer", "share", "streams"):
            settings |= {f"group.{kind}.{name}": LONG_MS for name in ("session.timeout.ms", "max.session.timeout.ms")}
            settings[f"group.{kind}.assignment.interval.ms"] = 0
        if self._program and node != 2:
            # All validation goes through the workers, except on one node of three.
            settings["odradek.worker.task.min.us"] = 0
        if self.has_authorizer:
            settings["authorizer.class.name"] = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
            settings["super.users"] = "User:ANONYMOUS"
        return settings

    def _command(self, our_words, java_class, *arguments):
        if self._program:
            return [self._program, *our_words, *arguments]
        return reference_kafka.java_command(reference_kafka.short_run("-Xms512m", "-Xmx1g"), "WARN", java_class, arguments)

    async def start(self, node):
        self._directory.mkdir(exist_ok=True)
        properties = self._directory / f"{node}.properties"
        with (self._directory / f"{node}.log").open("a") as log:
            if not properties.exists():
                properties.write_text("".join(f"{name}={value}\n" for name, value in self._settings(node).items()))
                command = self._command(["storage"], "kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c", properties)
                await asyncio.to_thread(subprocess.run, command, stdout=log, stderr=log, check=True)
            self._processes[node] = subprocess.Popen(self._command(["start"], "kafka.Kafka", properties), stdout=log, stderr=log)

    async def stop(self, node, signal):
        self._processes[node].send_signal(signal)
        await asyncio.to_thread(self._processes[node].wait, SETTLE_SECONDS_MAX)
        del self._processes[node]

    def close(self):
        self.admin.close()
        for process in self._processes.values():
            process.kill()
            process.wait()

    async def wait_until_stable(self):
        """Wait until exactly the running brokers are registered and in sync, and their coordinators are loaded."""
        await poll(self._is_stable, f"{self.name} did not become stable; its logs are in {self._directory}")
        await self.wait_for_metadata()
        for node in self.live:
            for api in ("ListGroups", "ListTransactions"):
                await self.admin.call(api, {}, node)

    async def _is_stable(self):
        for node, process in self._processes.items():
            assert process.poll() is None, f"node {node} of {self.name} has exited; its logs are in {self._directory}"
            metadata = await self.admin.call("Metadata", {"topics": None}, node)
            if [broker.node_id for broker in metadata.brokers or ()] != self.live:
                return False
            for partition in (partition for topic in metadata.topics for partition in topic.partitions):
                may_be_offline = partition.leader_id < 0 and self.live != self.brokers
                if not may_be_offline and set(partition.isr_nodes) != set(partition.replica_nodes) & set(self.live):
                    return False
        return True

    async def wait_for_metadata(self):
        """Wait until every broker has applied all earlier metadata changes. Concurrent callers share their markers.

        Kafka shows an image before its replicas and coordinators have it. They do have it when a second, later marker is visible.
        """
        needed = self._marker + 2 + (self._publishing is not None)
        while self._marker < needed:
            self._publishing = self._publishing or asyncio.create_task(self._publish_marker(self._marker + 1))
            await self._publishing

    async def _publish_marker(self, number):
        entry = {"entity": [{"entity_type": "client-id", "entity_name": "marker"}], "ops": [{"key": "producer_byte_rate", "value": number}]}
        query = {"components": [{"entity_type": "client-id", "match": "marker"}]}

        async def is_written():
            response = await self.admin.call("AlterClientQuotas", {"entries": [entry]})
            return response.entries and not response.entries[0].error_code

        async def is_visible():
            responses = await asyncio.gather(*(self.admin.call("DescribeClientQuotas", query, node) for node in self.live))
            return all(response.entries and response.entries[0]["values"][0].value == number for response in responses)

        await poll(is_written, f"{self.name} does not accept a quota")
        await poll(is_visible, f"{self.name} does not publish a quota")
        self._marker, self._publishing = number, None
