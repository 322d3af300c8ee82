"""librdkafka at full speed on three TLS nodes, which are killed in turn. Every task goes through the worker threads.

python -m tests.system.integration.tls_torture ROUNDS [SEED]
"""

import random
import re
import sys
import tempfile
import urllib.request
from collections import Counter
from contextlib import ExitStack, closing
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from tests.support.certificates import Authority
from tests.support.odradek_node import free_port
from tests.support.polling import Deadline, wait_until
from tests.system.integration.node_process import NodeProcess

TOPIC = "full-speed"
# Each codec has its own producer and partition.
CODECS = ("zstd", "lz4", "snappy", "gzip", "none")
WAIT_S = 180
RECORDS_PER_STEP = 2_000
RECORDS_PER_PHASE = 10_000
TEXT = random.Random(0).randbytes(50_000).hex().encode()


def value_at(offset):
    start = offset * 131 % 99_000
    return b"%d:%s" % (offset, TEXT[start : start + offset % 400])


class TlsNode(NodeProcess):
    def __init__(self, directory, node_id, controller_ports, keystore, authority):
        self.address, self._metrics = f"127.0.0.1:{free_port()}", f"127.0.0.1:{free_port()}"
        settings = {
            "node.id": node_id,
            "process.roles": "broker,controller",
            "listeners": f"SSL://{self.address},CONTROLLER://127.0.0.1:{controller_ports[node_id]}",
            "listener.security.protocol.map": "SSL:SSL,CONTROLLER:SSL",
            "inter.broker.listener.name": "SSL",
            "controller.quorum.voters": ",".join(f"{voter}@127.0.0.1:{port}" for voter, port in controller_ports.items()),
            "min.insync.replicas": 2,
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": keystore,
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": authority,
            "ssl.client.auth": "required",
            "odradek.worker.task.min.us": 0,
        }
        super().__init__(directory / str(node_id), settings)

    def _start_command(self, properties):
        return [*super()._start_command(properties), "--metrics-port", self._metrics]

    def tasks_by_pool(self):
        with urllib.request.urlopen(f"http://{self._metrics}/metrics", timeout=WAIT_S) as response:
            found = re.findall(r'odradek_worker_tasks_total{pool="(.+?)"} (\d+)', response.read().decode())
        return Counter({pool: int(count) for pool, count in found})


class Reader:
    """Checks that each offset holds the record with that number, so that none is lost, repeated or reordered."""

    def __init__(self, settings):
        self._consumer = Consumer(settings | {"group.id": "reader", "enable.auto.commit": False, "auto.offset.reset": "error"})
        self._consumer.assign([TopicPartition(TOPIC, index, 0) for index in range(len(CODECS))])
        self.counts = [0] * len(CODECS)
        self.close = self._consumer.close

    def step(self):
        for record in self._consumer.consume(RECORDS_PER_STEP * len(CODECS), 0.01):
            assert record.error() is None, record.error()
            offset = self.counts[record.partition()]
            assert (record.offset(), record.value()) == (offset, value_at(offset))
            self.counts[record.partition()] += 1

    def read_up_to(self, counts):
        deadline = Deadline(WAIT_S)
        while self.counts != counts:
            assert deadline.is_ahead, f"read {self.counts} of {counts}"
            self.step()


class Load:
    def __init__(self, settings, reader):
        self._failures, self._reader, self.counts = [], reader, [0] * len(CODECS)
        options = {"enable.idempotence": True, "delivery.report.only.error": True, "on_delivery": self._on_failure, "linger.ms": 20}
        self._producers = [Producer(settings | options | {"compression.type": codec}) for codec in CODECS]

    def _on_failure(self, error, record):
        self._failures.append(error)

    def run(self, count, condition=lambda: True):
        """Produce until every partition has delivered `count` new records and `condition` holds."""
        deadline, goals = Deadline(WAIT_S), [sent + count for sent in self.counts]
        while any(read < goal for read, goal in zip(self._reader.counts, goals, strict=True)) or not condition():
            assert deadline.is_ahead, f"read {self._reader.counts} of {goals}"
            assert not self._failures
            for index, producer in enumerate(self._producers):
                if self.counts[index] - self._reader.counts[index] < RECORDS_PER_PHASE:
                    for offset in range(self.counts[index], self.counts[index] + RECORDS_PER_STEP):
                        producer.produce(TOPIC, value_at(offset), partition=index)
                    self.counts[index] += RECORDS_PER_STEP
                producer.poll(0)
            self._reader.step()

    def flush(self):
        assert sum(producer.flush(WAIT_S) for producer in self._producers) == 0
        assert not self._failures


def is_in_sync(admin):
    partitions = admin.list_topics(TOPIC, timeout=WAIT_S).topics[TOPIC].partitions
    return [len(partition.isrs) for partition in partitions.values()] == [3] * len(CODECS)


def run(directory, rounds, seed):
    """Returns the number of records, and the worker tasks by pool."""
    rng, authority, ports = random.Random(seed), Authority(), {node_id: free_port() for node_id in (1, 2, 3)}
    keystore, truststore = authority.issue().write(directory / "own.pem"), authority.write(directory / "ca.pem")
    with ExitStack() as stack:
        nodes = [stack.enter_context(closing(TlsNode(directory, node_id, ports, keystore, truststore))) for node_id in ports]
        settings = {"bootstrap.servers": ",".join(node.address for node in nodes), "log_level": 0, "reconnect.backoff.max.ms": 200}
        settings |= {"security.protocol": "SSL", "ssl.ca.location": truststore}
        settings |= {"ssl.certificate.location": keystore, "ssl.key.location": keystore}
        for node in nodes:
            node.start()
        admin = AdminClient(settings)
        wait_until(lambda: len(admin.list_topics(timeout=WAIT_S).brokers) == len(nodes), "three brokers")
        admin.create_topics([NewTopic(TOPIC, len(CODECS), 3)])[TOPIC].result()
        wait_until(lambda: is_in_sync(admin), "the topic")
        load, tasks = Load(settings, stack.enter_context(closing(Reader(settings)))), Counter()
        for number in range(rounds):
            load.run(rng.randrange(RECORDS_PER_PHASE) + 1)
            node = rng.choice(nodes)
            node.kill()
            load.run(RECORDS_PER_PHASE)
            tasks |= sum((other.tasks_by_pool() for other in nodes if other is not node), Counter())
            node.start()
            load.run(1, lambda: is_in_sync(admin))
            print(f"round {number + 1}: {sum(load.counts)} records", flush=True)
        load.flush()
        stack.enter_context(closing(Reader(settings))).read_up_to(load.counts)
        for node in nodes:
            assert "Traceback" not in node.log_text(), node.log_tail()
    return sum(load.counts), tasks


if __name__ == "__main__":
    chosen = int(sys.argv[2]) if len(sys.argv) > 2 else random.randrange(1 << 32)
    print(f"seed {chosen}", flush=True)
    with tempfile.TemporaryDirectory() as temporary:
        print("{} records acknowledged and read back; worker tasks: {}".format(*run(Path(temporary), int(sys.argv[1]), chosen)))
