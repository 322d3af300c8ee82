"""One simulation of `odradek.client`: programs that write, read, copy and look after topics while the cluster fails, all out of one seed.

    outcome = simulate_client(17)
    assert outcome.failure is None, outcome.scenario()

The nodes and what goes wrong are those of `cluster_coordinators`, and so is what has to hold in the end. But nobody here decides what is
tried again, or where reading goes on: the client does. When all is well again it has to find back by itself.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Mapping, Sequence

from odradek.base.error_codes import ErrorCode
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.client.errors import BrokerError, ClientError
from tests.simulator.checkers.handed_out import HandedOut
from tests.simulator.checkers.transaction_operations import Isolation, Place
from tests.simulator.clients.group_members import GroupProtocol
from tests.simulator.clients.polling import AssignedReader
from tests.simulator.clients.program_members import GroupReader, ProgramCopier
from tests.simulator.clients.program_writers import PlainWriter, TransactionWriter
from tests.simulator.clients.programs import Machine
from tests.simulator.clients.transactional_readers import LATEST, TransactionalReader
from tests.simulator.clients.unruly_members import UnrulyReader
from tests.simulator.cluster_coordinators import SETTINGS
from tests.simulator.cluster_faults import ClusterFaults
from tests.simulator.cluster_scene import ClusterScene
from tests.simulator.cluster_simulation import ENDING_S_MAX, REPLICAS_COUNT, ClusterPlan, cluster_scene, drawn_cluster_settings
from tests.simulator.coordinated_work import COPIERS, OTHER, PARTITIONS_MAX, SOURCE, TARGET, WATCHERS, CoordinatedWork
from tests.simulator.coordinator_scene import GrowingTopic
from tests.simulator.coordinator_simulation import coordinator_settings
from tests.simulator.machine.trace import LINES_KEPT_DEFAULT
from tests.simulator.machine.world import World
from tests.simulator.record_scene import back_off
from tests.simulator.record_simulation import Outcome, run_scenario

BOTH = (SOURCE, OTHER)


def simulate_client(seed: int, plan: ClusterPlan | None = None, *, lines_max: int | None = LINES_KEPT_DEFAULT) -> Outcome:
    """Run the simulation of `seed`. The last `lines_max` lines of its trace are kept, all for None."""
    return _Run(seed, plan or ClusterPlan(), lines_max).outcome()


def simulate_application(seed: int, plan: ClusterPlan | None = None, *, lines_max: int | None = LINES_KEPT_DEFAULT) -> Outcome:
    """Like `simulate_client`, but with blocking producers, and with group members (asyncio or blocking) that misbehave."""
    return _Run(seed, plan or ClusterPlan(), lines_max, is_unruly=True).outcome()


class ProgramsAtWork(CoordinatedWork):
    """The work that others do with clients of the simulator is done with the real one."""

    def __init__(self, scene: ClusterScene, *, is_unruly: bool = False) -> None:
        super().__init__(scene, replicas_count=REPLICAS_COUNT)
        self._cluster = scene
        self._is_blocking = is_unruly
        # One of the two groups as a rule, which costs half as much.
        self._groups = scene.rng_for("groups").choice(((COPIERS,), (COPIERS,), (WATCHERS,), (WATCHERS,), (COPIERS, WATCHERS)))
        if is_unruly:
            self._groups = (WATCHERS,)
        self._member_kind = UnrulyReader if is_unruly else GroupReader
        self._handed_out = HandedOut(WATCHERS)
        self._machine = Machine(scene, "administrator")
        self._reader = TransactionalReader(scene, "keeper/ends", Isolation.READ_COMMITTED, self.client)

    def people(self) -> dict[str, Callable[[], Coroutine[object, object, None]]]:
        scene, rng = self._cluster, self._scene.rng_for("people")
        kinds = ((GroupProtocol.CLASSIC,), (GroupProtocol.CONSUMER,), tuple(GroupProtocol))
        people: dict[str, Callable[[], Coroutine[object, object, None]]] = {"administrator": self._administer}
        people["writer-1"] = PlainWriter(scene, "writer-1", BOTH, is_blocking=self._is_blocking).run
        isolation = rng.choice(list(Isolation))
        people["reader-1"] = AssignedReader(scene, "reader-1", isolation).run
        # Two of one name fence each other.
        names = rng.choice(((), ("seller-1",), ("seller-1", "seller-2")))
        people |= {name: TransactionWriter(scene, name, "seller", BOTH, is_blocking=self._is_blocking).run for name in names}
        if COPIERS in self._groups:
            protocols = rng.choice(kinds)
            for name in ("copier-1", "copier-2"):
                people[name] = ProgramCopier(scene, name, COPIERS, SOURCE, TARGET, protocols).run
        if WATCHERS in self._groups:
            protocols = rng.choice(kinds)
            for name in ("member-1", "member-2", "member-3"):
                people[name] = self._member_kind(scene, name, WATCHERS, BOTH, protocols, self._handed_out).run
        return people

    async def create_topics(self) -> None:
        await self._machine.run(self._create_topics())

    async def _create_topics(self) -> None:
        counts = {SOURCE: 2, OTHER: 1, TARGET: PARTITIONS_MAX[SOURCE]}
        async with self._machine.admin() as admin:
            missing = dict(counts)
            while missing:
                created = await admin.create_topics({name: NewTopic(count, REPLICAS_COUNT) for name, count in missing.items()})
                for name, error in created.refused.items():
                    self._scene.note("administrator", f"creates {name}", {"error": error})
                missing = {name: count for name, count in missing.items() if not _is_there(created.refused.get(name))}
                # Not every broker has registered yet.
                await back_off(self.rng)
            while len(self._scene.growing) < len(counts):
                for name, topic in (await admin.describe_topics(list(counts))).topics.items():
                    if topic.error_code == ErrorCode.NONE:
                        self._scene.growing[name] = GrowingTopic(name, topic.topic_id, counts[name])
                await back_off(self.rng)

    async def _administer(self) -> None:
        await self._machine.run(self._grow())

    async def _grow(self) -> None:
        """Give a topic another partition now and then."""
        scene, rng = self._scene, self._machine.rng
        async with self._machine.admin() as admin:
            while not scene.is_over:
                await asyncio.sleep(rng.randint(500, 6_000) / 1000)
                topic = scene.growing[rng.choice(BOTH)]
                if topic.partitions_count >= PARTITIONS_MAX[topic.name] or scene.is_over:
                    continue
                try:
                    (await admin.add_partitions({topic.name: topic.partitions_count + 1})).all()
                except ClientError as error:
                    scene.note("administrator", f"cannot grow {topic.name}", {"error": error})
                described = (await admin.describe_topics([topic.name])).topics[topic.name]
                if len(described.partitions) > topic.partitions_count:
                    topic.partitions_count = len(described.partitions)
                    scene.count("partitions added")

    async def _is_everything_copied(self) -> str | None:
        for place in self.places(*BOTH) if WATCHERS in self._groups else ():
            end, position = await self._reader.end_offset(place, LATEST, Isolation.READ_COMMITTED), self._handed_out.positions.get(place, 0)
            if position < end:
                return f"{place[0]}-{place[1]} is read up to {position} of {end} by {WATCHERS}"
        return await super()._is_everything_copied() if COPIERS in self._groups else None

    async def _has_every_partition_an_owner(self) -> str | None:
        for group in self._groups:
            for place in self.places(*(BOTH if group == WATCHERS else (SOURCE,))):
                if self._scene.ledgers[group].owner_of(place) is None:
                    return f"{place[0]}-{place[1]} of {group} has no owner, or two"
        return None

    def check_copies(self, committed: Mapping[Place, Sequence[str]]) -> None:
        if COPIERS in self._groups:
            super().check_copies(committed)

    async def look_at_everything(self, name: str) -> None:
        await super().look_at_everything(name)
        await self.until_quiet("nothing was passed over", self._was_everything_handed_out)

    async def _was_everything_handed_out(self) -> str | None:
        for place in self.places(*BOTH) if WATCHERS in self._groups else ():
            # Behind that are records of transactions that came to their end when the members had left.
            end = self._handed_out.positions.get(place, 0)
            self._handed_out.check(place, [offset for offset, _ in await self._reader.read_whole(place) if offset < end])
        return None


class _Run:
    def __init__(self, seed: int, plan: ClusterPlan, lines_max: int | None, *, is_unruly: bool = False) -> None:
        self._plan = plan
        self._world = world = World(seed, lines_max=lines_max)
        rng = world.rng_for("settings")
        settings = drawn_cluster_settings(rng) | coordinator_settings(rng) | SETTINGS | dict(plan.settings)
        self._scene = cluster_scene(world, plan, settings)
        self._work = ProgramsAtWork(self._scene, is_unruly=is_unruly)

    def outcome(self) -> Outcome:
        return run_scenario(self._world, self._scenario(), self._scene)

    async def _scenario(self) -> None:
        async with asyncio.timeout(self._plan.seconds + ENDING_S_MAX):
            scene = self._scene
            await asyncio.gather(*(node.start() for node in scene.nodes))
            await self._work.find_coordinators()
            await self._work.create_topics()
            await self._work.run(ClusterFaults(scene, self._plan.budget, self._plan.seconds).run())


def _is_there(error: ClientError | None) -> bool:
    return error is None or (isinstance(error, BrokerError) and error.code == ErrorCode.TOPIC_ALREADY_EXISTS)
