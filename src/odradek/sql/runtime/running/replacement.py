"""Takes the replacement of a materialized view through its phases. Each phase is a command, so any server can continue.

BACKFILLING: the new query writes to a staging topic, while the old one runs as before.
CATCHING_UP: the old query is paused until the new one has passed it, so that no row returns to an earlier value.
SWITCHING: both have stopped. One transaction writes the difference to the view's topic, and the command that ends the replacement.
A slow server can pause the old query so late that it is ahead again. The replacement then returns to the first phase.

Until that transaction commits, the view's topic and the old query's state are untouched.
Writers of commands fence each other, so only the server with the new query's first compute task acts, or its publisher. Correctness does
not depend on that. A view in a circuit keeps computing through all phases. For it, to pause or to stop is to publish nothing.
"""

from __future__ import annotations

import asyncio
import logging
import random
import uuid
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from typing import Final, Protocol, final

import msgspec

from odradek.base.backoff import Backoff
from odradek.base.errors import OdradekError
from odradek.client import ClientError, TopicPartition
from odradek.sql.engines.streaming.environment import ViewHealth
from odradek.sql.engines.views.event_time.idleness import adopted_times, awaits_idleness
from odradek.sql.engines.views.event_time.steps import FinalStep, timed_reads
from odradek.sql.runtime.ddl.deleted_records import DeletedRecords
from odradek.sql.runtime.ddl.replacing import check_input, feeding_views
from odradek.sql.runtime.ddl.view_query import view_plan_of
from odradek.sql.runtime.running.circuit_runner import CircuitRunner
from odradek.sql.runtime.running.runner_base import Runner
from odradek.sql.runtime.running.topic_difference import TopicDifference, topic_difference
from odradek.sql.runtime.server.command_log import is_fenced
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.state import STORED_PLAN_RECORD_VERSION, CommandRecord, Deployment, Phase
from odradek.sql.runtime.server.view_descriptions import send_with_switch

log = logging.getLogger("odradek.sql")

_POLL_S: Final = 0.05
_COMMIT_WAIT_S: Final = 1.0
_IDLE_POLL_S: Final = 0.25
_WRONG_POLL_S: Final = 1.0
_RETRIES_S: Final = Backoff(5.0, 300.0)
# After another writer of commands has fenced this one.
_FENCED_S: Final = Backoff(1.0, 30.0)
# Another server takes over a switch that has written nothing for this long.
_TAKEOVER_S: Final = 20.0
# The longest pause of the old query, for each of the last two phases. A killed server leaves its groups within this time.
_PHASE_S_MAX: Final = 120.0
# The transaction's timeout grows with its records, up to the brokers' default limit.
_TIMEOUT_MS_MIN: Final = 30_000
_TIMEOUT_MS_MAX: Final = 900_000
_RECORDS_PER_MS: Final = 5


def _is_in_circuit(deployment: Deployment) -> bool:
    return view_plan_of(deployment.query).database is not None


class SourcesCatchUp(Protocol):
    async def __call__(self, sources: Iterable[str], *, awaits_topics: bool) -> None:
        """Wait until the queries that feed these sources have committed the records that exist now."""


@final
class Replacement:
    """`failure` is why the last attempt to switch has failed, until a command has reported that to all servers."""

    def __init__(
        self,
        services: Services,
        runners: Mapping[str, Runner],
        catch_up: SourcesCatchUp,
        query_id: str,
        draw: Callable[[], float] = random.random,
    ) -> None:
        self.failure: str | None = None
        self._services, self._cluster, self._id, self._draw = services, services.cluster, query_id, draw
        self._runners, self._catch_up_sources = runners, catch_up
        self._topic = view_plan_of(self._deployment.query).sink.topic
        # The offsets up to which the new query's result is complete. None unless this server has let it pass the old one.
        self._passed: dict[TopicPartition, int] | None = None
        # The times of the old query's idle partitions when the new one first caught up.
        self._adopted_ms: dict[TopicPartition, int] | None = None

    @property
    def _deployment(self) -> Deployment:
        return self._services.state.deployments[self._id]

    @property
    def _old(self) -> Deployment:
        return self._services.state.replaced_by(self._deployment)

    @property
    def _old_group(self) -> str:
        return self._old.application_id

    @property
    def _input_topics(self) -> tuple[str, ...]:
        return view_plan_of(self._deployment.query).view.topics

    async def run(self) -> None:
        """The caller cancels this as soon as the replacement has ended."""
        for delay_s in _RETRIES_S.delays():
            try:
                await self._attempt()
            except Exception as error:
                self.failure = str(error) or f"it was {self._deployment.phase} for more than {_PHASE_S_MAX:g} s"
                log.warning("a view cannot switch to its replacement; retrying", extra={"query": self._id, "reason": self.failure})
            while self._deployment.phase != "BACKFILLING" or self._deployment.switch_failure is None:
                with suppress(OdradekError, TimeoutError):
                    await self._enter("BACKFILLING", self._deployment)
                await asyncio.sleep(_IDLE_POLL_S)
            self.failure = None
            await asyncio.sleep(delay_s)

    async def _attempt(self) -> None:
        await self._await_turn()
        await self._check_input()
        fenced_s = 0.0
        async with topic_difference(self._cluster, self._topic, self._deployment.staging_topic) as difference:
            while True:
                await self._await_turn()
                try:
                    await self._step(self._deployment, difference)
                except ClientError as error:
                    if not is_fenced(error):
                        raise
                    fenced_s = _FENCED_S.after(fenced_s)
                    await self._await_other_writer(fenced_s * (1 + self._draw()))

    async def _await_turn(self) -> None:
        """No tasks run during the switch. The server that has started it continues, and so does one that starts meanwhile."""
        clock = asyncio.get_running_loop().time
        deadline_s = clock() + _PHASE_S_MAX
        while (phase := self._deployment.phase) != "SWITCHING":
            if phase == "BACKFILLING":
                self._passed = None
            runner = self._runners.get(self._id)
            if runner and await runner.leads_replacement():
                return
            if phase == "BACKFILLING":
                deadline_s = clock() + _PHASE_S_MAX
            elif not (runner and runner.is_active) or clock() > deadline_s:
                # A query without tasks must not keep the old one paused.
                return
            await asyncio.sleep(_IDLE_POLL_S)
            if self._deployment.phase == "SWITCHING":
                await self._await_other_writer(_TAKEOVER_S)

    async def _step(self, deployment: Deployment, difference: TopicDifference) -> None:
        # Most of the comparison happens while the old query still runs.
        await difference.read()
        if deployment.phase == "SWITCHING":
            async with asyncio.timeout(_PHASE_S_MAX):
                for stopping in (self._old, deployment):
                    while self._deployment is deployment and await self._cluster.member_client_ids(stopping.application_id):
                        await asyncio.sleep(_POLL_S)
                    await self._await_unpublished(stopping, deployment)
            if await self._is_old_query_ahead():
                await self._enter("BACKFILLING", deployment)
                return
            await self._await_other_writer(_POLL_S)
            await self._enter("LIVE", deployment, difference)
        elif deployment.phase == "CATCHING_UP":
            async with asyncio.timeout(_PHASE_S_MAX):
                has_passed = await self._pass_old_query()
            await self._enter("SWITCHING" if has_passed else "BACKFILLING", deployment)
        else:
            await self._catch_up_sources(deployment.query.sources, awaits_topics=not _is_in_circuit(deployment))
            if not await self._catch_up():
                return
            if await self._lacks_final_rows():
                await asyncio.sleep(_WRONG_POLL_S)
                return
            await self._check_input()
            await self._enter("CATCHING_UP", deployment)

    async def _lacks_final_rows(self) -> bool:
        """The old query has closed windows past its idle partitions. The new one does so only after it has waited for them too."""
        new_steps, old_steps = (view_plan_of(deployment.query).view.steps for deployment in (self._deployment, self._old))
        if not isinstance(new_steps[-1], FinalStep):
            return False
        if self._adopted_ms is None:
            self._adopted_ms = adopted_times(timed_reads(old_steps), await self._cluster.committed_values(self._old_group))
        committed = await self._cluster.committed_values(self._deployment.application_id)
        return awaits_idleness(timed_reads(new_steps), committed, self._adopted_ms)

    async def _catch_up(self) -> bool:
        if (runner := self._runners.get(self._id)) is None or runner.view is None:
            return False

        async def pause() -> bool:
            await asyncio.sleep(_POLL_S)
            return runner.is_active

        if not await runner.view.catch_up(pause):
            await asyncio.sleep(_IDLE_POLL_S)
            return False
        # While a wrong result is held, the staging topic lacks rows, which the switch would delete from the view's topic.
        if runner.output is not None and not await runner.output.settle(pause):
            await asyncio.sleep(_WRONG_POLL_S)
            return False
        return runner.is_active

    async def _pass_old_query(self) -> bool:
        """Other servers pause the old query a little later, so this repeats until its offsets stay the same."""
        deployment = self._deployment
        await self._await_unpublished(self._old, deployment)
        while True:
            before = await self._cluster.committed_offsets(self._old_group)
            ends = await self._cluster.end_offsets(await self._cluster.partitions(self._input_topics))
            if not await self._catch_up():
                return False
            self._passed = ends
            if before == await self._cluster.committed_offsets(self._old_group):
                return True

    async def _await_unpublished(self, stopping: Deployment, expected: Deployment) -> None:
        """Wait until the publisher of a circuit view has confirmed that it writes no more records, unless the phase changes."""
        runner = self._runners.get(stopping.query.id)
        if isinstance(runner, CircuitRunner):
            await runner.await_stopped_output(lambda: self._deployment is expected)

    async def _is_old_query_ahead(self) -> bool:
        """Both queries must have stopped. A circuit commits no input offsets, so only the server that has seen it pass can tell."""
        if self._passed is None and (_is_in_circuit(self._old) or _is_in_circuit(self._deployment)):
            return True
        passed = self._passed or await self._cluster.committed_offsets(self._deployment.application_id)
        old_offsets = await self._cluster.committed_offsets(self._old_group)
        topics = self._input_topics
        return any(partition.topic in topics and offset > passed.get(partition, 0) for partition, offset in old_offsets.items())

    async def _check_input(self) -> None:
        """Records can also expire during the backfill."""
        histories = await self._cluster.topic_histories(self._input_topics)
        query, services = self._deployment.query, self._services
        catalog, plan = services.state.catalog, view_plan_of(query)
        has_deletions = any(history.deleted_offsets for history in histories.values())
        running = feeding_views(plan.sink.name, catalog) if has_deletions and not plan.is_forced else ()
        healths = {view.id: await services.view_health(view.id) for view in running}
        deleted = DeletedRecords(lambda query_id: healths.get(query_id, ViewHealth()), services.functions.with_settings(query.settings))
        check_input(query, catalog, histories, deleted)

    async def _await_other_writer(self, quiet_s: float) -> None:
        """Two servers that kept fencing each other would never finish a large difference."""
        partitions, previous = await self._cluster.partitions([self._topic]), None
        while previous != (previous := await self._cluster.end_offsets(partitions)):
            await asyncio.sleep(quiet_s)
            if self._deployment.phase != "SWITCHING":
                return

    async def _enter(self, phase: Phase, expected: Deployment, difference: TopicDifference | None = None) -> None:
        """Write the command, unless another one has changed the replacement since `expected`."""
        services, commands = self._services, self._services.commands
        if self._deployment is not expected:
            return
        timeout_ms = min(_TIMEOUT_MS_MIN + (difference.key_count() // _RECORDS_PER_MS if difference else 0), _TIMEOUT_MS_MAX)
        async with commands.lock, commands.appending({"transaction.timeout.ms": timeout_ms}) as append:
            if self._deployment is not expected:
                return
            services.check_health()
            if difference is not None:
                await asyncio.wait_for(difference.read(awaits_transactions=True), _PHASE_S_MAX)
                append.begin()
                await difference.write(append.producer)
                await send_with_switch(append.producer, services.state, expected)
            record = CommandRecord(
                odradek_version=STORED_PLAN_RECORD_VERSION,
                id=uuid.uuid4().hex,
                sequence=services.state.command_count,
                number=append.number,
                statement="",
                owner=expected.record.owner,
                transition=(self._id, phase),
                failure=self.failure,
            )
            # It comes last, because an open transaction in the command topic delays that topic's readers.
            await append.send(f"replace/{self._id}/execute", msgspec.json.encode(record))
            commit = asyncio.ensure_future(append.commit())
            try:
                await asyncio.shield(commit)
            except asyncio.CancelledError:
                # The last command can be replayed, which cancels this task, before its commit has returned.
                with suppress(ClientError, TimeoutError):
                    await asyncio.wait_for(commit, _COMMIT_WAIT_S)
                raise
        await commands.reached(append.number + 1)
