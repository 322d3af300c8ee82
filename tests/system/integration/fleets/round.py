"""Runs seeds of one round on one cluster: it injects each fault while the fleets follow their plans, and then waits for them to recover."""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Sequence
from contextlib import AsyncExitStack, closing, suppress
from pathlib import Path
from typing import Final

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer
from confluent_kafka import TopicPartition as AssignedPartition

from odradek.client import Acl, AclOperation, Admin, ClientError, PatternType, ResourceKind, ScramMechanism, TopicPartition
from tests.support.polling import until
from tests.support.runnable_clock import RunnableClock
from tests.system.integration.fleets.cluster import NODES_COUNT, WORKER, WORKER_PASSWORD, Cluster
from tests.system.integration.fleets.fleet import Fleet, set_quota
from tests.system.integration.fleets.hosts import Host
from tests.system.integration.fleets.plan import COORDINATOR, LIBRARIES, MARGIN_S, Fault, faults_of, round_of
from tests.system.integration.node_process import NodeProcess

OFFSETS_TOPIC: Final = "__consumer_offsets"
WRITE_EVERY_S: Final = 0.5
JOBS_PER_WRITE: Final = 3
CLUSTER_S_MAX: Final = 240
PRODUCER_ID: Final = "jobs"
# Less than the dead letters need, so the brokers' own writes must be exempt.
DEFAULT_PRODUCE_RATE: Final = 10.0


class Round:
    def __init__(self, seeds: Sequence[int], cluster: Cluster, directory: Path, faults_count: int | None = None) -> None:
        (number,) = {round_of(seed) for seed in seeds}
        self._seeds = seeds
        self._faults = faults_of(number)[:faults_count]
        self._cluster = cluster
        self._directory = directory
        self._hosts: dict[str, Host] = {}
        self._fleets: list[Fleet] = []
        self._is_writing = False

    async def run(self) -> list[Fleet]:
        cluster = self._cluster
        librdkafka = {"bootstrap.servers": cluster.bootstrap, "log_level": 0, **cluster.admin_settings("ssl.ca.location")}
        async with AsyncExitStack() as stack:
            clock = stack.enter_context(RunnableClock(os.getpid()))
            admin_settings = {"default.api.timeout.ms": CLUSTER_S_MAX * 1_000, **cluster.admin_settings()}
            self._admin = await stack.enter_async_context(Admin(cluster.bootstrap, admin_settings))
            await until(self._has_all_brokers, "three brokers", timeout_s=CLUSTER_S_MAX)
            await self._prepare_access()
            for library in LIBRARIES:
                host = Host(library, cluster.bootstrap, cluster.worker_environment(), self._directory)
                self._hosts[library] = await stack.enter_async_context(host)
            producer = Producer(librdkafka | {"client.id": PRODUCER_ID, "enable.idempotence": True, "reconnect.backoff.max.ms": 500})
            self._fleets = [Fleet(seed, self._admin, producer, self._hosts, clock) for seed in self._seeds]
            for fleet in self._fleets:
                await fleet.create(has_backoff=not cluster.is_kafka)
            await until(self._is_in_sync, "the topics", timeout_s=CLUSTER_S_MAX)
            dead_letters = stack.enter_context(closing(Consumer(librdkafka | {"group.id": "dlq", "enable.auto.commit": False})))
            async with asyncio.TaskGroup() as group:
                background = [group.create_task(host.read_events()) for host in self._hosts.values()]
                background.append(group.create_task(self._exchange_jobs(producer, dead_letters)))
                await self._run_episodes()
                for task in background:
                    task.cancel()
        return self._fleets

    @property
    def _sound_fleets(self) -> list[Fleet]:
        return [fleet for fleet in self._fleets if fleet.failure is None]

    async def _prepare_access(self) -> None:
        if self._cluster.is_secured:
            await self._admin.users.set_password(WORKER, WORKER_PASSWORD, mechanism=ScramMechanism.SHA_256)
            reading = {"name": "fleet-", "pattern": PatternType.PREFIXED, "principal": f"User:{WORKER}", "operation": AclOperation.READ}
            await self._admin.acls.create([Acl(resource=kind, **reading) for kind in (ResourceKind.TOPIC, ResourceKind.GROUP)])

    async def _set_default_quota(self, rate: float | None) -> None:
        """Limit every producer but that of the jobs, or with None remove the limit."""
        for client_id, value in ((PRODUCER_ID, None if rate is None else 1e9), (None, rate)):
            await set_quota(self._admin, client_id, "producer_byte_rate", value)

    async def _exchange_jobs(self, producer: Producer, dead_letters: Consumer) -> None:
        """Write jobs during the episodes, and read the DLQs."""
        by_topic = {fleet.dead_letter_topic: fleet for fleet in self._fleets if fleet.plan.is_share}
        dead_letters.assign([AssignedPartition(topic, 0, OFFSET_BEGINNING) for topic in by_topic])
        while True:
            if self._is_writing:
                for fleet in self._sound_fleets * JOBS_PER_WRITE:
                    fleet.jobs.write_random()
            producer.poll(0)
            for message in dead_letters.consume(1_000, 0):
                if message.error() is None:
                    delivery_count = int(dict(message.headers())["__dlq.errors.delivery.count"])
                    by_topic[message.topic()].jobs.on_dead_letter((message.key() or b"").decode(), delivery_count)
            await asyncio.sleep(WRITE_EVERY_S)

    async def _run_episodes(self) -> None:
        for fleet in self._fleets:
            await fleet.follow([(0, start) for start in fleet.plan.first_members], time.monotonic())
        await asyncio.gather(*(fleet.recover("the start") for fleet in self._fleets))
        for index, fault in enumerate(self._faults):
            await self._restore_leaders()
            # A node with any quota takes other code paths, so the default quota exists only during one episode.
            has_default_quota = index == 1 and not self._cluster.is_kafka
            if has_default_quota:
                await self._set_default_quota(DEFAULT_PRODUCE_RATE)
            target = await self._target_of(fault)
            fault_at_s = time.monotonic() + MARGIN_S
            self._is_writing = True
            steps = [fleet.follow(fleet.plan.episodes[index], fault_at_s) for fleet in self._sound_fleets]
            await asyncio.gather(self._inject(fault, target, fault_at_s), *steps)
            await until(self._is_in_sync, "full ISRs", timeout_s=CLUSTER_S_MAX)
            self._is_writing = False
            await asyncio.gather(*(fleet.recover(f"fault {index + 1}, {fault}") for fleet in self._sound_fleets))
            if has_default_quota:
                await self._set_default_quota(None)

    async def _target_of(self, fault: Fault) -> Host | NodeProcess:
        if fault.target in self._hosts:
            return self._hosts[fault.target]
        described = await self._admin.describe_topics([OFFSETS_TOPIC])
        offsets = described.partition(TopicPartition(OFFSETS_TOPIC, 0))
        followers = [node_id for node_id in offsets.replica_ids if node_id != offsets.leader_id]
        node_id = offsets.leader_id if fault.target == COORDINATOR else followers[0]
        return self._cluster.nodes[described.brokers[node_id].address.port]

    async def _inject(self, fault: Fault, target: Host | NodeProcess, at_s: float) -> None:
        await asyncio.sleep(at_s - time.monotonic())
        print(f"  {time.strftime('%H:%M:%S')} {fault}", flush=True)
        if fault.is_kill:
            assert isinstance(target, NodeProcess)
            target.kill()
            await asyncio.sleep(fault.duration_s)
            starts_count = self._cluster.starts_count(target)
            target.start()
            await until(lambda: self._cluster.starts_count(target) > starts_count, "the restart", timeout_s=CLUSTER_S_MAX)
        else:
            target.freeze()
            await asyncio.sleep(fault.duration_s)
            target.thaw()

    async def _has_all_brokers(self) -> bool:
        assert all(node.is_running for node in self._cluster.nodes.values()), f"a node has exited: see {self._directory}"
        with suppress(ClientError, TimeoutError):
            async with asyncio.timeout(MARGIN_S):
                return len((await self._admin.describe_cluster()).brokers) == NODES_COUNT
        return False

    async def _is_in_sync(self) -> bool:
        if not await self._has_all_brokers():
            return False
        topics = (await self._admin.describe_topics(None)).topics.values()
        return all(len(partition.in_sync_ids) == NODES_COUNT for topic in topics for partition in topic.partitions.values())

    async def _restore_leaders(self) -> None:
        """Without this, a node that was killed or fenced would lead no partition during the remaining faults."""
        topics = (await self._admin.describe_topics(None)).topics.values()
        partitions = [TopicPartition(topic.name, index) for topic in topics for index in topic.partitions]
        await self._admin.elect_leaders(partitions)
        await until(self._is_in_sync, "full ISRs", timeout_s=CLUSTER_S_MAX)
