"""One transactional id, whose producer uses either the original protocol or that of KIP-890, and sometimes misbehaves."""

from collections import Counter

from tests.system.generated_requests.clusters import LONG_MS
from tests.system.generated_requests.messages import errors_in
from tests.system.generated_requests.sequence import TRANSACTION, step
from tests.system.generated_requests.steps.groups import oversized_metadata, random_member, random_offsets
from tests.system.generated_requests.steps.records import PartitionRequests, produce_request, random_batch

# The versions that introduce transaction protocol 2.
SECOND_PROTOCOL = {"Produce": 12, "EndTxn": 5, "TxnOffsetCommit": 5}


class Transactions(PartitionRequests):
    def __init__(self, sequence):
        super().__init__(sequence)
        sequence.situations.add("transactions")
        self._id = f"{sequence.name}-transaction"
        self._producer, self._epoch = -1, -1
        self._is_second_protocol = self.chance(0.5)
        self._next_sequence = Counter()
        self._rejected = set()

    async def set_up(self):
        await self._call("InitProducerId", {"transactional_id": self._id, "transaction_timeout_ms": LONG_MS})

    async def check_state(self):
        await self.describe()

    def _version(self, api):
        return self.version(api, SECOND_PROTOCOL[api]) if self._is_second_protocol else self.version(api, 0, SECOND_PROTOCOL[api] - 1)

    def _identity(self):
        epoch = self.mostly(self._epoch, max(self._epoch - 1, 0), self._epoch + 1)
        return {"transactional_id": self._id, "producer_id": self._producer, "producer_epoch": epoch}

    def _any_identity(self):
        return self._identity() | self.mostly({}, {"producer_id": 0}, {"transactional_id": ""}, {"transactional_id": f"{self._id}-unknown"})

    async def _call(self, api, request, version=None):
        node = await self.sequence.coordinator(self._id, TRANSACTION)
        target = node if self._epoch < 0 else self.sequence.mostly_to(node)
        response = await self.send(api, request, target, version, situations=["commit"] * request.get("committed", False))
        if not response.error_code and isinstance(response.producer_id, str):
            self._producer, self._epoch = response.producer_id, response.producer_epoch

        async def is_complete(client):
            described = await client.call("DescribeTransactions", {"transactional_ids": [self._id]}, node)
            return not described.transaction_states[0].transaction_state.startswith("Prepare")

        if api in ("InitProducerId", "EndTxn"):
            await self.sequence.wait_until(is_complete, "the markers are written")

    @step(2)
    async def initialize(self):
        identity = self.pick(self._identity(), {"transactional_id": self.mostly(self._id, "")})
        await self._call("InitProducerId", identity | {"transaction_timeout_ms": self.mostly(LONG_MS, 0, -1, LONG_MS + 1)})

    async def _add_partitions(self, name, indexes, version):
        fields = self._any_identity() | {"topics": [{"name": name, "partitions": indexes}]}
        request = {f"v3_and_below_{field}": value for field, value in fields.items()}
        await self._call("AddPartitionsToTxn", request | {"transactions": [fields | {"verify_only": self.chance(0.5)}]}, version)

    @step(1)
    async def add_partitions(self):
        name, indexes, _ = self.target()
        await self._add_partitions(name, indexes, self.version("AddPartitionsToTxn"))

    @step(8)
    async def produce(self):
        name, (index, *_), node = self.target()
        if not self._is_second_protocol and self.chance(0.85):
            await self._add_partitions(name, [index], self.version("AddPartitionsToTxn", 0, 3))
        epoch = self._identity()["producer_epoch"]
        key = (self.sequence.topic_id(name), index, epoch)
        first = self.mostly(self._next_sequence[key], 0, 50)
        batch = random_batch(self.sequence) | {"producer_id": self._producer, "producer_epoch": epoch, "base_sequence": first}
        request = produce_request(self.sequence, name, {index: [batch | {"is_transactional": True}]}) | {"transactional_id": self._id}
        situations = ["next sequence after a rejected batch"] * (key[:2] in self._rejected and first == self._next_sequence[key] > 0)
        situations += ["no producer id"] * (self._producer == -1)
        if errors_in(await self.send("Produce", request, node, self._version("Produce"), situations=situations)):
            self._rejected.add(key[:2])
        else:
            self._next_sequence[key] = first + len(batch["records"])

    @step(3)
    async def commit_offsets(self):
        group, name = {"group_id": self.sequence.group}, self.sequence.topic()
        if not self._is_second_protocol and self.chance(0.85):
            await self._call("AddOffsetsToTxn", self._any_identity() | group)
        member = dict(zip(("member_id", "generation_id_or_member_epoch", "group_instance_id"), random_member(self.sequence), strict=True))
        topic = {"name": name, "topic_id": self.sequence.topic_id(name), "partitions": random_offsets(self.sequence, name)}
        request = self._identity() | group | member | {"topics": [topic]}
        node = await self.sequence.coordinator()
        await self.send("TxnOffsetCommit", request, node, self._version("TxnOffsetCommit"), situations=oversized_metadata)

    @step(5)
    async def end(self):
        request = self._any_identity() | {"committed": self.chance(0.6)}
        for _ in range(self.pick(1, 1, 1, 2)):
            await self._call("EndTxn", request, self._version("EndTxn"))

    @step(2)
    async def describe(self):
        request = {"transactional_ids": self.mostly([self._id], [""], [self._id, f"{self._id}-unknown"])}
        await self.query("DescribeTransactions", request, await self.sequence.coordinator(self._id, TRANSACTION))

    @step(1)
    async def list_transactions(self):
        request = {
            "state_filters": self.pick([], self.some(("Ongoing", "Empty", "CompleteCommit", "CompleteAbort", "ongoing", "Dead"), 3)),
            "producer_id_filters": [self._producer],
            "duration_filter": self.pick(-1, -1, LONG_MS),
            "transactional_id_pattern": self.pick(None, "", ".*transaction", "transaction", "("),
        }
        await self.query("ListTransactions", request, await self.sequence.coordinator(self._id, TRANSACTION))
