"""Runs the sequences of each seed in three rounds, with a cluster event between the rounds that all of them share."""

import asyncio
import contextlib
import signal
from itertools import count

from tests.system.generated_requests.clusters import INTERNAL_PARTITIONS, Cluster, poll
from tests.system.generated_requests.messages import APIS, errors_in
from tests.system.generated_requests.profiles import FIRST_HEARTBEATS, FIRST_QUERIES, PROFILES
from tests.system.generated_requests.report import Report
from tests.system.generated_requests.sequence import Diverged, Sequence
from tests.system.generated_requests.steps.configs import BROKER, DELETE, SET

STEPS_PER_ROUND = 25
INTERNAL_TOPICS = ("__consumer_offsets", "__transaction_state", "__share_group_state")
FEATURES = {"group.version": 1, "share.version": 2, "streams.version": 1, "transaction.version": 2}
CLUSTER_CONFIGS = {"message.max.bytes": "1000", "compression.type": "gzip", "log.message.timestamp.before.max.ms": "172800000"}
# A seed's event is the one at the seed modulo their number.
EVENTS = ("stop", "features", "kill", "configs")


class Comparison:
    def __init__(self, directory, program, size, report, *, has_authorizer):
        self._clusters = [Cluster(directory, it, size, has_authorizer=has_authorizer) for it in (None, program)]
        self._brokers = self._clusters[0].brokers
        self._directory = directory
        self._report = report
        self._operator = Sequence(self._clusters, report, "operator", {}, "operator")
        self._attempts = count()

    async def run(self, seeds, indexes, *, shrinks=False):
        """Run the sequences with these indexes of each seed."""
        try:
            await self._start(seeds[0])
            for seed in seeds:
                print(f"seed {seed} on {len(self._brokers)} brokers: {EVENTS[seed % len(EVENTS)]}", flush=True)
                await self._run_seed(seed, indexes)
                print(f"  so far: {dict(self._report.outcomes)}", flush=True)
                self._report.write_examples(self._directory)
            if shrinks:
                await asyncio.gather(*(self._shrink(cause) for cause in self._report.examples))
        finally:
            self._operator.close()
            for cluster in self._clusters:
                cluster.close()

    async def _on_both(self, action):
        await asyncio.gather(*(action(cluster) for cluster in self._clusters))

    async def _start(self, seed):
        await asyncio.gather(*(cluster.start(node) for cluster in self._clusters for node in self._brokers))
        await self._on_both(Cluster.wait_until_stable)
        if len(self._brokers) == 1:
            await self._send_first_requests(seed)
        await self._on_both(self._create_internal_topics)

    async def _send_first_requests(self, seed):
        heartbeat = list(FIRST_HEARTBEATS.items())[seed % len(FIRST_HEARTBEATS)]
        for api, request in (*FIRST_QUERIES.items(), heartbeat, ("Metadata", {"topics": None})):
            with contextlib.suppress(Diverged):
                await self._operator.send(api, request, version=APIS[api].version_max, situations=["before FindCoordinator"])

    async def _create_internal_topics(self, cluster):
        """Explicit assignments put each coordinator on the same broker in both clusters."""
        brokers = self._brokers
        assignments = [{"partition_index": it, "broker_ids": brokers[it:] + brokers[:it]} for it in range(INTERNAL_PARTITIONS)]
        for name in INTERNAL_TOPICS:
            configs = [{"name": "cleanup.policy", "value": "delete" if "share" in name else "compact"}]
            topic = {"name": name, "num_partitions": -1, "replication_factor": -1, "assignments": assignments, "configs": configs}
            await cluster.admin.call("CreateTopics", {"topics": [topic]})
        await cluster.wait_until_stable()

        async def has_producer_ids():
            return not errors_in([await cluster.admin.call("InitProducerId", {"transactional_id": None}, node) for node in brokers])

        await poll(has_producer_ids, f"{cluster.name} allocates no producer ids")

    async def _run_seed(self, seed, indexes):
        sequences = [Sequence(self._clusters, self._report, f"{seed}x{index}", PROFILES[index % len(PROFILES)]) for index in indexes]
        try:
            for number in range(3):
                if number:
                    event = await self._cause_event(seed, is_undone=number == 2)
                    self._report.events[event] += 1
                    for sequence in sequences:
                        sequence.note_event(event)
                steps = range(number * STEPS_PER_ROUND, (number + 1) * STEPS_PER_ROUND)
                await asyncio.gather(*(sequence.run(steps) for sequence in sequences))
        finally:
            for sequence in sequences:
                sequence.close()
        self._report.events.update("sequences ended early" if it.has_diverged else "sequences completed" for it in sequences)
        await self._on_both(self._clean_up)

    async def _cause_event(self, seed, *, is_undone):
        event = EVENTS[seed % len(EVENTS)]
        if event == "features":
            updates = [
                {
                    "feature": name,
                    "max_version_level": level if is_undone else self._lower_level(name, seed),
                    "upgrade_type": 1 if is_undone else 2,
                }
                for name, level in FEATURES.items()
            ]
            await self._operator.send("UpdateFeatures", {"feature_updates": updates}, version=2)
            return "features upgraded" if is_undone else "features downgraded"
        if event == "configs" or (is_undone and len(self._brokers) == 1):
            operation = DELETE if is_undone else SET
            configs = [{"name": name, "config_operation": operation, "value": value} for name, value in CLUSTER_CONFIGS.items()]
            await self._operator.send("IncrementalAlterConfigs", {"resources": [{"resource_type": BROKER, "configs": configs}]})
            return "cluster configs altered"
        node = self._brokers[seed % len(self._brokers)]
        if not is_undone:
            await self._on_both(lambda cluster: cluster.stop(node, signal.SIGKILL if event == "kill" else signal.SIGTERM))
        if is_undone or len(self._brokers) == 1:
            await self._on_both(lambda cluster: cluster.start(node))
        await self._on_both(Cluster.wait_until_stable)
        return "broker started" if is_undone else "broker killed" if event == "kill" else "broker stopped"

    @staticmethod
    def _lower_level(name, seed):
        """Share groups are disabled in every other event, and otherwise only lose their DLQ."""
        is_disabled = name == "share.version" and seed // len(EVENTS) % 2 == 0
        return 0 if is_disabled else FEATURES[name] - 1

    async def _clean_up(self, cluster):
        metadata = await cluster.admin.call("Metadata", {"topics": None})
        topics = [{"name": topic.name} for topic in metadata.topics if topic.name not in INTERNAL_TOPICS]
        await cluster.admin.call("DeleteTopics", {"topics": topics, "timeout_ms": 30_000})
        await cluster.admin.call("ElectLeaders", {"topic_partitions": None})
        await cluster.wait_until_stable()

    async def _shrink(self, cause):
        """Omit steps while the difference remains. An example that needs a cluster event stays as it is."""
        example = self._report.examples[cause]
        if not await self._reproduces(cause, example.steps):
            return
        for size in (16, 4, 1):
            for start in reversed(range(0, len(self._report.examples[cause].steps), size)):
                steps = self._report.examples[cause].steps
                await self._reproduces(cause, steps[:start] + steps[start + size :])

    async def _reproduces(self, cause, steps):
        original, report = self._report.examples[cause].sequence, Report()
        sequence = Sequence(self._clusters, report, original.seed, original.profile, f"s{original.seed}r{next(self._attempts)}")
        with contextlib.closing(sequence):
            await sequence.run(steps)
        if cause in report.examples:
            self._report.examples[cause] = report.examples[cause]
        return cause in report.examples
