"""Runs a cluster's role on its active controller: follows the primary, carries out a promotion, and looks after the other cluster.

Each combination of controller epoch, role, request and link is one *term*, with its own task. A change cancels the task, so a forced
promotion never waits for a request to the lost primary. All progress is in the metadata, and a new term continues from there.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import replace
from functools import partial
from typing import Final, NamedTuple, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.broker.standby import link_protection
from odradek.broker.standby.parts import CALL_ERRORS, StandbyParts, broker_settings, reason_of
from odradek.broker.standby.primary_client import PrimaryClient
from odradek.broker.standby.sibling_clients import SiblingClients
from odradek.config.broker.own_settings import STANDBY_LEASE_MS, STANDBY_POINT_INTERVAL_MS
from odradek.config.broker.remote_settings import REMOTE_LOG_STORAGE_SYSTEM_ENABLE
from odradek.config.broker.standby_link import StandbyLink
from odradek.controller.rebuild import with_records
from odradek.controller.standby_commands import expired_leases
from odradek.metadata import standby_state as stored
from odradek.metadata.image import MetadataImage
from odradek.metadata.record_codec import MetadataRecord
from odradek.metadata.standby_offsets import leases_of
from odradek.metadata.standby_state import OtherPrimary, StandbyState, is_restored_standby, standby_state, standby_values
from odradek.protocol import standby
from odradek.protocol.standby import Json, StandbyStatus
from odradek.standby import foreign_records, inherited_defaults, promotion, separate_users, siblings
from odradek.standby.candidates import Candidate
from odradek.standby.followed_metadata import CannotPlace, OwnCluster
from odradek.standby.follower import Follower, halting_records, problem_records
from odradek.standby.log_comparison import Gap, encode_gaps
from odradek.standby.progress import Progress, Reports
from odradek.standby.snapshot import Snapshot, partition_names
from odradek.standby.status import lasting_warnings

log = logging.getLogger("odradek.broker.standby")

# How often the brokers are queried while a snapshot waits for its records, and how soon a failed snapshot is repeated at first.
POLL_MS: Final = 100
# Reports take time for each partition, so a large cluster is queried less often.
PARTITIONS_PER_POLL_MS: Final = 10
RETRY_S: Final = 1.0
# A problem is stored once the point has not advanced for this long, in addition to the interval.
PATIENCE_MS: Final = 3_000
WARNING_INTERVAL_MS: Final = 60_000
RENEWAL_MS_MAX: Final = 10_000
LEASE_CHECK_MS_MAX: Final = 60_000
# How often a cluster checks the roles of its predecessor and its siblings, and its brokers' static settings.
WATCH_INTERVAL_S: Final = 5.0
# A predecessor that has renewed its lease within this time is a standby.
RENEWED_MS_MAX: Final = 2 * RENEWAL_MS_MAX
# The errors of a primary that runs, but cannot take a snapshot now.
_OF_RUNNING_PRIMARY: Final = (ErrorCode.LEADER_NOT_AVAILABLE, ErrorCode.BROKER_NOT_AVAILABLE)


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


class NotFinal(Exception):
    """In a planned switch, the primary's logs can still grow."""


class PartitionsOffline(Exception):
    """A snapshot omits partitions of the primary, so it cannot become the consistent point."""


class GapsUnchecked(Exception):
    """This standby may have records that the primary has lost, and a snapshot's log start offsets could delete them."""


class PrimaryStopped(Exception):
    """The primary has stopped its writes for another standby, so its snapshots no longer show what the applications write."""


@final
class RoleDriver:
    """One term. `run` returns or raises TermEnded when it is over."""

    def __init__(self, parts: StandbyParts, term: Term) -> None:
        self._parts = parts
        self.term = term
        self._client: PrimaryClient | None = None
        controller_settings, settings = parts.controller.controller.settings, parts.configuration.static
        own = OwnCluster(
            cluster_id=parts.cluster_id,
            topic_defaults=controller_settings.topic_defaults,
            controller=broker_settings(settings),
            has_remote_storage=settings[REMOTE_LOG_STORAGE_SYSTEM_ENABLE],
            has_authorizer=controller_settings.has_authorizer,
        )
        self._follower = Follower(own, parts.rng)
        self._last_reports = Reports()
        # The gaps of the last snapshot, which the next queries for progress name.
        self._gaps: frozenset[Gap] = frozenset()
        self._advanced_ms = parts.clock.monotonic_ms()
        self._quiet_until_ms = 0
        self._renewed_ms: int | None = None
        # The primary's setting is known after the first snapshot.
        self._lease_ms = 0
        self._has_failed_since_renewal = False
        self._siblings = SiblingClients(parts)
        # When the primary last responded as one, and the sibling for which it has stopped its writes.
        self._primary_seen_ms = parts.clock.monotonic_ms()
        self._successor_id = ""
        # Why this standby does not follow the sibling that has taken over.
        self._following_problem = ""
        self._has_stopped_primary = False
        self._logged_warnings: list[str] = []

    async def run(self) -> None:
        term = self.term
        try:
            if term.role == stored.PROMOTING:
                await self._finish_promotion()
            elif term.role == stored.PRIMARY:
                await self._serve_as_primary()
            elif term.request == stored.FORCED:
                await self._force_promotion()
            elif term.request == stored.CANCEL:
                await self._cancel_switch()
            elif term.role == stored.STANDBY and not term.is_halted:
                await _run_all([self._follow(), self._follow_promoted_sibling()])
            elif term.role == stored.STANDBY and not is_restored_standby(self._parts.image):
                # The former primary may have returned without its last records, or from a backup, before this standby saw the promotion.
                await self._follow_promoted_sibling()
        finally:
            self._siblings.close()
            if self._client is not None:
                self._client.close()

    @property
    def _state(self) -> StandbyState:
        return standby_state(self._parts.image)

    async def _commit(self, decide: Callable[[MetadataImage], Sequence[MetadataRecord]], *, is_atomic: bool = True) -> bool:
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
                    log.error("standby could not store its metadata", extra={"reason": reason_of(error)})
                raise TermEnded from error
        return bool(records)

    @property
    def _link(self) -> StandbyLink:
        text = self.term.link or self.term.watched_link
        assert text is not None
        return StandbyLink.from_text(text)

    def _primary(self) -> PrimaryClient:
        if self._client is None:
            self._client = PrimaryClient(self._parts, self._link, lambda: self._state.peer_servers)
        return self._client

    async def _command(self, operation: str, primary_id: str, **arguments: object) -> None:
        await self._primary().command({"op": operation, "cluster_id": self._parts.cluster_id, "primary_id": primary_id, **arguments})

    async def _note_problem(self, problem: str) -> None:
        await self._commit(lambda image: problem_records(image, problem))
        now_ms = self._parts.clock.monotonic_ms()
        if problem and now_ms >= self._quiet_until_ms:
            self._quiet_until_ms = now_ms + WARNING_INTERVAL_MS
            log.warning("standby is not making progress", extra={"reason": problem})

    def _log_new_warnings(self) -> None:
        warnings = lasting_warnings(self._parts.image, self._parts.cluster_id, self._parts.clock.now_ms())
        for warning in warnings:
            if warning not in self._logged_warnings:
                log.warning("a failover has left something for an operator to resolve", extra={"reason": warning})
        self._logged_warnings = warnings

    async def _reports(self, known: Reports | None = None) -> dict[int, Json]:
        """The progress of every broker that responds, by broker id. The reports may omit the rows that are `known`."""
        reports: dict[int, Json] = {}
        gaps = encode_gaps(self._gaps)

        async def query(broker_id: int) -> None:
            since = {} if known is None else {"since": known.last_id(broker_id)}
            try:
                reports[broker_id] = await self._parts.query_broker(broker_id, {"op": standby.PROGRESS, "gaps": gaps, **since})
            except CALL_ERRORS as error:
                log.debug("broker did not report its progress", extra={"broker": broker_id, "reason": reason_of(error)})

        brokers = self._parts.image.cluster.brokers
        await asyncio.gather(*(query(broker_id) for broker_id in sorted(brokers) if not brokers[broker_id].is_fenced))
        return reports

    # Following

    async def _follow(self) -> None:
        clock, follower = self._parts.clock, self._follower
        interval_ms = POLL_MS if self.term.request == stored.PLANNED else self._parts.configuration[STANDBY_POINT_INTERVAL_MS]
        due_ms, pause_ms, failure = 0, 0, ""
        while True:
            progress = await self._take_progress()
            if clock.monotonic_ms() >= due_ms:
                started_ms = clock.monotonic_ms()
                failure = await self._try_snapshot(progress, is_overdue=started_ms - self._advanced_ms > interval_ms + PATIENCE_MS)
                self._log_new_warnings()
                pause_ms = min(max(2 * pause_ms, POLL_MS), interval_ms) if failure or not follower.is_waiting else 0
                due_ms = started_ms + (pause_ms or interval_ms)
            is_overdue = clock.monotonic_ms() - self._advanced_ms > interval_ms + PATIENCE_MS
            if is_overdue or self._successor_id:
                await self._note_problem(self._following_problem or failure or follower.obstacle(self._parts.image, progress))
            remaining_ms = max(0, due_ms - clock.monotonic_ms())
            poll_ms = max(POLL_MS, len(progress.leaders) // PARTITIONS_PER_POLL_MS)
            expects_point = follower.is_waiting and not is_overdue
            await asyncio.sleep((min(remaining_ms, poll_ms) if expects_point else remaining_ms) / 1000)

    async def _take_progress(self) -> Progress:
        """Record a new point if there is one, and start the promotion if that point ends a planned switch."""
        follower, reports = self._follower, self._last_reports
        reports.add(await self._reports(None if self.term.request else reports))
        before = follower.recorded

        def decide(image: MetadataImage) -> list[MetadataRecord]:
            progress = reports.progress(image)
            records = follower.on_progress(image, progress)
            return records + follower.lag_records(with_records(image, records) if records else image, progress)

        await self._commit(decide)
        self._log_halt()
        progress = reports.progress(self._parts.image)
        if follower.recorded is not None and follower.recorded is not before:
            self._advanced_ms = self._parts.clock.monotonic_ms()
            if self.term.request == stored.PLANNED and follower.recorded.snapshot.final_switch == self.term.switch_number:
                await self._commit(lambda image: promotion.begin(image, progress, self._parts.clock.now_ms(), is_planned=True))
        return progress

    async def _try_snapshot(self, progress: Progress, *, is_overdue: bool) -> str:
        """Return why no complete snapshot was taken, or "" on success."""
        try:
            # The primary keeps its writes until a new point has shown that this standby can catch up.
            if self.term.request == stored.PLANNED and self._follower.recorded is not None and not self._has_stopped_primary:
                await self._command(standby.STOP, self._state.peer_id, switch=self.term.switch_number)
                self._has_stopped_primary = True
            await self._take_snapshot(progress, is_overdue=is_overdue)
        except RequestRefused as error:
            if error.code in _OF_RUNNING_PRIMARY:
                self._primary_seen_ms = self._parts.clock.monotonic_ms()
                await self._renew_lease()
            self._has_failed_since_renewal = True
            return f"a request to the primary failed: {reason_of(error)}"
        except CALL_ERRORS as error:
            self._renewed_ms = None
            return f"a request to the primary failed: {reason_of(error)}"
        except (CannotPlace, GapsUnchecked, NotFinal, PartitionsOffline, PrimaryStopped) as error:
            await self._renew_lease()
            return str(error)
        # If the primary has restarted, its services are waiting for a renewal.
        await self._renew_lease(is_urgent=self._has_failed_since_renewal)
        return ""

    async def _take_snapshot(self, progress: Progress, *, is_overdue: bool) -> None:
        follower, clock = self._follower, self._parts.clock
        seeks_later_point = is_overdue and self._state.has_point and not self.term.request
        requested_ms, digest = clock.now_ms(), "" if follower.latest is None else follower.latest.digest
        query = {"op": standby.SNAPSHOT, "cluster_id": self._parts.cluster_id, "primary_id": self._state.peer_id, "digest": digest}
        query["since"] = "" if follower.latest is None else follower.latest.id
        response = await self._primary().query({**query, "allow_offline": seeks_later_point})
        snapshot = Snapshot.from_json(response, follower.latest)
        self._primary_seen_ms, self._successor_id = clock.monotonic_ms(), snapshot.successor_id
        self._lease_ms = snapshot.lease_ms
        await self._commit(lambda image: siblings.address_records(image, snapshot))
        if snapshot.successor_id:
            cause = self._siblings.errors.get(snapshot.successor_id, "that cluster has not reported that it is the primary")
            raise PrimaryStopped(siblings.successor_problem(snapshot.successor_id, cause))
        reason = follower.halting_reason(self._parts.image, snapshot)
        if reason is not None:
            await self._commit(lambda image: halting_records(image, reason))
            self._log_halt()
            return
        if await self._commit(lambda image: foreign_records.halting_records(image, snapshot, progress)):
            self._log_halt()
        lease_id = follower.lease_to_request(self._parts.image, snapshot, requested_ms)
        if lease_id is not None:
            await self._command(standby.ATTACH, snapshot.cluster_id, lease=lease_id, replaces=snapshot.lease_id, servers=self._own_servers)
            await self._commit(lambda image: follower.on_lease(image, snapshot, lease_id))
            log.info("following the primary", extra={"primary": snapshot.cluster_id})
            return
        self._require_checked(snapshot.gaps, progress)
        if self._has_stopped_primary and snapshot.final_switch != self.term.switch_number:
            raise NotFinal("the primary has not stopped, or has records that it cannot commit until its ISRs recover")
        candidate = Candidate(snapshot, requested_ms, progress.tokens)
        await self._commit(partial(follower.space_records, snapshot=snapshot, is_full=is_overdue and bool(progress.full_broker_ids)))
        await self._commit(lambda image: follower.on_snapshot(image, candidate))
        while await self._commit(follower.creation_records):
            pass
        await self._commit(follower.provisional_records)
        if seeks_later_point:
            follower.on_overdue_snapshot(self._parts.image, candidate, progress)
        if snapshot.offline:
            raise PartitionsOffline(f"no broker of the primary leads {partition_names(self._parts.image, snapshot.offline)}")

    def _require_checked(self, gaps: frozenset[Gap], progress: Progress) -> None:
        """Raises GapsUnchecked unless `progress` shows that no log has records in the primary's gaps."""
        image = self._parts.image
        new_gaps, self._gaps = gaps - self._gaps, gaps
        unchecked = {*(gap.key for gap in new_gaps), *progress.unchecked(image, gaps)}
        # While a rejoin saves records, it applies no snapshot, and the leaders check nothing.
        if unchecked and not self._state.is_saving:
            raise GapsUnchecked(f"comparing {partition_names(image, unchecked) or 'the logs'} with a primary that has lost power")

    @property
    def _own_servers(self) -> str:
        return siblings.own_servers(self._parts.image, self._link)

    async def _renew_lease(self, *, is_urgent: bool = False) -> None:
        """A lease needs no snapshot, so it also lasts while a partition of the primary is offline."""
        now_ms, state = self._parts.clock.monotonic_ms(), self._state
        is_due = is_urgent or self._renewed_ms is None or now_ms - self._renewed_ms >= min(self._lease_ms // 4, RENEWAL_MS_MAX)
        if not is_due or not state.lease_id or self._has_stopped_primary:
            return
        ends = self._follower.renewal(self._parts.image)
        try:
            await self._command(standby.RENEW, state.peer_id, lease=state.lease_id, ends=ends, servers=self._own_servers)
        except CALL_ERRORS as error:
            log.debug("the primary did not renew the lease", extra={"reason": reason_of(error)})
            self._renewed_ms = None
            return
        # The first point is reported immediately.
        self._renewed_ms = now_ms if state.has_point else None
        self._has_failed_since_renewal = False

    def _log_halt(self) -> None:
        if self._state.is_halted:
            log.error("standby has stopped following its primary", extra={"reason": self._state.problem})
            raise TermEnded

    # Siblings

    @property
    def _sibling_links(self) -> dict[str, StandbyLink]:
        servers = stored.values_under(self._parts.image, stored.SIBLING)
        return {sibling_id: self._link._replace(servers=text) for sibling_id, text in servers.items()}

    @property
    def _is_primary_gone(self) -> bool:
        silent_ms = self._parts.clock.monotonic_ms() - self._primary_seen_ms
        return bool(self._successor_id) or silent_ms > self._parts.configuration[STANDBY_POINT_INTERVAL_MS] + PATIENCE_MS

    async def _follow_promoted_sibling(self) -> None:
        """Follow the sibling that has taken over from the primary. While the primary still accepts writes, only warn."""
        clock, due_ms = self._parts.clock, 0
        while True:
            await asyncio.sleep(RETRY_S)
            if not self._is_primary_gone and clock.monotonic_ms() < due_ms:
                continue
            due_ms = clock.monotonic_ms() + int(1000 * WATCH_INTERVAL_S)
            links, successors = self._sibling_links, {}
            for sibling_id, fork in (await self._siblings.forks(links)).items():
                if fork is not None and fork.get("has_taken_over") and siblings.is_promoted_sibling(self._parts.image, fork):
                    successors[sibling_id] = fork
                await self._note_sibling(sibling_id, accepts_writes=sibling_id in successors)
            self._following_problem = ""
            # An operator has to choose between two promoted siblings.
            if len(successors) == 1 and self._is_primary_gone:
                sibling_id, fork = successors.popitem()
                await self._try_to_follow(links[sibling_id], fork)

    async def _try_to_follow(self, link: StandbyLink, fork: Json) -> None:
        now_ms = self._parts.clock.now_ms()
        try:
            link_protection.require_current_secret(link_protection.accepted_ids(self._parts.configuration.static), fork)
            await self._commit(lambda image: siblings.following_records(image, self._parts.cluster_id, link, fork, now_ms))
        except RequestRefused as error:
            self._following_problem = f"this standby cannot follow cluster {fork['cluster_id']}, which has taken over: {reason_of(error)}"
            return
        log.info("another standby has taken over; following it", extra={"primary": fork["cluster_id"]})
        raise TermEnded

    async def _note_sibling(self, sibling_id: str, *, accepts_writes: bool) -> None:
        now_ms = self._parts.clock.now_ms()
        await self._commit(lambda image: siblings.sighting_records(image, sibling_id, now_ms, accepts_writes=accepts_writes))

    async def _watch_siblings(self) -> None:
        """Make both clusters report it whenever a sibling of this promoted cluster accepts writes too."""
        while links := self._sibling_links:
            for sibling_id, fork in (await self._siblings.forks(links)).items():
                is_promoted = fork is not None and siblings.is_promoted_sibling(self._parts.image, fork)
                await self._note_sibling(sibling_id, accepts_writes=is_promoted)
                try:
                    if is_promoted:
                        await self._siblings.announce(sibling_id)
                except CALL_ERRORS as error:
                    log.debug("a promoted sibling has not learned of this cluster", extra={"reason": reason_of(error)})
            await asyncio.sleep(WATCH_INTERVAL_S)
        self._siblings.close()

    # Promotion

    async def _cancel_switch(self) -> None:
        while True:
            try:
                await self._command(standby.RESUME, self._state.peer_id, switch=self.term.switch_number)
                break
            except CALL_ERRORS as error:
                await self._note_problem(f"the primary has not confirmed that it accepts writes again: {reason_of(error)}")
            await asyncio.sleep(RETRY_S)
        await self._commit(lambda image: [replace(standby_state(image), request="").record()])

    async def _force_promotion(self) -> None:
        while True:
            reports = await self._reports()

            def decide(image: MetadataImage, reports: dict[int, Json] = reports) -> list[MetadataRecord]:
                return promotion.force(image, Progress.from_json(reports, image), self._parts.clock.now_ms())

            await self._commit(decide)
            await asyncio.sleep(POLL_MS / 1000)

    async def _finish_promotion(self) -> None:
        await self._commit(promotion.new_history, is_atomic=False)
        log.info("promoted this cluster", extra={"leader_epoch": self._state.generation, "planned": self._state.was_planned})
        await self._commit(lambda image: promotion.finish(image, self._parts.clock.now_ms()))

    # A primary

    async def _serve_as_primary(self) -> None:
        await self._commit(inherited_defaults.frozen_records)
        duties = [self._expire_leases(), self._check_own_settings()]
        if self.term.link is not None:
            duties.append(self._stop_predecessor())
        elif self.term.watched_link is not None:
            duties.append(self._watch_predecessor())
        if self.term.link is not None or self.term.watched_link is not None:
            duties.append(self._watch_siblings())
        await _run_all(duties)

    async def _expire_leases(self) -> None:
        """End the leases of standbys that stay away."""
        lease_ms = self._parts.configuration[STANDBY_LEASE_MS]
        # After this cluster was down, its standbys get time to renew.
        check_ms = self._parts.clock.monotonic_ms() + min(lease_ms, LEASE_CHECK_MS_MAX)
        while True:
            self._log_new_warnings()
            if self._parts.clock.monotonic_ms() >= check_ms:
                check_ms += min(lease_ms // 2, LEASE_CHECK_MS_MAX)
                if await self._commit(lambda image: expired_leases(image, self._parts.clock.now_ms(), lease_ms)):
                    log.warning("a standby was away for longer than odradek.standby.lease.ms; tombstones are no longer kept for it")
            await asyncio.sleep(RETRY_S)

    async def _check_own_settings(self) -> None:
        """Remove the marks that the brokers' static settings make obsolete, until none is left."""
        while stored.values_under(self._parts.image, stored.INHERITED_DEFAULT) or separate_users.unconfirmed_users(self._parts.image):
            reports = await self._reports()

            def decide(image: MetadataImage, reports: dict[int, Json] = reports) -> list[MetadataRecord]:
                settings = Progress.from_json(reports, image).settings
                records = separate_users.node_user_records(image, {user for broker in settings.values() for user in broker.node_users})
                if settings and settings.keys() == image.cluster.brokers.keys():
                    records += inherited_defaults.release_records(image, [broker.defaults for broker in settings.values()])
                return records

            await self._commit(decide)
            await asyncio.sleep(WATCH_INTERVAL_S)

    async def _stop_predecessor(self) -> None:
        """Notify the predecessor of the promotion as soon as it can be reached."""
        while True:
            try:
                await self._command(standby.STOP, self._state.predecessor_id, generation=self._state.generation)
                is_stopped = True
                break
            except CALL_ERRORS as error:
                if _is_declined(error):
                    is_stopped = False
                    break
                log.debug("the former primary has not learned of the promotion", extra={"reason": reason_of(error)})
            await asyncio.sleep(RETRY_S)
        await self._commit(lambda image: promotion.predecessor_answered(image, is_stopped=is_stopped))

    async def _watch_predecessor(self) -> None:
        """Make both clusters report it whenever the predecessor accepts writes, as it does after a restore or `promote --detach`."""
        clock, predecessor_id = self._parts.clock, self._state.predecessor_id
        while True:
            lease = leases_of(self._parts.image).get(predecessor_id)
            is_following = lease is not None and lease.is_attached and clock.now_ms() - lease.renewed_ms < RENEWED_MS_MAX
            try:
                if not is_following and await self._announce_to(predecessor_id):
                    await self._commit(lambda _: [OtherPrimary(predecessor_id, clock.now_ms(), is_successor=False).record()])
                elif any(
                    other.cluster_id == predecessor_id and not other.is_successor
                    for other in stored.other_primaries(self._parts.image, clock.now_ms())
                ):
                    await self._commit(lambda _: [stored.other_primary_removal(predecessor_id)])
            except CALL_ERRORS as error:
                log.debug("the former primary did not report its role", extra={"reason": reason_of(error)})
            await asyncio.sleep(WATCH_INTERVAL_S)

    async def _announce_to(self, predecessor_id: str) -> bool:
        """Return whether the predecessor accepts writes. If so, it has stored that this cluster does too."""
        status = StandbyStatus.from_json(await self._primary().query({"op": standby.STATUS}))
        if status.cluster_id != predecessor_id:
            self._primary().try_next_server()
        if status.cluster_id != predecessor_id or not status.accepts_writes:
            return False
        try:
            await self._command(standby.ANNOUNCE, predecessor_id, generation=self._state.generation)
        except RequestRefused as error:
            # The controller declines if the status was out of date, or if it was promoted later. 0.6.0 returns another error.
            return not _is_declined(error)
        return True


async def _run_all(duties: Sequence[Coroutine[None, None, None]]) -> None:
    """Run the duties concurrently, so that a cluster that does not respond delays only one. The first exception ends all."""
    tasks = [asyncio.ensure_future(duty) for duty in duties]
    try:
        await asyncio.gather(*tasks)
    finally:
        for task in tasks:
            task.cancel()


def _is_declined(error: Exception) -> bool:
    return isinstance(error, RequestRefused) and error.code is ErrorCode.POLICY_VIOLATION
