"""One node's part in a standby cluster or in its primary: starts and stops the tasks that the cluster's role needs."""

from __future__ import annotations

import asyncio
import logging
from contextlib import suppress
from functools import partial
from typing import Final, final

from odradek.base.events import wait_for_event
from odradek.broker.standby import link_protection
from odradek.broker.standby.copies import Copies
from odradek.broker.standby.driver import RoleDriver
from odradek.broker.standby.link_keeper import LinkKeeper
from odradek.broker.standby.parts import StandbyParts
from odradek.broker.standby.primary_client import PrimaryClient
from odradek.broker.standby.snapshots import Snapshots
from odradek.broker.standby.term import RETRY_S, Term, TermEnded
from odradek.broker.standby.trouble_reports import report_trouble
from odradek.config.broker.roles import is_broker, is_controller
from odradek.config.broker.standby_link import StandbyLink, configured_link, require_protection
from odradek.controller.standby_commands import StandbyCommands
from odradek.metadata import standby_state as stored
from odradek.metadata.image import MetadataImage
from odradek.metadata.record_codec import MetadataRecord
from odradek.metadata.standby_presence import has_standby_state
from odradek.metadata.standby_state import NO_STATE, standby_state, write_rejection
from odradek.protocol.standby import UNHEARD_POLL_S, UNHEARD_WAIT_S
from odradek.standby.status import has_unheard_standby

log = logging.getLogger(__name__)

# A change of the active controller need not change the metadata.
TERM_CHECK_S: Final = 0.5
# A read-only cluster draws producer ids at random from a range that no block reaches.
SUBSTITUTE_IDS_FIRST: Final = 1 << 62
SUBSTITUTE_IDS_BITS: Final = 61


@final
class StandbyService:
    """Created on first use (`standby_switch`). It starts no task until the metadata has standby state."""

    def __init__(self, parts: StandbyParts) -> None:
        self.parts = parts
        self.copies = Copies(parts)
        self.snapshots = Snapshots(parts, self.copies.roles.gaps)
        self._role = stored.PRIMARY
        self._generation = 0
        self._wake = asyncio.Event()
        self._copying: asyncio.Task[None] | None = None
        self._watching: asyncio.Task[None] | None = None
        self._driving: asyncio.Task[None] | None = None
        self._keeping_link: asyncio.Task[None] | None = None
        self._reporting: asyncio.Task[None] | None = None
        self._is_closed = False
        self._started_ms = parts.clock.now_ms()

    @property
    def has_unheard_standby(self) -> bool:
        return has_unheard_standby(self.parts.image, self._started_ms)

    async def wait_for_standbys(self) -> None:
        """Return once every standby has confirmed or ended this cluster's role as the primary, or after UNHEARD_WAIT_S."""
        with suppress(TimeoutError):
            async with asyncio.timeout(UNHEARD_WAIT_S):
                while self.has_unheard_standby:
                    await asyncio.sleep(UNHEARD_POLL_S)

    @property
    def write_rejection(self) -> str | None:
        return write_rejection(self.parts.image)

    def configure(self) -> None:
        """Make a new cluster a standby of the primary in the node's settings. Raises SettingError if they are unusable."""
        link = configured_link(self.parts.configuration.static)
        if link is not None:
            link.check()
            require_protection(link, self.parts.configuration.static)
            link_protection.protected_new_link(link, self.parts.configuration.static, self.parts.link_keys).check()
            self.parts.controller.after_activation = partial(self._configured_records, link)

    def _configured_records(self, link: StandbyLink) -> list[MetadataRecord]:
        image = self.parts.controller.controller.image
        stored_text = stored.standby_values(image).get(stored.LINK)
        stored_link = None if stored_text is None else StandbyLink.from_text(stored_text)
        protected = link_protection.replacement(stored_link, link, self.parts.configuration.static, self.parts.link_keys)
        commands = StandbyCommands(image=image, cluster_id=self.parts.cluster_id, now_ms=self.parts.clock.now_ms())
        records = commands.on_activation(link, protected)
        if not records and standby_state(image) is NO_STATE:
            log.warning(
                "odradek.standby.of has no effect, because this cluster has topics; `odradek standby rejoin` makes it a standby",
                extra={"help": "to create a new standby instead, start it with empty log directories"},
            )
        return records

    def connect(self, link: StandbyLink) -> PrimaryClient:
        """Raises SettingError if the link is unusable, or would expose the primary's data."""
        link.check()
        require_protection(link, self.parts.configuration.current)
        return PrimaryClient(self.parts, link)

    def on_metadata_update(self, image: MetadataImage) -> None:
        """Called before the partition registry gets the update."""
        if self._is_closed or not (has_standby_state(image) or self._watching):
            return
        state, settings = standby_state(image), self.parts.configuration.static
        if (state.role, state.generation) != (self._role, self._generation):
            if state.role != self._role:
                log.info("the cluster's role has changed", extra={"role": state.role, "peer": state.peer_id})
            self._role, self._generation = state.role, state.generation
            self.parts.producer_ids.substitute(None if state.role == stored.PRIMARY else self._substitute_id)
        self.copies.on_metadata_update()
        if state.role != stored.STANDBY and self._copying is not None:
            self._copying.cancel()
            self._copying = None
        elif state.role == stored.STANDBY and self._copying is None and is_broker(settings):
            self._copying = self.parts.tasks.keep(self.copies.run, name="standby copies")
        if self._watching is None and is_controller(settings):
            self._watching = self.parts.tasks.keep(self._watch_terms, name="standby")
        self._wake.set()

    def close(self) -> None:
        self._is_closed = True
        self.copies.stop()
        self.copies.roles.gaps.close()
        for task in (self._copying, self._watching, self._driving, self._keeping_link, self._reporting):
            if task is not None:
                task.cancel()

    def _substitute_id(self) -> int:
        return SUBSTITUTE_IDS_FIRST + self.parts.rng.getrandbits(SUBSTITUTE_IDS_BITS)

    async def _watch_terms(self) -> None:
        controller, running = self.parts.controller, None
        while True:
            term = Term.of(self.parts.image, controller.raft.node.epoch) if controller.is_active else None
            if term != running:
                if self._driving is not None:
                    self._driving.cancel()
                running = term
                self._driving = None if term is None else self.parts.tasks.keep(partial(self._drive, term), name="standby")
                self._keep_link(None if term is None else term.link or term.watched_link)
                self._report_trouble(term.link if term is not None and term.role == stored.STANDBY else None)
            await wait_for_event(self._wake, TERM_CHECK_S)

    def _keep_link(self, link_text: str | None) -> None:
        if self._keeping_link is not None:
            self._keeping_link.cancel()
            self._keeping_link = None
        if link_text is not None and StandbyLink.from_text(link_text).has_credentials:
            self._keeping_link = self.parts.tasks.keep(LinkKeeper(self.parts, link_text).run, name="standby")

    def _report_trouble(self, link_text: str | None) -> None:
        if self._reporting is not None:
            self._reporting.cancel()
            self._reporting = None
        if link_text is not None:
            self._reporting = self.parts.tasks.keep(partial(report_trouble, self.parts, link_text), name="standby")

    async def _drive(self, term: Term) -> None:
        """Run a term until it is cancelled. If a commit has failed, the term starts again from the stored state."""
        while True:
            with suppress(TermEnded):
                await RoleDriver(self.parts, term).run()
                return
            await asyncio.sleep(RETRY_S)
