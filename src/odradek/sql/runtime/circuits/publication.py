"""The publication of the views that share a source, an owner and their producer's settings. One elected engine writes their topics.

The other engines read the committed positions, so each can tell how far a topic is.
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import suppress
from contextvars import Context
from typing import Final, final

from odradek.base.backoff import Backoff, RestartDelays
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import Misuse, OdradekError, SettingError
from odradek.client import BrokerError, ClientError, Producer, TopicPartition
from odradek.client.producer.failures import log_failure
from odradek.sql.engines.views.topology import DEFAULT_SETTINGS
from odradek.sql.language.catalog.databases import DatabaseSource
from odradek.sql.runtime.circuits.checkpoint_turns import CheckpointTurns
from odradek.sql.runtime.circuits.circuit import Circuit
from odradek.sql.runtime.circuits.circuit_view import CircuitView
from odradek.sql.runtime.circuits.election import Election, campaign, servers_among
from odradek.sql.runtime.circuits.membership import circuit_of
from odradek.sql.runtime.circuits.positions import decode_position
from odradek.sql.runtime.circuits.publisher import CHECK_S, Publisher, TermParts
from odradek.sql.runtime.circuits.threads import Threads
from odradek.sql.runtime.circuits.view_output import ViewOutput
from odradek.sql.runtime.server.command_log import is_fenced
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.settings import VIEW_SETTINGS, SqlSettings, is_producer_setting
from odradek.sql.runtime.server.state import Deployment
from odradek.streams.assignment.task_id import HostInfo
from odradek.streams.settings import LONG_TRANSACTION_MS, StreamsSettings

log = logging.getLogger("odradek.sql")

_TRANSACTION_TIMEOUT: Final = "transaction.timeout.ms"
# A first result can be large. The next publisher aborts an abandoned transaction immediately, so the long timeout delays no failover.
_PRODUCING: Final = {_TRANSACTION_TIMEOUT: LONG_TRANSACTION_MS, "delivery.timeout.ms": 60_000, "max.block.ms": 30_000}
# For brokers that reject that timeout.
_SHORT_TIMEOUT_MS: Final = 60_000
_DENIALS: Final = (ErrorCode.GROUP_AUTHORIZATION_FAILED, ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED)
_RETRIES_S: Final = Backoff(0.2, 5.0)
_POLLS_S: Final = Backoff(0.01, 0.25)
# The open transaction gets this long when one of its views is dropped, or the engine stops.
_FINISH_S: Final = 2.0


def producer_settings(services: Services, properties: Mapping[str, str]) -> dict[str, object]:
    """For a view with these properties of its session."""
    given = SqlSettings(services.settings.given | dict(properties) | VIEW_SETTINGS).streams
    settings = StreamsSettings("sql", {**DEFAULT_SETTINGS, **_PRODUCING, **given}).producer("", "")
    # A server that was stalled during DROP would otherwise create the topic again.
    return settings | {"allow.auto.create.topics": False}


def publication_group(services: Services, database: DatabaseSource, deployment: Deployment) -> str:
    """It depends only on the view's command, so all servers agree on it."""
    properties = deployment.record.streams_properties
    overrides = {name: text for name, text in properties.items() if is_producer_setting(name)}
    digest = hashlib.sha256(repr((database.id, deployment.record.owner, sorted(overrides.items()))).encode()).hexdigest()[:12]
    return f"{services.settings.topic_prefix}circuit_{database.topic_prefix[:100]}_{digest}"


@final
class Publication:
    """Call the methods in the event loop. `servers` has those in its group at the last check."""

    def __init__(
        self,
        services: Services,
        circuit: Circuit,
        threads: Threads,
        turns: CheckpointTurns,
        database: DatabaseSource,
        first: Deployment,
        endpoint: HostInfo | None,
    ) -> None:
        self.group = publication_group(services, database, first)
        self.outputs: dict[CircuitView, ViewOutput] = {}
        self.is_elected = False
        # Whether this engine has learned who else is in the group.
        self.is_checked = False
        self.servers: set[HostInfo] = set()
        self.member_count = 0
        self._services, self._circuit, self._endpoint = services, circuit, endpoint
        self._turns = turns
        self._catalog_topic = database.catalog_topic
        self._properties = first.record.streams_properties
        # Those of the producer, from the first term on.
        self._settings: dict[str, object] = {}
        self._parts = TermParts(
            services=services,
            circuit=circuit,
            threads=threads,
            group=self.group,
            producer_settings=self._settings,
            outputs=lambda: list(self.outputs.values()),
            is_alone=lambda: self.member_count <= 1,
            check_groups=self._check_groups,
            read_positions=self.read_positions,
            on_commit=self._notify,
        )
        self._state = services.state
        self._publisher: Publisher | None = None
        self._term: asyncio.Task[None] | None = None
        self._wake = asyncio.Event()
        self._has_result = asyncio.Event()
        self._has_committed = asyncio.Event()
        self._campaign: asyncio.Task[None] | None = None
        self._task = asyncio.create_task(self._run(), name=f"sql {self.group}", context=Context())
        circuit.listeners.add(self._on_settled)

    def add(self, view: CircuitView) -> ViewOutput:
        self.outputs[view] = ViewOutput(view, self._services.loop.time())
        view.is_published_elsewhere = self._has_other_publisher
        if self._campaign is None and not view.is_remote:
            self._campaign = asyncio.create_task(self._keep_campaigning(), name=f"sql election {self.group}", context=Context())
        self._wake.set()
        self._has_result.set()
        return self.outputs[view]

    def remove(self, view: CircuitView) -> None:
        self.outputs.pop(view).cancel()

    async def finish(self, outputs: Collection[ViewOutput]) -> None:
        """Return when the open transaction no longer has these outputs."""
        deadline_s = self._services.loop.time() + _FINISH_S
        while self._publisher is not None and any(output in outputs for output in self._publisher.sending):
            if self._term is not None and self._services.loop.time() > deadline_s:
                self._term.cancel()
            await asyncio.sleep(_POLLS_S.after(0))

    def retry(self, output: ViewOutput) -> None:
        output.retry_s, output.is_checked = 0.0, False
        self._wake.set()

    def _has_other_publisher(self) -> bool:
        return not self.is_elected and bool(self.servers - {self._endpoint})

    def _on_settled(self) -> None:
        are_new = [output.capture() for output in self.outputs.values()]
        for output in self.outputs.values():
            if output.show_saved_rows():
                self._services.loop.call_soon(self._circuit.wake)
            self._turns.offer(output, self._circuit.wake)
        if any(are_new) or self._state is not self._services.state:
            self._state = self._services.state
            self._wake.set()

    def _notify(self) -> None:
        self._has_committed.set()
        self._has_committed = asyncio.Event()

    async def wait_until(self, output: ViewOutput, is_done: Callable[[], bool], pause: Callable[[], Awaitable[bool]] | None = None) -> bool:
        """Wait for a position. Return False if the view is removed, or if `pause` does. Raises ClientError and TimeoutError."""
        output.waiter_count += 1
        try:
            for delay_s in _POLLS_S.delays():
                if is_done():
                    break
                if self._publisher is None:
                    await self.read_positions()
                    if is_done():
                        break
                self._wake.set()
                with suppress(TimeoutError):
                    async with asyncio.timeout(delay_s):
                        await self._has_committed.wait()
                if not is_done() and (output.view not in self.outputs or (pause is not None and not await pause())):
                    return False
        finally:
            output.waiter_count -= 1
        return True

    async def read_positions(self) -> None:
        publisher = self._publisher
        offsets = (await self._services.cluster.admin.committed_offsets([self.group])).single()
        if self._publisher is not publisher:
            # The new publisher may have committed later ones.
            return
        for output in self.outputs.values():
            offset = offsets.get(TopicPartition(output.topic, 0))
            output.note_position(None if offset is None else decode_position(offset.metadata))
        if any(output.unshown is not None for output in self.outputs.values()):
            self._circuit.wake()

    async def _check_groups(self) -> None:
        """Raises Misuse if a view's application id has a group with members. That server would write the view's topic too."""
        outputs = {output.view.deployment.application_id: output for output in self.outputs.values()}
        described = await self._services.cluster.admin.describe_groups([self.group, *outputs])
        for error in described.refused.values():
            if not isinstance(error, BrokerError) or error.code != ErrorCode.GROUP_ID_NOT_FOUND:
                raise error
        members = {group_id: [member.client_id for member in group.members] for group_id, group in described.done.items()}
        self.servers, self.member_count = servers_among(members.get(self.group, ())), len(members.get(self.group, ()))
        self.is_checked = True
        for group_id, output in outputs.items():
            if members.get(group_id):
                raise Misuse(
                    f"a SQL server of a release before 0.7.0 is in the group {group_id} of the view {output.view.name}; "
                    "stop all such servers and upgrade them"
                )
        for output in outputs.values():
            output.is_checked = True

    # The tasks

    async def _keep_campaigning(self) -> None:
        delays = RestartDelays(_RETRIES_S, CHECK_S)
        while True:
            started_s = self._services.loop.time()
            try:
                election = Election(self._endpoint, self._turn, self._on_election)
                await campaign(self._services.cluster, self.group, self._catalog_topic, election)
            except (OdradekError, TimeoutError) as error:
                self._note_failure(error)
            await asyncio.sleep(delays.after_run(self._services.loop.time() - started_s))

    def _turn(self) -> int:
        """The number of publications with an older view than this one has."""
        state, earlier = self._services.state, set()
        for deployment in state.deployments.values():
            database = circuit_of(state.catalog, deployment.query)
            if database is None:
                continue
            group = publication_group(self._services, database, deployment)
            if group == self.group:
                break
            earlier.add(group)
        return len(earlier)

    def _on_election(self, is_elected: bool) -> None:
        self.is_elected = is_elected
        self._circuit.update_resting()
        if not is_elected and self._term is not None:
            self._term.cancel()
        for output in () if is_elected else self.outputs.values():
            output.failure = None
        self._has_result.set()

    async def _run(self) -> None:
        delays, clock = RestartDelays(_RETRIES_S, CHECK_S), self._services.loop.time
        while True:
            self._has_result.clear()
            if not self.is_elected:
                await self._stand_by()
                continue
            started_s = clock()
            self._term = term = asyncio.create_task(self._serve_term(), name=f"sql publisher {self.group}")
            await asyncio.wait([term])
            self._term = None
            if not term.cancelled() and isinstance(error := term.exception(), Exception):
                self._note_failure(error)
                await asyncio.sleep(delays.after_run(clock() - started_s))

    async def _stand_by(self) -> None:
        """The campaign reports a failure that these requests have too."""
        with suppress(OdradekError, TimeoutError):
            await self.read_positions()
            await self._check_groups()
        with suppress(TimeoutError):
            async with asyncio.timeout(CHECK_S):
                await self._has_result.wait()
        # The views that are added together share one check.
        await asyncio.sleep(0 if self.is_elected else _RETRIES_S.after(0))

    async def _serve_term(self) -> None:
        if not self._settings:
            self._settings.update(producer_settings(self._services, self._properties))
            self._settings.update({"transactional.id": self.group, "client.id": f"{self.group}-producer"})
        producer = Producer(None, self._settings, on_failure=log_failure)
        try:
            await producer.start()
            self._publisher = Publisher(self._parts, self._wake)
            await self._publisher.run(producer)
        except BrokerError as error:
            if error.code == ErrorCode.INVALID_TRANSACTION_TIMEOUT and self._settings[_TRANSACTION_TIMEOUT] != _SHORT_TIMEOUT_MS:
                self._settings[_TRANSACTION_TIMEOUT] = _SHORT_TIMEOUT_MS
            else:
                raise
        finally:
            self._publisher = None
            with suppress(ClientError, TimeoutError):
                await producer.close(timeout_s=0 if self._services.commands.is_outdated else _FINISH_S)

    def _note_failure(self, error: Exception) -> None:
        """An error that no retry will end, such as a denied transactional id, fails the views."""
        is_expected = isinstance(error, OdradekError | OSError)
        extra = {"group": self.group, "reason": str(error) or "Kafka did not answer in time"}
        level = logging.INFO if is_fenced(error) else logging.WARNING
        log.log(level, "the views of a source cannot be published; retrying", extra=extra, exc_info=None if is_expected else error)
        if not is_expected or isinstance(error, SettingError | Misuse) or (isinstance(error, BrokerError) and error.code in _DENIALS):
            for output in self.outputs.values():
                output.failure = error
                output.view.on_failure(error)

    async def close(self, *, is_dropped: bool) -> None:
        self._circuit.listeners.discard(self._on_settled)
        self._task.cancel()
        await self.finish(self._publisher.sending if self._publisher is not None else ())
        tasks = list(filter(None, [self._task, self._term, self._campaign]))
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
        if is_dropped:
            # This fails unless this server was the last member. An empty group also expires.
            with suppress(ClientError, TimeoutError):
                async with asyncio.timeout(_FINISH_S):
                    await self._services.cluster.admin.delete_groups([self.group])
