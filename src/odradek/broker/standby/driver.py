"""Runs a cluster's role on its active controller: follows the primary, or carries out a promotion. A primary has `primary_duties.py`.

Each term (`term.py`) has its own task. A change cancels the task, so a forced promotion never waits for a request to the lost primary.
All progress is in the metadata, and a new term continues from there.
"""

from __future__ import annotations

import asyncio
import logging
from dataclasses import replace
from functools import partial
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.broker.standby import link_protection
from odradek.broker.standby.parts import CALL_ERRORS, StandbyParts, broker_settings, reason_of
from odradek.broker.standby.primary_duties import PrimaryDuties
from odradek.broker.standby.term import RENEWAL_MS_MAX, RETRY_S, WATCH_INTERVAL_S, Term, TermContext, TermEnded, run_all
from odradek.config.broker.own_settings import STANDBY_POINT_INTERVAL_MS
from odradek.config.broker.remote_settings import REMOTE_LOG_STORAGE_SYSTEM_ENABLE
from odradek.config.broker.standby_link import StandbyLink
from odradek.controller.rebuild import with_records
from odradek.metadata import standby_state as stored
from odradek.metadata.image import MetadataImage
from odradek.metadata.record_codec import MetadataRecord
from odradek.metadata.standby_state import is_restored_standby, standby_state
from odradek.protocol import standby
from odradek.protocol.standby import Json
from odradek.standby import foreign_records, promotion, siblings
from odradek.standby.candidates import Candidate
from odradek.standby.followed_metadata import CannotPlace, OwnCluster
from odradek.standby.follower import Follower, halting_records, problem_records
from odradek.standby.log_comparison import Gap
from odradek.standby.progress import Progress, Reports
from odradek.standby.snapshot import Snapshot, partition_names

log = logging.getLogger(__name__)

# How often the brokers are queried while a snapshot waits for its records, and how soon a failed snapshot is repeated at first.
POLL_MS: Final = 100
# Reports take time for each partition, so a large cluster is queried less often.
PARTITIONS_PER_POLL_MS: Final = 10
# A problem is stored once the point has not advanced for this long, in addition to the interval.
PATIENCE_MS: Final = 3_000
WARNING_INTERVAL_MS: Final = 60_000
# The errors of a primary that runs, but cannot take a snapshot now.
_OF_RUNNING_PRIMARY: Final = (ErrorCode.LEADER_NOT_AVAILABLE, ErrorCode.BROKER_NOT_AVAILABLE)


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
        self._context = TermContext(parts, term)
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
        # When the primary last responded as one, and the sibling for which it has stopped its writes.
        self._primary_seen_ms = parts.clock.monotonic_ms()
        self._successor_id = ""
        # Why this standby does not follow the sibling that has taken over.
        self._following_problem = ""
        self._has_stopped_primary = False

    async def run(self) -> None:
        term = self.term
        try:
            if term.role == stored.PROMOTING:
                await self._finish_promotion()
            elif term.role == stored.PRIMARY:
                await PrimaryDuties(self._parts, self._context).run()
            elif term.request == stored.FORCED:
                await self._force_promotion()
            elif term.request == stored.CANCEL:
                await self._cancel_switch()
            elif term.role == stored.STANDBY and not term.is_halted:
                await run_all([self._follow(), self._follow_promoted_sibling()])
            elif term.role == stored.STANDBY and not is_restored_standby(self._parts.image):
                # The former primary may have returned without its last records, or from a backup, before this standby saw the promotion.
                await self._follow_promoted_sibling()
        finally:
            self._context.close()

    async def _note_problem(self, problem: str) -> None:
        await self._context.commit(lambda image: problem_records(image, problem))
        now_ms = self._parts.clock.monotonic_ms()
        if problem and now_ms >= self._quiet_until_ms:
            self._quiet_until_ms = now_ms + WARNING_INTERVAL_MS
            log.warning(
                "standby is not making progress",
                extra={"reason": problem, "help": "the standby keeps retrying; see `odradek standby status`"},
            )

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
                self._context.log_new_warnings()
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
        reports.add(await self._context.reports(None if self.term.request else reports, self._gaps))
        before = follower.recorded

        def decide(image: MetadataImage) -> list[MetadataRecord]:
            progress = reports.progress(image)
            records = follower.on_progress(image, progress)
            return records + follower.lag_records(with_records(image, records) if records else image, progress)

        await self._context.commit(decide)
        self._log_halt()
        progress = reports.progress(self._parts.image)
        if follower.recorded is not None and follower.recorded is not before:
            self._advanced_ms = self._parts.clock.monotonic_ms()
            if self.term.request == stored.PLANNED and follower.recorded.snapshot.final_switch == self.term.switch_number:
                await self._context.commit(lambda image: promotion.begin(image, progress, self._parts.clock.now_ms(), is_planned=True))
        return progress

    async def _try_snapshot(self, progress: Progress, *, is_overdue: bool) -> str:
        """Return why no complete snapshot was taken, or "" on success."""
        try:
            # The primary keeps its writes until a new point has shown that this standby can catch up.
            if self.term.request == stored.PLANNED and self._follower.recorded is not None and not self._has_stopped_primary:
                await self._context.command(standby.STOP, self._context.state.peer_id, switch=self.term.switch_number)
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
        seeks_later_point = is_overdue and self._context.state.has_point and not self.term.request
        requested_ms, digest = clock.now_ms(), "" if follower.latest is None else follower.latest.digest
        query = {"op": standby.SNAPSHOT, "cluster_id": self._parts.cluster_id, "primary_id": self._context.state.peer_id, "digest": digest}
        query["since"] = "" if follower.latest is None else follower.latest.id
        response = await self._context.primary().query({**query, "allow_offline": seeks_later_point})
        standby.require_supported(response, "id", "one of its brokers")
        snapshot = Snapshot.from_json(response, follower.latest)
        self._primary_seen_ms, self._successor_id = clock.monotonic_ms(), snapshot.successor_id
        self._lease_ms = snapshot.lease_ms
        await self._context.commit(lambda image: siblings.address_records(image, snapshot))
        if snapshot.successor_id:
            cause = self._context.siblings.errors.get(snapshot.successor_id, "that cluster has not reported that it is the primary")
            raise PrimaryStopped(siblings.successor_problem(snapshot.successor_id, cause))
        reason = follower.halting_reason(self._parts.image, snapshot)
        if reason is not None:
            await self._context.commit(lambda image: halting_records(image, reason))
            self._log_halt()
            return
        if await self._context.commit(lambda image: foreign_records.halting_records(image, snapshot, progress)):
            self._log_halt()
        lease_id = follower.lease_to_request(self._parts.image, snapshot, requested_ms)
        if lease_id is not None:
            await self._context.command(
                standby.ATTACH, snapshot.cluster_id, lease=lease_id, replaces=snapshot.lease_id, servers=self._own_servers
            )
            await self._context.commit(lambda image: follower.on_lease(image, snapshot, lease_id))
            log.info("following the primary", extra={"primary": snapshot.cluster_id})
            return
        self._require_checked(snapshot.gaps, progress)
        if self._has_stopped_primary and snapshot.final_switch != self.term.switch_number:
            raise NotFinal("the primary has not stopped, or has records that it cannot commit until its ISRs recover")
        candidate = Candidate(snapshot, requested_ms, progress.tokens)
        await self._context.commit(
            partial(follower.space_records, snapshot=snapshot, is_full=is_overdue and bool(progress.full_broker_ids))
        )
        await self._context.commit(lambda image: follower.on_snapshot(image, candidate))
        while await self._context.commit(follower.creation_records):
            pass
        await self._context.commit(follower.provisional_records)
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
        if unchecked and not self._context.state.is_saving:
            raise GapsUnchecked(f"comparing {partition_names(image, unchecked) or 'the logs'} with a primary that has lost power")

    @property
    def _own_servers(self) -> str:
        return siblings.own_servers(self._parts.image, self._context.link)

    async def _renew_lease(self, *, is_urgent: bool = False) -> None:
        """A lease needs no snapshot, so it also lasts while a partition of the primary is offline."""
        now_ms, state = self._parts.clock.monotonic_ms(), self._context.state
        is_due = is_urgent or self._renewed_ms is None or now_ms - self._renewed_ms >= min(self._lease_ms // 4, RENEWAL_MS_MAX)
        if not is_due or not state.lease_id or self._has_stopped_primary:
            return
        ends = self._follower.renewal(self._parts.image)
        try:
            await self._context.command(standby.RENEW, state.peer_id, lease=state.lease_id, ends=ends, servers=self._own_servers)
        except CALL_ERRORS as error:
            log.debug("the primary did not renew the lease", extra={"reason": reason_of(error)})
            self._renewed_ms = None
            return
        # The first point is reported immediately.
        self._renewed_ms = now_ms if state.has_point else None
        self._has_failed_since_renewal = False

    def _log_halt(self) -> None:
        if self._context.state.is_halted:
            log.error("standby has stopped following its primary", extra={"reason": self._context.state.problem})
            raise TermEnded

    # Siblings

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
            links, successors = self._context.sibling_links, {}
            for sibling_id, fork in (await self._context.siblings.forks(links)).items():
                if fork is not None and fork["has_taken_over"] and siblings.is_promoted_sibling(self._parts.image, fork):
                    successors[sibling_id] = fork
                await self._context.note_sibling(sibling_id, accepts_writes=sibling_id in successors)
            self._following_problem = ""
            # An operator has to choose between two promoted siblings.
            if len(successors) == 1 and self._is_primary_gone:
                sibling_id, fork = successors.popitem()
                await self._try_to_follow(links[sibling_id], fork)

    async def _try_to_follow(self, link: StandbyLink, fork: Json) -> None:
        now_ms = self._parts.clock.now_ms()
        try:
            link_protection.require_current_secret(link_protection.accepted_ids(self._parts.configuration.static), fork)
            await self._context.commit(lambda image: siblings.following_records(image, self._parts.cluster_id, link, fork, now_ms))
        except RequestRefused as error:
            self._following_problem = f"this standby cannot follow cluster {fork['cluster_id']}, which has taken over: {reason_of(error)}"
            return
        log.info("another standby has taken over; following it", extra={"primary": fork["cluster_id"]})
        raise TermEnded

    # Promotion

    async def _cancel_switch(self) -> None:
        while True:
            try:
                await self._context.command(standby.RESUME, self._context.state.peer_id, switch=self.term.switch_number)
                break
            except CALL_ERRORS as error:
                await self._note_problem(f"the primary has not confirmed that it accepts writes again: {reason_of(error)}")
            await asyncio.sleep(RETRY_S)
        await self._context.commit(lambda image: [replace(standby_state(image), request="").record()])

    async def _force_promotion(self) -> None:
        while True:
            reports = await self._context.reports()

            def decide(image: MetadataImage, reports: dict[int, Json] = reports) -> list[MetadataRecord]:
                return promotion.force(image, Progress.from_json(reports, image), self._parts.clock.now_ms())

            await self._context.commit(decide)
            await asyncio.sleep(POLL_MS / 1000)

    async def _finish_promotion(self) -> None:
        await self._context.commit(promotion.new_history, is_atomic=False)
        log.info(
            "promoted this cluster", extra={"leader_epoch": self._context.state.generation, "planned": self._context.state.was_planned}
        )
        await self._context.commit(lambda image: promotion.finish(image, self._parts.clock.now_ms()))
