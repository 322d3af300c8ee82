"""Produces with confluent-kafka's default settings while a broker is killed, and prints the longest pause between acknowledgements as JSON.

python -m benchmarks.load.failover ADDRESSES TOPIC PROCESS_ID
"""

from __future__ import annotations

import json
import os
import signal
import sys
import time
from itertools import pairwise
from typing import Final

from confluent_kafka import KafkaError, Producer

BEFORE_KILL_S: Final = 2.0
AFTER_KILL_S: Final = 1.0
INTERVAL_S: Final = 0.01
DELIVERY_SECONDS_MAX: Final = 60


def longest_pause_s(addresses: str, topic: str, process_id: int) -> float:
    """Send one record at a time, and kill the process in between.

    Raises:
        RuntimeError: a record was not acknowledged.
    """
    producer = Producer({"bootstrap.servers": addresses})
    errors: list[KafkaError | None] = []
    acknowledged_s: list[float] = []

    def send_for(seconds: float) -> None:
        until_s = time.monotonic() + seconds
        while time.monotonic() < until_s:
            time.sleep(INTERVAL_S)
            producer.produce(topic, bytes(100), partition=0, on_delivery=lambda error, _: errors.append(error))
            if producer.flush(DELIVERY_SECONDS_MAX) or errors[-1] is not None:
                raise RuntimeError(f"a record was not acknowledged: {errors[-1:]}")
            acknowledged_s.append(time.monotonic())

    send_for(BEFORE_KILL_S)
    del acknowledged_s[:-1]
    os.kill(process_id, signal.SIGKILL)
    send_for(AFTER_KILL_S)
    return max(later - earlier for earlier, later in pairwise(acknowledged_s))


if __name__ == "__main__":
    print(json.dumps({"pause_s": longest_pause_s(sys.argv[1], sys.argv[2], int(sys.argv[3]))}))
