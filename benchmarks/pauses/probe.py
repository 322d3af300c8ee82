"""The probe producer. It is a separate process, so that the client of the large requests cannot delay it.

It writes one record to each node in turn, with `acks=1`. Its topic has three replicas and one leader on each node, and it watches their
ISRs and leader epochs. For each line on its input, it prints what it has seen since the previous line.
"""

from __future__ import annotations

import gc
import json
import select
import subprocess
import sys
import time
from collections.abc import Iterable
from itertools import count, pairwise
from pathlib import Path

from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.load.request_frames import single_record_batch
from odradek.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic, MetadataResponse
from odradek.protocol.messages.produce import PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData
from tests.support.wire_client import WireClient

TOPIC = "probe"
INTERVAL_S = 0.005
ROUNDS_PER_ISR_CHECK = 20
TIMEOUT_S = 240
VERSION = 9


class Probe:
    """Controls the probe process. Partition `n` of its topic has its leader at the `n`th port."""

    def __init__(self, ports: Iterable[int], watched_port: int) -> None:
        command = [sys.executable, "-m", __name__, str(watched_port), *map(str, ports)]
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0, cwd=Path(__file__).parents[2])

    def take(self) -> tuple[float, int]:
        """The slowest write in milliseconds and the number of leader or ISR changes, since the last call."""
        self._process.stdin.write(b"\n")
        line = self._process.stdout.readline()
        if not line:
            raise NotMeasurable("the probe producer has exited")
        return tuple(json.loads(line))

    def close(self) -> None:
        self._process.kill()
        self._process.communicate()


def replica_state(response: MetadataResponse) -> list[tuple]:
    return sorted((it.partition_index, it.leader_id, it.leader_epoch, sorted(it.isr_nodes)) for it in response.topics[0].partitions)


def _write_ms(client: WireClient, partition: int, batch: bytes) -> float:
    topic = TopicProduceData(name=TOPIC, partition_data=[PartitionProduceData(partition, batch)])
    started_s = time.monotonic()
    client.request(ProduceRequest(acks=1, timeout_ms=TIMEOUT_S * 1000, topic_data=[topic]), ProduceResponse, VERSION)
    return (time.monotonic() - started_s) * 1000


def main() -> None:
    gc.disable()
    watched_port, *ports = [int(port) for port in sys.argv[1:]]
    clients = [WireClient("127.0.0.1", port, timeout_s=TIMEOUT_S) for port in ports]
    # The Metadata responses are read only once they have arrived, so that waiting for one hides no pause.
    watcher, query = WireClient("127.0.0.1", watched_port, timeout_s=TIMEOUT_S), MetadataRequest(topics=[MetadataRequestTopic(name=TOPIC)])
    state = replica_state(watcher.request(query, MetadataResponse, VERSION))
    batch, slowest_ms, states = single_record_batch(100), 0.0, [state]
    watcher.send(query, VERSION)
    for number in count():
        ready, _, _ = select.select([sys.stdin, watcher] if number % ROUNDS_PER_ISR_CHECK == 0 else [sys.stdin], [], [], INTERVAL_S)
        slowest_ms = max(slowest_ms, *(_write_ms(client, partition, batch) for partition, client in enumerate(clients)))
        # A report needs a response to a request that was sent after the case.
        for _ in range(2 if sys.stdin in ready else len(ready)):
            states.append(replica_state(watcher.receive(MetadataResponse, VERSION)))
            watcher.send(query, VERSION)
        if sys.stdin in ready:
            if not sys.stdin.readline():
                return
            print(json.dumps([slowest_ms, sum(before != after for before, after in pairwise(states))]), flush=True)
            slowest_ms, states = 0.0, states[-1:]


if __name__ == "__main__":
    main()
