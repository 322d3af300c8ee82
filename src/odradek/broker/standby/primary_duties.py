"""The duties of a primary's active controller towards its standbys, its predecessor and its siblings.

For example, `west` was promoted while `east` was down. It contacts `east` every second until that has stopped its writes, and then keeps
checking its role, because a restore could make it a primary again. It also ends the lease of any standby that stays away.
"""

from __future__ import annotations

import asyncio
import logging
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.broker.standby.parts import CALL_ERRORS, StandbyParts, reason_of
from odradek.broker.standby.term import RENEWAL_MS_MAX, RETRY_S, WATCH_INTERVAL_S, TermContext, run_all
from odradek.config.broker.own_settings import STANDBY_LEASE_MS
from odradek.controller import backup_commands
from odradek.controller.standby_commands import expired_leases
from odradek.metadata import standby_state as stored
from odradek.metadata.image import MetadataImage
from odradek.metadata.record_codec import MetadataRecord
from odradek.metadata.standby_offsets import leases_of
from odradek.metadata.standby_state import OtherPrimary
from odradek.protocol import standby
from odradek.protocol.standby import Json, StandbyStatus
from odradek.standby import inherited_defaults, promotion, separate_users, siblings
from odradek.standby.progress import Progress

log = logging.getLogger(__name__)

LEASE_CHECK_MS_MAX: Final = 60_000
# A predecessor that has renewed its lease within this time is a standby.
RENEWED_MS_MAX: Final = 2 * RENEWAL_MS_MAX


@final
class PrimaryDuties:
    """`run` continues until it is cancelled, or raises TermEnded."""

    def __init__(self, parts: StandbyParts, context: TermContext) -> None:
        self._parts = parts
        self._context = context

    async def run(self) -> None:
        await self._context.commit(inherited_defaults.frozen_records)
        duties = [self._expire_leases(), self._check_own_settings()]
        if self._context.term.link is not None:
            duties.append(self._stop_predecessor())
        elif self._context.term.watched_link is not None:
            duties.append(self._watch_predecessor())
        if self._context.term.link is not None or self._context.term.watched_link is not None:
            duties.append(self._watch_siblings())
        await run_all(duties)

    async def _expire_leases(self) -> None:
        """End the leases of standbys that stay away."""
        lease_ms = self._parts.configuration[STANDBY_LEASE_MS]
        # After this cluster was down, its standbys get time to renew.
        check_ms = self._parts.clock.monotonic_ms() + min(lease_ms, LEASE_CHECK_MS_MAX)
        while True:
            self._context.log_new_warnings()
            if self._parts.clock.monotonic_ms() >= check_ms:
                check_ms += min(lease_ms // 2, LEASE_CHECK_MS_MAX)
                if await self._context.commit(lambda image: expired_leases(image, self._parts.clock.now_ms(), lease_ms)):
                    log.warning(
                        "a standby was away for longer than odradek.standby.lease.ms; tombstones are no longer kept for it",
                        extra={"help": "if that standby returns, run `odradek standby rejoin` on it"},
                    )
                if await self._context.commit(lambda image: backup_commands.expiry_records(image, self._parts.clock.now_ms(), lease_ms)):
                    log.warning(
                        "a backup was away for longer than odradek.standby.lease.ms; its next start copies everything again",
                        extra={"help": "start the backup's service, or run `odradek backup forget`"},
                    )
            await asyncio.sleep(RETRY_S)

    async def _check_own_settings(self) -> None:
        """Remove the marks that the brokers' static settings make obsolete, until none is left."""
        while stored.values_under(self._parts.image, stored.INHERITED_DEFAULT) or separate_users.unconfirmed_users(self._parts.image):
            reports = await self._context.reports()

            def decide(image: MetadataImage, reports: dict[int, Json] = reports) -> list[MetadataRecord]:
                settings = Progress.from_json(reports, image).settings
                records = separate_users.node_user_records(image, {user for broker in settings.values() for user in broker.node_users})
                if settings and settings.keys() == image.cluster.brokers.keys():
                    records += inherited_defaults.release_records(image, [broker.defaults for broker in settings.values()])
                return records

            await self._context.commit(decide)
            await asyncio.sleep(WATCH_INTERVAL_S)

    async def _stop_predecessor(self) -> None:
        """Notify the predecessor of the promotion as soon as it can be reached."""
        while True:
            try:
                await self._context.command(standby.STOP, self._context.state.predecessor_id, generation=self._context.state.generation)
                is_stopped = True
                break
            except CALL_ERRORS as error:
                if _is_declined(error):
                    is_stopped = False
                    break
                log.debug("the former primary has not learned of the promotion", extra={"reason": reason_of(error)})
            await asyncio.sleep(RETRY_S)
        await self._context.commit(lambda image: promotion.predecessor_answered(image, is_stopped=is_stopped))

    async def _watch_predecessor(self) -> None:
        """Make both clusters report it whenever the predecessor accepts writes, as it does after a restore or `promote --detach`."""
        clock, predecessor_id = self._parts.clock, self._context.state.predecessor_id
        while True:
            lease = leases_of(self._parts.image).get(predecessor_id)
            is_following = lease is not None and lease.is_attached and clock.now_ms() - lease.renewed_ms < RENEWED_MS_MAX
            try:
                if not is_following and await self._announce_to(predecessor_id):
                    await self._context.commit(lambda _: [OtherPrimary(predecessor_id, clock.now_ms(), is_successor=False).record()])
                elif any(
                    other.cluster_id == predecessor_id and not other.is_successor
                    for other in stored.other_primaries(self._parts.image, clock.now_ms())
                ):
                    await self._context.commit(lambda _: [stored.other_primary_removal(predecessor_id)])
            except CALL_ERRORS as error:
                log.debug("the former primary did not report its role", extra={"reason": reason_of(error)})
            await asyncio.sleep(WATCH_INTERVAL_S)

    async def _announce_to(self, predecessor_id: str) -> bool:
        """Return whether the predecessor accepts writes. If so, it has stored that this cluster does too."""
        status = StandbyStatus.from_json(await self._context.primary().query({"op": standby.STATUS}))
        if status.cluster_id != predecessor_id:
            self._context.primary().try_next_server()
        if status.cluster_id != predecessor_id or not status.accepts_writes:
            return False
        try:
            await self._context.command(standby.ANNOUNCE, predecessor_id, generation=self._context.state.generation)
        except RequestRefused as error:
            # The controller declines if the status was out of date, or if it was promoted later.
            return not _is_declined(error)
        return True

    async def _watch_siblings(self) -> None:
        """Make both clusters report it whenever a sibling of this promoted cluster accepts writes too."""
        while links := self._context.sibling_links:
            for sibling_id, fork in (await self._context.siblings.forks(links)).items():
                is_promoted = fork is not None and siblings.is_promoted_sibling(self._parts.image, fork)
                await self._context.note_sibling(sibling_id, accepts_writes=is_promoted)
                try:
                    if is_promoted:
                        await self._context.siblings.announce(sibling_id)
                except CALL_ERRORS as error:
                    log.debug("a promoted sibling has not learned of this cluster", extra={"reason": reason_of(error)})
            await asyncio.sleep(WATCH_INTERVAL_S)
        self._context.siblings.close()


def _is_declined(error: Exception) -> bool:
    return isinstance(error, RequestRefused) and error.code is ErrorCode.POLICY_VIOLATION
