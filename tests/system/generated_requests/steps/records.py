"""Produce, fetch and the other requests to a partition's leader."""

from collections import Counter

from odradek.records.builder import encode_batch
from odradek.records.compression import Codec
from odradek.records.record import Record
from tests.system.generated_requests.messages import YESTERDAY_MS, errors_in
from tests.system.generated_requests.sequence import Generator, step
from tests.system.generated_requests.steps.configs import TOPIC, set_config

LARGE = 1_000_000
LATEST, EARLIEST, MAX_TIMESTAMP, EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING_UPLOAD = range(-1, -7, -1)
TOPIC_CONFIGS = {
    "cleanup.policy": ("compact", "delete", "compact,delete"),
    "compression.type": ("producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"),
    "max.message.bytes": ("1000", "100000"),
    "message.timestamp.before.max.ms": ("1000", "999999999", "999999999"),
    "message.timestamp.type": ("CreateTime", "LogAppendTime"),
    "min.insync.replicas": ("1", "2", "3"),
}


def random_batch(sequence):
    records = [
        Record(
            timestamp=YESTERDAY_MS + sequence.random.randrange(100),
            key=sequence.mostly(b"key", None, b""),
            value=sequence.mostly(sequence.random.randbytes(3), None, b"", sequence.random.randbytes(1500)),
            headers=sequence.mostly((), [("é", b"x"), ("", None)]),
        )
        for _ in range(sequence.pick(1, 2, 5))
    ]
    return {"records": records, "compression": sequence.pick(Codec.NONE, sequence.pick(*Codec))}


def produce_request(sequence, name, records_by_index):
    partitions = [{"index": index, "records": records} for index, records in records_by_index.items()]
    topic = {"name": name, "topic_id": sequence.topic_id(name), "partition_data": partitions}
    return {"acks": -1, "timeout_ms": 30_000, "topic_data": [topic]}


def _mark_later_transactions(response):
    for partition in (partition for topic in response.responses for partition in topic.partitions):
        for aborted in partition.aborted_transactions or ():
            aborted["is_after_records"] = not partition.records or aborted.first_offset > partition.records[-1].base_offset


class PartitionRequests(Generator):
    def target(self):
        """Return a topic, some of its partitions, and usually the leader of the first."""
        name = self.sequence.topic()
        indexes = self.sequence.indexes(name)
        node = self.sequence.leader(name, indexes[0])[0]
        indexes = self.mostly([index for index in indexes if self.sequence.leader(name, index)[0] == node], indexes)
        return name, indexes, self.sequence.mostly_to(node)

    def leader_epoch(self, name, index):
        epoch = self.sequence.leader(name, index)[1]
        return self.mostly(self.pick(-1, epoch), epoch - 1, epoch + 1)


class Writes(PartitionRequests):
    async def set_up(self):
        self._producer, self._epoch, self._sent = None, 0, []
        self._next_sequence = Counter()

    @step(10)
    async def produce(self):
        name, indexes, node = self.target()
        batch = random_batch(self.sequence)
        encoded = encode_batch(**batch)
        invalid = ([batch, batch], b"", encoded[:-1], encoded[:-1] + bytes([encoded[-1] ^ 1]), [batch | {"base_offset": 5}])
        request = produce_request(self.sequence, name, {index: self.mostly([batch], *invalid) for index in indexes})
        # With followers, acks=1 would leave the high watermark to timing.
        acks = self.pick(-1, 1) if len(self.sequence.cluster.brokers) == 1 else -1
        await self.send("Produce", request | {"acks": self.mostly(acks, acks, 2)}, node)

    @step(8)
    async def produce_idempotently(self):
        if self._producer is None:
            response = await self.send("InitProducerId", {"transactional_id": None})
            if response.error_code:
                return
            self._producer = response.producer_id
        if self._sent and self.chance(0.2):
            name, index, batch = self.pick(*self._sent[-8:])
            request = produce_request(self.sequence, name, {index: [batch]})
            await self.send("Produce", request, self.sequence.leader(name, index)[0], situations=["repeated batch"])
            return
        name, (index, *_), node = self.target()
        self._epoch += self.chance(0.05)
        key = (self.sequence.topic_id(name), index, self._epoch)
        first = self.mostly(self._next_sequence[key], 0, 50, 2**31 - 1)
        batch = random_batch(self.sequence) | {"producer_id": self._producer, "producer_epoch": self._epoch, "base_sequence": first}
        is_repeated = any((name, index, first) == (*partition, sent["base_sequence"]) for *partition, sent in self._sent)
        request = produce_request(self.sequence, name, {index: [batch]})
        if not errors_in(await self.send("Produce", request, node, situations=["repeated batch"] * is_repeated)):
            self._next_sequence[key] = (first + len(batch["records"])) % 2**31
            self._sent.append((name, index, batch))

    @step(1)
    async def delete_records(self):
        name, indexes, node = self.target()
        self.sequence.situations.add("records deleted")
        partitions = [{"partition_index": index, "offset": self.mostly(self.pick(0, 1, 3, 6), -1, -2, 999)} for index in indexes]

        async def situations(_, odradek):
            if "REQUEST_TIMED_OUT" not in errors_in(odradek):
                return []
            (topic,) = (await self.sequence.clients[1].call("DescribeTopicPartitions", {"topics": [{"name": name}]})).topics
            return ["ELR member down"] * any(it.eligible_leader_replicas for it in topic.partitions if it.partition_index in indexes)

        request = {"topics": [{"name": name, "partitions": partitions}], "timeout_ms": 30_000}
        await self.send("DeleteRecords", request, node, situations=situations)
        if "transactions" in self.sequence.situations:
            await self.sequence.generators[Reads].check_state()

    @step(1)
    async def configure(self):
        name, topic = self.pick(*TOPIC_CONFIGS), self.sequence.topic()
        # Kafka would never elect a leader for an offline partition again.
        if name == "min.insync.replicas" and any(it.leader_id < 0 for it in self.sequence.partitions_of(topic)):
            return
        if name == "message.timestamp.type":
            self.sequence.situations.add("log append time")
        await set_config(self.sequence, TOPIC, topic, name, self.pick(*TOPIC_CONFIGS[name]))


class Reads(PartitionRequests):
    async def check_state(self):
        for name, topic in self.sequence.topics.items():
            for index in range(len(topic.partitions)):
                node = self.sequence.leader(name, index)[0]
                topics = [{"name": name, "partitions": [{"partition_index": index, "timestamp": EARLIEST}]}]
                start = (await self.query("ListOffsets", {"replica_id": -1, "topics": topics}, node)).topics[0].partitions[0].offset
                await self._fetch(name, [{"partition": index, "fetch_offset": max(start, 0), "partition_max_bytes": LARGE}], node)

    async def _fetch(self, name, partitions, node, max_bytes=LARGE):
        topics = [{"topic": name, "topic_id": self.sequence.topic_id(name), "partitions": partitions}]
        request = {"max_bytes": max_bytes, "isolation_level": self.pick(0, 1), "topics": topics}
        is_limited = min(max_bytes, *(partition["partition_max_bytes"] for partition in partitions)) < LARGE

        def situations(kafka, _):
            # Version 4 does not report the log start.
            is_below = any(
                it.last_stable_offset < (it.log_start_offset or -1) for topic in kafka.responses or () for it in topic.partitions
            )
            return ["read_committed with size limit"] * (is_limited and request["isolation_level"]) + ["below the log start"] * is_below

        await self.query("Fetch", request, node, view=_mark_later_transactions, situations=situations)

    @step(5)
    async def fetch(self):
        name, indexes, node = self.target()
        partitions = [
            {
                "partition": index,
                "current_leader_epoch": self.leader_epoch(name, index),
                "fetch_offset": self.mostly(self.pick(0, 0, 1, 2, 6), -1, 999),
                "last_fetched_epoch": self.mostly(-1, 0, 1, 9),
                "partition_max_bytes": self.pick(LARGE, LARGE, 1, 0),
            }
            for index in indexes
        ]
        await self._fetch(name, partitions, node, self.mostly(LARGE, 0, 1))

    @step(4)
    async def list_offsets(self):
        name, indexes, node = self.target()
        times = [LATEST, EARLIEST, YESTERDAY_MS + self.sequence.random.randrange(110)] * 2
        # Whether two writes get the same millisecond from the broker's clock depends on timing.
        if self.sequence.situations.isdisjoint({"transactions", "log append time"}):
            times.append(MAX_TIMESTAMP)
        timestamp = self.mostly(self.pick(*times), 0, EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING_UPLOAD, -7)
        partitions = [
            {"partition_index": it, "current_leader_epoch": self.leader_epoch(name, it), "timestamp": timestamp} for it in indexes
        ]
        topics = [{"name": name, "partitions": partitions * self.mostly(1, 2)}]
        await self.query("ListOffsets", {"replica_id": -1, "isolation_level": self.pick(0, 1), "topics": topics}, node)

    @step(1)
    async def offset_for_leader_epoch(self):
        name, indexes, node = self.target()
        partitions = [
            {"partition": index, "current_leader_epoch": self.leader_epoch(name, index), "leader_epoch": self.pick(-1, 0, 0, 1, 2, 9)}
            for index in indexes
        ]
        await self.query("OffsetForLeaderEpoch", {"replica_id": -1, "topics": [{"topic": name, "partitions": partitions}]}, node)

    @step(1)
    async def describe_producers(self):
        name, indexes, node = self.target()
        await self.query("DescribeProducers", {"topics": [{"name": name, "partition_indexes": indexes}]}, node)


class FetchSessions(PartitionRequests):
    """One incremental fetch session (KIP-227) for each broker."""

    async def set_up(self):
        self._sessions = {}
        self._version = self.version("Fetch", 7)

    @step(1)
    async def fetch(self):
        name, indexes, _ = self.target()
        # A follower's high watermark lags, and a session's fetch cannot be repeated.
        node = self.sequence.leader(name, indexes[0])[0]
        indexes = [index for index in indexes if self.sequence.leader(name, index)[0] == node]
        placement = {name: topic.partitions for name, topic in self.sequence.topics.items()}
        session_id, epoch, known_placement = self._sessions.get(node, (0, 0, placement))
        has_moved = placement != known_placement and len(self.sequence.cluster.brokers) > 1
        epoch = 0 if has_moved else self.mostly(epoch, -1, 0, epoch + 1)
        topic, request = {"topic": name, "topic_id": self.sequence.topic_id(name)}, {"session_id": session_id, "session_epoch": epoch}
        if epoch <= 0 or self.chance(0.5):
            partitions = [{"partition": index, "fetch_offset": self.pick(0, 0, 1, 5), "partition_max_bytes": LARGE} for index in indexes]
            request["topics"] = [topic | {"partitions": partitions}]
        elif self.chance(0.3):
            request["forgotten_topics_data"] = [topic | {"partitions": indexes}]
        response = await self.send("Fetch", request, node, self._version)
        self._sessions[node] = (response.session_id, epoch + 1 if response.session_id else 0, placement)
