"""What keeps the figures of each row from being better, as far as it is known."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

_CLIENT: Final = "the client: the node needs less than a quarter of a processor"
_ONE_PRODUCER: Final = "one request at a time; the slowest commits wait for the host to wake a processor"
_TEN_PRODUCERS: Final = "one thread, of which the kernel has two fifths; the slowest commits wait for the transaction of another producer"
_THREE_NODES: Final = "three nodes and the load share two processors"

LIMITS: Final[Mapping[str, str]] = {
    "killed-5gb": "importing modules; timed from when the disk has caught up with the load, which can take seconds more",
    "partitions-10000": "four `stat` calls and the objects of each log, 2.5 KB",
    "start": "importing modules: four fifths of the time",
    "idle": "the interpreter and its modules",
    "produce-16k": "one thread, of which the kernel has three fifths: writing to the page cache, waking the producer",
    "produce-1m": "two copies in the kernel on one thread",
    "produce-single": "one thread, of which the kernel has half",
    "produce-single-100": "two system calls a request, which every broker makes, and the load, which makes them too",
    "latency": "waking a processor that sleeps, with cold caches; the request itself is four system calls",
    "produce-flush": "the disk: one fsync of a log for all who wait",
    "recompress": "the codecs: usual batches are converted on the event loop, large ones in threads",
    "interpreted": "the interpreter",
    "fetch-1m": "the load, which copies every byte, and one thread; a sixth is owed to Reno on loopback, where Apache Kafka has BBR",
    "fetch-64k": "the kernel, above all waking the consumer; half is outside of it",
    "cold-history": "a producer waits while the loop sends a mebibyte; the history is read at two thirds of Apache Kafka's speed",
    "list-offsets": "one thread; this load is served from the frame, requests for a time go through the generated codec and a handler",
    "offset-for-leader-epoch": "the interpreter: the request goes through the generated codec and a handler",
    "group-classic": "waiting that the protocol asks for: `group.initial.rebalance.delay.ms`, waited for twice by Apache Kafka; heartbeats",
    "group-consumer": "waiting that the protocol asks for: a second between two assignments (`group.consumer.assignment.interval.ms`)",
    "commits-paced": "a batch for each commit; for p99, as for the latency of records",
    "commits": "one thread",
    "transactions-v1-1": _ONE_PRODUCER,
    "transactions-v1-10": _TEN_PRODUCERS,
    "transactions-v2-1": _ONE_PRODUCER,
    "transactions-v2-10": _TEN_PRODUCERS,
    "librdkafka-transactions": _CLIENT,
    "kafka-producer-perf-transactions": _CLIENT,
    "connections-idle": "what the node holds after the rows above: all modules, 1,000 groups, the logs of both coordinators",
    "connections-busy": "two system calls a request",
    "parked-fetches": "2 KB for a connection with its fetch",
    "librdkafka-produce": _CLIENT,
    "librdkafka-consume": _CLIENT,
    "kafka-producer-perf": _CLIENT,
    "kafka-consumer-perf": _CLIENT,
    "memory-after-load": "9 MiB stay of the 10,000 parked fetches above: Python gives memory back only in whole, empty mebibytes",
    "create-topics": "the event loop makes the logs before the response leaves, and others wait so long; Apache Kafka responds first",
    "metadata": "sending a response that is kept encoded",
    "cluster-idle": "three interpreters with their modules",
    "cluster-killed": "noticing that the process has ended, and one commit of the quorum",
    "cluster-killed-quorum": "the same, behind an election",
    "cluster-restarted": "three stops and starts, one after the other",
    "cluster-produce-16k": _THREE_NODES,
    "cluster-produce-1m": "the same, and every byte is written three times",
    "cluster-produce-single": _THREE_NODES,
    "cluster-latency": _THREE_NODES,
    "cluster-idle-partitions": "the periodic checks of all partitions; fetches read only the partition that changed",
    "tls-produce": "client and node share two processors, and each runs OpenSSL",
    "tls-fetch-1m": "OpenSSL, and the load, which has to decrypt as much with Python",
    "tls-fetch-64k": "the same, and the interpreter of the load",
}
