"""Two nodes get the same generated requests, ACLs and quotas. One has its fast paths, and the other only its guarded handlers."""

import asyncio
import random
from collections import Counter

import pytest

from odradek.base.identifiers import Uuid
from odradek.broker import assembly, foundation
from odradek.broker.access.permissions import Access
from odradek.broker.handlers import guard
from odradek.config.broker.security_settings import STANDARD_AUTHORIZER
from odradek.protocol import api_keys, apis
from odradek.protocol.messages import add_partitions_to_txn as add
from odradek.protocol.messages import alter_client_quotas as quotas
from odradek.protocol.messages import initialize_share_group_state as initialize
from odradek.protocol.messages import list_offsets, offset_commit
from odradek.protocol.messages import read_share_group_state as read
from odradek.protocol.messages import write_share_group_state as write
from odradek.protocol.messages import write_txn_markers as markers
from odradek.protocol.messages.create_acls import AclCreation, CreateAclsRequest
from odradek.protocol.messages.create_topics import CreatableTopic, CreateTopicsRequest
from odradek.protocol.messages.delete_acls import DeleteAclsFilter, DeleteAclsRequest
from odradek.protocol.messages.end_txn import EndTxnRequest
from odradek.protocol.messages.find_coordinator import FindCoordinatorRequest
from odradek.protocol.messages.init_producer_id import InitProducerIdRequest
from odradek.protocol.messages.offset_fetch import OffsetFetchRequest, OffsetFetchRequestGroup
from odradek.security.acl import CLUSTER_NAME, AclOperation, PatternType, Permission, ResourceKind
from odradek.security.authorizer import Authorizer
from tests.sampling import random_seed
from tests.simulator.machine.world import World

FAST_APIS = (
    api_keys.OFFSET_COMMIT,
    api_keys.OFFSET_FETCH,
    api_keys.LIST_OFFSETS,
    api_keys.ADD_PARTITIONS_TO_TXN,
    api_keys.END_TXN,
    api_keys.WRITE_TXN_MARKERS,
    api_keys.WRITE_SHARE_GROUP_STATE,
)
STEPS_COUNT = 800
TOPICS = ("orders", "orders-eu", "payments")
GROUPS = ("billing", "billing-eu")
TRANSACTIONAL_IDS = ("copier", "copier-eu")
NAMES = {ResourceKind.TOPIC: TOPICS, ResourceKind.GROUP: GROUPS, ResourceKind.TRANSACTIONAL_ID: TRANSACTIONAL_IDS}
HOSTS = ("10.0.0.1", "10.0.0.2")
ADMIN_HOST = "10.0.0.9"
SETTINGS = {
    "authorizer.class.name": STANDARD_AUTHORIZER,
    "allow.everyone.if.no.acl.found": "true",
    **dict.fromkeys(("offsets.topic.num.partitions", "transaction.state.log.num.partitions"), "1"),
    **dict.fromkeys(("transaction.state.log.replication.factor", "transaction.state.log.min.isr"), "1"),
    **{f"share.coordinator.state.topic.{name}": "1" for name in ("num.partitions", "replication.factor", "min.isr")},
}


class Run:
    """One node. `transcript` has each request's response and audited decisions."""

    def __init__(self, seed):
        self.rng = random.Random(seed)
        self.world = World(seed=1)
        self.node = self.world.node("node-1", SETTINGS)
        self.clients = {host: self.world.client(host, self.node) for host in (*HOSTS, ADMIN_HOST)}
        self.topic_ids, self.producers, self.acls = {}, {}, []
        self.events, self.transcript = [], []
        self.sent_counts, self.handled_counts = Counter(), Counter()

    def access(self, *settings):
        access = Access(*settings)
        access.on_event = self.events.append
        return access

    async def request(self, request, version, host=ADMIN_HOST):
        self.sent_counts[request.API_KEY] += 1
        return await self.clients[host].request(request, apis.response_type(request.API_KEY), version)

    async def play(self):
        await self.node.start()
        await self.prepare()
        for _ in range(STEPS_COUNT):
            roll = self.rng.random()
            if roll < 0.08:
                await self.change_acls()
            elif roll < 0.1:
                await self.change_quotas()
            else:
                await self.compare_request()
        for group in GROUPS:
            self.transcript.append(await self.request(OffsetFetchRequest(group_id=group, topics=None), 7))
        for topic_id in self.topic_ids.values():
            partitions = [read.PartitionData(index, 5) for index in range(2)]
            self.transcript.append(
                await self.request(read.ReadShareGroupStateRequest("jobs", [read.ReadStateData(topic_id, partitions)]), 0)
            )

    async def prepare(self):
        created = await self.request(CreateTopicsRequest([CreatableTopic(name, 2, 1) for name in TOPICS], timeout_ms=5_000), 7)
        self.topic_ids = {topic.name: topic.topic_id for topic in created.topics}
        for key_type, key in enumerate(("billing", "copier", "jobs:AAAAAAAAAAAAAAAAAAAAAQ:0")):
            await self.request(FindCoordinatorRequest(key_type=key_type, coordinator_keys=[key]), 6)
        await asyncio.sleep(2)
        for name in TRANSACTIONAL_IDS:
            response = await self.request(InitProducerIdRequest(name, 900_000), 4)
            assert response.error_code == 0
            self.producers[name] = (response.producer_id, response.producer_epoch)
        partitions = [initialize.PartitionData(index, 1, 0) for index in range(2)]
        topics = [initialize.InitializeStateData(topic_id, partitions) for topic_id in self.topic_ids.values()]
        await self.request(initialize.InitializeShareGroupStateRequest("jobs", topics), 0)
        topics = [
            read.ReadStateData(topic_id, [read.PartitionData(0, 1), read.PartitionData(1, 1)]) for topic_id in self.topic_ids.values()
        ]
        await self.request(read.ReadShareGroupStateRequest("jobs", topics), 0)
        everybody = (ResourceKind.CLUSTER, CLUSTER_NAME, PatternType.LITERAL, "User:*", "*", AclOperation.ALL, Permission.ALLOW)
        await self.request(CreateAclsRequest([AclCreation(*everybody)]), 3)

    async def change_acls(self):
        rng = self.rng
        if len(self.acls) > rng.randrange(6):
            await self.request(DeleteAclsRequest([DeleteAclsFilter(*self.acls.pop(rng.randrange(len(self.acls))))]), 3)
            return
        if rng.random() < 0.25:
            operation = rng.choice([AclOperation.ALTER, AclOperation.CLUSTER_ACTION, AclOperation.ALL])
            acl = (ResourceKind.CLUSTER, CLUSTER_NAME, PatternType.LITERAL, "User:*", rng.choice(HOSTS), operation, Permission.DENY)
        else:
            resource = rng.choice(list(NAMES))
            acl = (
                resource,
                rng.choice(NAMES[resource]),
                rng.choice([PatternType.LITERAL, PatternType.PREFIXED]),
                rng.choice(["User:ANONYMOUS", "User:*", "User:anna"]),
                rng.choice([*HOSTS, "*"]),
                rng.choice([AclOperation.READ, AclOperation.WRITE, AclOperation.DESCRIBE, AclOperation.ALL]),
                rng.choice([Permission.ALLOW, Permission.ALLOW, Permission.DENY]),
            )
        self.acls.append(acl)
        assert (await self.request(CreateAclsRequest([AclCreation(*acl)]), 3)).results[0].error_code == 0

    async def change_quotas(self):
        """The request quota measures real time, so it is either never reached or always exceeded by more than its cap."""
        limit = self.rng.choice([None, 1e9, 1e-9])
        change = quotas.OpData("request_percentage", limit or 0.0, remove=limit is None)
        response = await self.request(
            quotas.AlterClientQuotasRequest(
                [quotas.AlterClientQuotasRequestEntryData([quotas.AlterClientQuotasRequestEntityData("user", None)], [change])]
            ),
            1,
        )
        assert response.entries[0].error_code == 0

    async def compare_request(self):
        # The node applies the last change, and writes the last transaction's markers.
        await asyncio.sleep(0.05)
        make = self.rng.choice(
            [self.commit, self.fetch_offsets, self.list_offsets, self.add, self.add_for_broker, self.end, self.markers, self.write_state]
        )
        request, version = make()
        host = self.rng.choice(HOSTS)
        self.events.clear()
        response = await self.request(request, version, host)
        if isinstance(request, EndTxnRequest) and response.producer_id >= 0:
            self.producers[request.transactional_id] = (response.producer_id, response.producer_epoch)
        authorizer = Authorizer([entry.as_acl() for entry in self.node.image.acls.entries.values()], is_open_without_entries=True)
        decisions = []
        for event in self.events:
            if event.identity.host == host:
                current = authorizer.verdict("User:ANONYMOUS", host, event.operation, event.resource, event.name)
                assert (event.verdict.is_allowed, event.verdict.reason) == (current.is_allowed, current.reason), "a stale decision"
                decisions.append((event.client_id, event.api, event.operation, event.resource, event.name, event.verdict))
        assert decisions
        self.transcript.append((request, version, response, decisions))

    def topics(self):
        """Pairs of a name and partitions. A few are unknown, repeated or empty."""
        rng = self.rng
        topics = [(name, rng.sample([0, 1], rng.randint(1, 2))) for name in rng.sample(TOPICS, rng.randint(1, 2))]
        if rng.random() < 0.15:
            topics.append(
                rng.choice([("missing", [0]), ("orders", [7]), ("orders", [0, 0]), ("payments", []), ("__consumer_offsets", [0])])
            )
        return topics

    def topic_id(self, name):
        return self.topic_ids.get(name, Uuid(b"\x07" * 16))

    def producer(self):
        name = self.rng.choice(TRANSACTIONAL_IDS)
        producer_id, epoch = self.producers[name]
        return name, producer_id, epoch + (self.rng.random() < 0.1)

    def commit(self):
        version = self.rng.randint(2, 10)
        topics = []
        for name, indexes in self.topics():
            partitions = [
                offset_commit.OffsetCommitRequestPartition(index, self.rng.randrange(100), 3, self.rng.choice(["", "né"]))
                for index in indexes
            ]
            topics.append(offset_commit.OffsetCommitRequestTopic(name, self.topic_id(name), partitions))
        return offset_commit.OffsetCommitRequest(group_id=self.rng.choice(GROUPS), topics=topics), version

    def fetch_offsets(self):
        version = self.rng.randint(2, 10)
        groups = self.rng.choices([*GROUPS, "missing"], k=self.rng.randint(1, 2))
        is_stable = version >= 7 and self.rng.random() < 0.5
        if version < 8:
            return OffsetFetchRequest(group_id=groups[0], topics=None, require_stable=is_stable), version
        return OffsetFetchRequest(
            groups=[OffsetFetchRequestGroup(group, topics=None) for group in groups], require_stable=is_stable
        ), version

    def list_offsets(self):
        timestamp = self.rng.choice([-1, -1, -2, 0])
        topics = [
            list_offsets.ListOffsetsTopic(name, [list_offsets.ListOffsetsPartition(index, timestamp=timestamp) for index in indexes])
            for name, indexes in self.topics()
        ]
        return list_offsets.ListOffsetsRequest(replica_id=-1, topics=topics), self.rng.randint(1, 11)

    def add(self):
        topics = [add.AddPartitionsToTxnTopic(*topic) for topic in self.topics()]
        return add.AddPartitionsToTxnRequest([], *self.producer(), topics), self.rng.randint(0, 3)

    def add_for_broker(self):
        transactions = [
            add.AddPartitionsToTxnTransaction(
                name, *rest, self.rng.random() < 0.5, [add.AddPartitionsToTxnTopic(*it) for it in self.topics()]
            )
            for name, *rest in {producer[0]: producer for producer in (self.producer(), self.producer())}.values()
        ]
        return add.AddPartitionsToTxnRequest(transactions), self.rng.randint(4, 5)

    def end(self):
        return EndTxnRequest(*self.producer(), self.rng.random() < 0.5), self.rng.randint(0, 5)

    def markers(self):
        rng = self.rng
        listed = []
        for _ in range(rng.randint(1, 2)):
            topics = [markers.WritableTxnMarkerTopic(*topic) for topic in self.topics()]
            epoch, coordinator_epoch = rng.choice([-1, 2, 3, 3, 3, 3]), rng.choice([0, 1, 1])
            listed.append(
                markers.WritableTxnMarker(
                    rng.randrange(5000, 5008), epoch, rng.random() < 0.5, topics, coordinator_epoch, rng.choice([0, 2])
                )
            )
        return markers.WriteTxnMarkersRequest(listed), rng.randint(1, 2)

    def write_state(self):
        rng = self.rng
        topics = []
        for name, indexes in self.topics():
            batches = [write.StateBatch(first, first + 3, rng.choice([0, 2, 4]), rng.randint(1, 3)) for first in rng.sample(range(40), 2)]
            partitions = [
                write.PartitionData(index, rng.choice([0, 1, 1]), 1, rng.randrange(9), rng.randrange(9), batches) for index in indexes
            ]
            topics.append(write.WriteStateData(self.topic_id(name), partitions))
        return write.WriteShareGroupStateRequest(rng.choice(["jobs"] * 8 + ["other", ""]), topics), rng.randint(0, 1)


def played(seed, *, has_fast_paths):
    run = Run(seed)
    frame_paths, guarded = assembly.frame_paths, guard.guarded

    def chosen_paths(*arguments):
        return {key: path for key, path in frame_paths(*arguments).items() if has_fast_paths or key not in FAST_APIS}

    def counted(access, api_key, handler):
        handle = guarded(access, api_key, handler)

        def count(*arguments):
            run.handled_counts[api_key] += 1
            return handle(*arguments)

        return count

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(assembly, "frame_paths", chosen_paths)
        patch.setattr(guard, "guarded", counted)
        patch.setattr(foundation, "Access", run.access)
        run.world.run(run.play())
    assert run.world.mistakes == []
    return run


def test_fast_paths_give_the_responses_throttle_times_and_audited_decisions_of_the_handlers():
    seed = random_seed()
    print("seed", seed)

    fast, handled = played(seed, has_fast_paths=True), played(seed, has_fast_paths=False)

    for fast_step, handled_step in zip(fast.transcript, handled.transcript, strict=True):
        assert fast_step == handled_step
    for key in FAST_APIS:
        assert fast.sent_counts[key] - fast.handled_counts[key] > 0, f"no request took the fast path of {apis.api_of(key).name}"
        assert handled.handled_counts[key] == handled.sent_counts[key]
