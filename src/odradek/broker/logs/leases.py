"""Waiting for a lease on a log (`storage.log.owner`)."""

from __future__ import annotations

import asyncio
from typing import Final

from odradek.storage.log.owner import Lease

POLL_INTERVAL_S: Final = 0.01


async def wait_for_grant(lease: Lease) -> bool:
    """Wait until the lease is granted. Returns False if it was revoked first."""
    while not lease.is_granted and not lease.is_revoked:
        await asyncio.sleep(POLL_INTERVAL_S)
    return not lease.is_revoked
