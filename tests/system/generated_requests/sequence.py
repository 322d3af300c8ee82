"""One sequence of requests, sent to both clusters in lockstep.

All its resources have names that start with its own, so many sequences share the clusters. Each step has a separate random seed, which
lets the shrinker omit steps.
"""

import asyncio
import inspect
import random
import traceback

from tests.system.generated_requests.clusters import poll
from tests.system.generated_requests.connections import Client
from tests.system.generated_requests.differences import Difference, compare
from tests.system.generated_requests.messages import APIS, UNKNOWN_TOPIC_ID, errors_in, versions_of

GROUP, TRANSACTION, SHARE = range(3)
# Both products apply some changes in the background, so a query is repeated before its difference counts.
QUERY_PAUSES_S = (0.05, 0.3, 1.5)


class Diverged(Exception):
    """The clusters may no longer have the same state, so the sequence ends."""


def step(weight):
    """Mark a generator's method as a step."""

    def mark(method):
        method.weight = weight
        return method

    return mark


class Generator:
    def __init__(self, sequence):
        self.sequence = sequence
        self.send, self.query, self.version = sequence.send, sequence.query, sequence.version
        self.pick, self.mostly, self.chance, self.some = sequence.pick, sequence.mostly, sequence.chance, sequence.some

    async def set_up(self):
        """Runs before the first step."""

    async def after_event(self):
        """Runs after each cluster event, before any `check_state`."""

    async def check_state(self):
        """Compares the visible state, before and after each cluster event and at the end."""


class Sequence:
    """`profile` maps generator classes to their shares of the steps."""

    def __init__(self, clusters, report, seed, profile, name=None):
        self.seed, self.profile = seed, profile
        self.name = name or f"s{seed}"
        self.cluster = clusters[0]
        self.clients = [Client(cluster) for cluster in clusters]
        self.random = random.Random(seed)
        self.group = f"{self.name}-group{self.mostly('', 'é😀', ' x')}"
        self.topic_names = [f"{self.name}-a", f"{self.name}-b"]
        # Kafka's metadata of the topics that exist, and the latest id of each name.
        self.topics, self.topic_ids = {}, {}
        # The latest (member id, epoch, instance id) of each member of the group.
        self.members = {}
        self.coordinators = {}
        self.listener = "PLAINTEXT"
        # Facts about the sequence that a listed difference can require.
        self.situations = set()
        self.steps, self.history = [], []
        self.has_diverged = False
        self._report = report
        self.generators = {kind: kind(self) for kind in profile}
        self._weights = {}
        for kind, generator in self.generators.items():
            methods = [getattr(generator, name) for name in dir(kind) if hasattr(getattr(kind, name), "weight")]
            self._weights |= {method: profile[kind] * method.weight / sum(it.weight for it in methods) for method in methods}

    async def run(self, steps):
        if self.has_diverged:
            return
        try:
            for generator in self.generators.values() if self.steps else ():
                await generator.after_event()
            for generator in self.generators.values():
                await (generator.check_state() if self.steps else generator.set_up())
            for number in steps:
                self.steps.append(number)
                self.random.seed(f"{self.seed}/{number}")
                await self.random.choices(list(self._weights), self._weights.values())[0]()
            for generator in self.generators.values():
                await generator.check_state()
        except Diverged:
            self.has_diverged = True
        except Exception:
            # A response that a step cannot handle fails the run, but the other sequences continue.
            self.has_diverged = True
            trace = traceback.format_exc(limit=-2)
            self._report.count("Step", 0, None, [Difference("Step", trace.splitlines()[-1], trace, None)], self)

    def note_event(self, event):
        self.coordinators.clear()
        self.situations.add(event)
        self.history.append(("Event", event, None, None))

    @property
    def has_lost_broker(self):
        return not self.situations.isdisjoint({"broker stopped", "broker killed"})

    def close(self):
        for client in self.clients:
            client.close()

    # Requests

    async def on_both(self, action):
        return await asyncio.gather(*(action(client) for client in self.clients))

    async def send(self, api, request, node=None, version=None, *, view=None, situations=(), is_query=False):
        """Compare the responses to a request, and return Kafka's. `view` removes placement or other sequences' resources from each.

        `situations` can be a function of the two responses, or a coroutine function.
        """
        node = node or self.pick(*self.cluster.live)
        version = self.version(api) if version is None else version
        for pause in (*(QUERY_PAUSES_S if is_query else ()), None):
            responses = await self.on_both(lambda client: client.call(api, request, node, version, self.listener))
            if view:
                for response in responses:
                    view(response)
            facts = situations(*responses) if callable(situations) else situations
            if inspect.isawaitable(facts):
                facts = await facts
            differences = self._differences(api, version, responses, facts)
            if pause is None or all(it.listing or it.cause in self._report.unlisted for it in differences):
                break
            await asyncio.sleep(pause)
        self.record(api, version, node, request, responses, facts, is_query=is_query)
        if APIS[api].is_forwarded and not is_query:
            await self.wait_for_metadata()
        return responses[0]

    async def query(self, *arguments, **options):
        """Like `send`, for a request that changes nothing."""
        return await self.send(*arguments, **options, is_query=True)

    def _differences(self, api, version, responses, situations):
        facts = {*self.situations, *situations}
        if responses[0] != responses[1] and errors_in(responses[0]) != errors_in(responses[1]):
            facts.add("different errors")
        return [Difference(api, *found, (f"v{version}", *sorted(facts))) for found in compare(*responses)]

    def record(self, api, version, node, request, responses, situations=(), *, is_query=False):
        differences = self._differences(api, version, responses, situations)
        self.history.append((f"{api} v{version} to broker {node}", request, *responses))
        self._report.count(api, version, responses[0], differences, self)
        for difference in differences:
            is_harmless = is_query or difference.path.endswith("message")
            if difference.listing.get("diverges") if difference.listing else not is_harmless:
                raise Diverged
        if responses[0].error_code in ("NO_RESPONSE", "DISCONNECTED"):
            raise Diverged

    async def wait_for_metadata(self):
        await self.on_both(lambda client: client.cluster.wait_for_metadata())

    async def wait_until(self, condition, what):
        """Wait until `condition(client)` holds on both clusters. A timeout is reported as a difference."""

        async def wait(client):
            try:
                await poll(lambda: condition(client), what, seconds_max=30)
            except TimeoutError:
                return "never"
            return "reached"

        outcomes = await self.on_both(wait)
        if "never" in outcomes:
            self._report.count("Wait", 0, None, [Difference("Wait", what, *outcomes, tuple(sorted(self.situations)))], self)
            raise Diverged

    async def refresh_topics(self):
        request = {"topics": [{"name": name} for name in self.topic_names]}
        metadata, _ = await self.on_both(lambda client: client.call("Metadata", request))
        self.topics = {topic.name: topic for topic in metadata.topics if not topic.error_code}
        if any(len({len(it.replica_nodes) for it in topic.partitions}) > 1 for topic in self.topics.values()):
            self.situations.add("mixed replication factors")
        if any(it.leader_id < 0 and len(it.replica_nodes) > 1 for topic in self.topics.values() for it in topic.partitions):
            self.situations.add("replicated partition offline")
        self.topic_ids |= {name: topic.topic_id for name, topic in self.topics.items()}

    async def coordinator(self, key=None, key_type=GROUP):
        """Return the coordinator of a key, by default of the group. It is the same broker in both clusters."""
        key = self.group if key is None else key
        if key not in self.coordinators:
            response = await self.clients[0].call("FindCoordinator", {"key_type": key_type, "coordinator_keys": [key]})
            self.coordinators[key] = response.coordinators[0].node_id
        return self.coordinators[key]

    def only_own(self, list_name, field):
        """Return a view that removes the resources of other sequences from a list."""

        def view(response):
            if response.get(list_name):
                response[list_name] = [element for element in response[list_name] if f"{self.name}-" in str(element[field])]

        return view

    # Random choices

    def chance(self, probability):
        return self.random.random() < probability

    def pick(self, *values):
        return self.random.choice(values)

    def mostly(self, usual, *unusual):
        return self.pick(*unusual) if self.chance(0.06) else usual

    def some(self, values, count_max=2):
        return self.random.sample(list(values), self.random.randint(1, min(count_max, len(values))))

    def version(self, api, lowest=0, highest=99):
        return self.pick(*(version for version in versions_of(api) if lowest <= version <= highest))

    def topic(self):
        return self.mostly(self.topic_names[self.chance(0.25)], f"{self.name}-missing")

    def topic_id(self, name):
        return self.topic_ids.get(name, UNKNOWN_TOPIC_ID)

    def partitions_of(self, name):
        return self.topics[name].partitions if name in self.topics else []

    def indexes(self, name):
        return self.mostly(self.some(range(len(self.partitions_of(name)) or 1)), [0, 9], [9], [-1])

    def leader(self, name, index):
        """Return the leader and its epoch, or any broker if there is none."""
        for partition in self.partitions_of(name):
            if partition.partition_index == index and partition.leader_id > 0:
                return partition.leader_id, partition.leader_epoch
        return self.cluster.live[0], 0

    def mostly_to(self, node):
        return self.mostly(node, *self.cluster.live)
