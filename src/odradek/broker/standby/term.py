"""What a cluster's active controller uses for every duty of its role: its commits, and its connections to the other clusters.

Each combination of controller epoch, role, request and link is one *term*, with its own task. Suppose a standby waits for a snapshot, and
an operator forces its promotion. That starts a new term, so a late decision of the old one raises TermEnded instead of being committed.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Coroutine, Sequence
from functools import partial
from typing import Final, NamedTuple, final

from odradek.base.cancellation import end_if_cancelled
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.broker.standby.parts import CALL_ERRORS, StandbyParts, reason_of
from odradek.broker.standby.primary_client import PrimaryClient
from odradek.broker.standby.sibling_clients import SiblingClients
from odradek.config.broker.standby_link import StandbyLink
from odradek.metadata import standby_state as stored
from odradek.metadata.image import MetadataImage
from odradek.metadata.record_codec import MetadataRecord
from odradek.metadata.standby_state import StandbyState, is_restored_standby, standby_state, standby_values
from odradek.protocol import standby
from odradek.protocol.standby import Json
from odradek.standby import siblings
from odradek.standby.follower import problem_records
from odradek.standby.link_warnings import EXPOSURES
from odradek.standby.log_comparison import Gap, encode_gaps
from odradek.standby.progress import Reports
from odradek.standby.status import lasting_warnings

log = logging.getLogger(__name__)

RETRY_S: Final = 1.0
RENEWAL_MS_MAX: Final = 10_000
# How often a cluster checks the roles of its predecessor and its siblings, and its brokers' static settings.
WATCH_INTERVAL_S: Final = 5.0


class Term(NamedTuple):
    """What the active controller has to do."""

    controller_epoch: int
    role: str
    request: str
    switch_number: int
    is_halted: bool
    link: str | None
    watched_link: str | None

    @classmethod
    def of(cls, image: MetadataImage, controller_epoch: int) -> Term:
        state = standby_state(image)
        is_halted = state.is_halted or is_restored_standby(image)
        link = standby_values(image).get(stored.LINK)
        return cls(controller_epoch, state.role, state.request, state.switch_number, is_halted, link, stored.watched_link(image))


class TermEnded(Exception):
    """The records of a decision were not committed, or the decision belongs to an earlier term."""


@final
class TermContext:
    """Lasts for one term, and has to be closed."""

    def __init__(self, parts: StandbyParts, term: Term) -> None:
        self._parts = parts
        self.term = term
        self.siblings = SiblingClients(parts)
        self._client: PrimaryClient | None = None
        self._logged_warnings: list[str] = []

    def close(self) -> None:
        self.siblings.close()
        if self._client is not None:
            self._client.close()

    @property
    def state(self) -> StandbyState:
        return standby_state(self._parts.image)

    async def commit(self, decide: Callable[[MetadataImage], Sequence[MetadataRecord]], *, is_atomic: bool = True) -> bool:
        """Commit what `decide` returns for the controller's image. Return whether there were any records."""
        driver = self._parts.controller
        if not await driver.wait_until_writable() or Term.of(driver.controller.image, driver.raft.node.epoch) != self.term:
            raise TermEnded
        records = decide(driver.controller.image)
        if records:
            try:
                await driver.commit(records, is_atomic=is_atomic)
            except RequestRefused as error:
                if error.code is not ErrorCode.NOT_CONTROLLER:
                    log.error(
                        "standby could not store its metadata",
                        extra={
                            "reason": reason_of(error),
                            "help": "free space for the metadata log; if the primary's ACLs or configs exceed one batch, delete some",
                        },
                    )
                raise TermEnded from error
        return bool(records)

    @property
    def link(self) -> StandbyLink:
        text = self.term.link or self.term.watched_link
        assert text is not None
        return StandbyLink.from_text(text)

    def primary(self) -> PrimaryClient:
        if self._client is None:
            self._client = PrimaryClient(self._parts, self.link, lambda: self.state.peer_servers)
        return self._client

    async def command(self, operation: str, primary_id: str, **arguments: object) -> None:
        await self.primary().command({"op": operation, "cluster_id": self._parts.cluster_id, "primary_id": primary_id, **arguments})

    def log_new_warnings(self) -> None:
        warnings = lasting_warnings(self._parts.image, self._parts.cluster_id, self._parts.clock.now_ms())
        for warning in warnings:
            if warning in self._logged_warnings:
                continue
            if warning in EXPOSURES:
                log.warning("the stored password for the other cluster is exposed", extra={"reason": warning})
            else:
                log.warning("a failover has left something for an operator to resolve", extra={"reason": warning})
        self._logged_warnings = warnings

    async def reports(self, known: Reports | None = None, gaps: frozenset[Gap] = frozenset()) -> dict[int, Json]:
        """The progress of every broker that responds, by broker id. The reports may omit the rows that are `known`.

        The leaders search their logs for records in the primary's `gaps`. This waits while a broker runs an unsupported release.
        """
        reports = await self._query_progress(known, gaps)
        while outdated_ids := [broker_id for broker_id, report in reports.items() if "lease_id" not in report]:
            problem = standby.outdated_peer(f"broker {min(outdated_ids)} of this cluster")
            if self.term.role == stored.STANDBY and await self.commit(partial(problem_records, problem=problem)):
                log.warning("standby is not making progress", extra={"reason": problem})
            await asyncio.sleep(RETRY_S)
            reports = await self._query_progress(known, gaps)
        # A rejoin ends the lease. A broker that has not applied that yet still reports what it has found before.
        return {broker_id: report for broker_id, report in reports.items() if report["lease_id"] == self.state.lease_id}

    async def _query_progress(self, known: Reports | None, gaps: frozenset[Gap]) -> dict[int, Json]:
        reports: dict[int, Json] = {}

        async def query(broker_id: int) -> None:
            since = {} if known is None else {"since": known.last_id(broker_id)}
            try:
                reports[broker_id] = await self._parts.query_broker(broker_id, {"op": standby.PROGRESS, "gaps": encode_gaps(gaps), **since})
            except CALL_ERRORS as error:
                log.debug("broker did not report its progress", extra={"broker": broker_id, "reason": reason_of(error)})

        brokers = self._parts.image.cluster.brokers
        await asyncio.gather(*(query(broker_id) for broker_id in sorted(brokers) if not brokers[broker_id].is_fenced))
        return reports

    @property
    def sibling_links(self) -> dict[str, StandbyLink]:
        servers = stored.values_under(self._parts.image, stored.SIBLING)
        return {sibling_id: self.link._replace(servers=text) for sibling_id, text in servers.items()}

    async def note_sibling(self, sibling_id: str, *, accepts_writes: bool) -> None:
        now_ms = self._parts.clock.now_ms()
        await self.commit(lambda image: siblings.sighting_records(image, sibling_id, now_ms, accepts_writes=accepts_writes))


async def run_all(duties: Sequence[Coroutine[None, None, None]]) -> None:
    """Run the duties concurrently, so that a cluster that does not respond delays only one. The first exception ends all."""
    tasks = [asyncio.ensure_future(duty) for duty in duties]
    try:
        await asyncio.gather(*tasks)
    except Exception as error:
        # `gather` raises a duty's error instead of a cancellation that arrives in the same turn.
        end_if_cancelled(error)
        raise
    finally:
        for task in tasks:
            task.cancel()
