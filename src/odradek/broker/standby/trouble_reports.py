"""Tells the primary that this standby does not protect it, so that `odradek status` and `doctor` say so on both clusters.

A healthy standby sends nothing, except once to withdraw its report. `metadata/standby_reports.py` has the primary's side.
"""

from __future__ import annotations

import asyncio
import logging

from odradek.base.errors import SettingError
from odradek.broker.standby.parts import CALL_ERRORS, StandbyParts, reason_of
from odradek.broker.standby.primary_client import PrimaryClient
from odradek.config.broker.standby_link import StandbyLink
from odradek.metadata.standby_reports import REPORT_INTERVAL_MS
from odradek.metadata.standby_state import is_restored_standby, standby_state
from odradek.protocol import standby
from odradek.standby.status import standby_status

log = logging.getLogger(__name__)


async def report_trouble(parts: StandbyParts, link_text: str) -> None:
    """Run on a standby's active controller, until cancelled."""
    if is_restored_standby(parts.image):
        # It has the id of the standby that it was copied from.
        return
    if not standby_state(parts.image).is_halted:
        # Right after a start, the point is always old or missing.
        await asyncio.sleep(REPORT_INTERVAL_MS / 1_000)
    reported = ""
    while True:
        status = standby_status(parts.image, parts.cluster_id, parts.clock.now_ms())
        if status.peer_id and (status.trouble or reported):
            command = {"op": standby.REPORT, "cluster_id": parts.cluster_id, "primary_id": status.peer_id, "trouble": status.trouble}
            if await _send(parts, link_text, command):
                reported = status.trouble
        await asyncio.sleep(REPORT_INTERVAL_MS / 1_000)


async def _send(parts: StandbyParts, link_text: str, command: standby.Json) -> bool:
    """Return whether the primary has stored the report."""
    try:
        client = PrimaryClient(parts, StandbyLink.from_text(link_text), lambda: standby_state(parts.image).peer_servers)
    except SettingError:
        # The standby's own status reports an unusable link.
        return False
    try:
        for _ in client.servers:
            try:
                await client.command(command)
            except CALL_ERRORS as error:
                log.debug("the primary did not accept this standby's report", extra={"reason": reason_of(error)})
            else:
                return True
        return False
    finally:
        client.close()
