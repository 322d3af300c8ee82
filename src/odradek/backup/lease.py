"""The writer's side of a backup's lease. Each renewal reports the last entry, so any service can continue from it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from contextlib import suppress
from itertools import count
from typing import Final, final

from odradek.backup.source import CLUSTER_ERRORS, Source
from odradek.backup.trouble import Trouble
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import OdradekError, RequestRefused
from odradek.protocol import standby
from odradek.protocol.standby import BACKUP_DELAY_MS_MAX, BACKUP_TAKEOVER_MS

# Longer than the default interval, so a backup that reaches its points renews only with them.
RENEWAL_INTERVAL_S: Final = 0.45 * BACKUP_TAKEOVER_MS / 1000
RETRY_S: Final = 0.5


class LeaseLost(OdradekError):
    """Another writer has the lease, the cluster is no longer the same primary in the same history, or the writer's base is gone."""


@final
class Lease:
    """`trouble` returns what the status is to show."""

    def __init__(self, source: Source, writer: str, trouble: Callable[[], Trouble]) -> None:
        self._source = source
        self.writer = writer
        self._trouble = trouble
        self._numbers = count(1)
        self._renewed_s = 0.0
        self._has_found_damage = False
        self._is_head_discarded = False
        self.head = ""
        self.other_histories_count = 0
        # The times of the last complete point, and of the last incomplete one after it.
        self.point_ms: int | None = None
        self.incomplete_point_ms: int | None = None
        # The cluster may remove the tombstones below these offsets. None leaves the offsets that it has.
        self.ends: Mapping[str, list[int]] | None = None

    async def renew(self, *, is_released: bool = False) -> None:
        """Raises LeaseLost, or one of `CLUSTER_ERRORS`."""
        self._renewed_s = asyncio.get_running_loop().time()
        trouble = self._trouble()
        renewal = {"writer": self.writer, "number": next(self._numbers), "is_released": is_released}
        renewal |= {"problem": trouble.text, "problem_kind": trouble.kind, "problem_command": trouble.command}
        renewal |= {"point_ms": self.point_ms, "incomplete_point_ms": self.incomplete_point_ms, "has_found_damage": self._has_found_damage}
        if self._is_head_discarded:
            renewal |= {"head": "", "ends": {}, "other_histories_count": self.other_histories_count}
        elif self.ends is not None:
            renewal |= {"head": self.head, "ends": self.ends, "other_histories_count": self.other_histories_count}
        try:
            await self._source.command(standby.RENEW_BACKUP, renewal)
        except RequestRefused as error:
            if error.code in (ErrorCode.POLICY_VIOLATION, ErrorCode.INCONSISTENT_CLUSTER_ID):
                raise LeaseLost(error.message) from error
            raise

    async def renew_until_stored(self) -> None:
        """For lower offsets, which must be in force before records are fetched again. Raises LeaseLost."""
        while True:
            with suppress(*CLUSTER_ERRORS):
                return await self.renew()
            await asyncio.sleep(RETRY_S)

    async def report_damage(self) -> None:
        """The status then warns for a whole window, also after the service has copied everything again. Raises LeaseLost."""
        self._has_found_damage = True
        await self.renew_until_stored()
        self._has_found_damage = False

    def discard_head(self) -> None:
        """From the next renewal on, the next writer has no entry to continue from, and so copies everything again."""
        self._is_head_discarded = True

    async def report_incomplete_point(self, time_ms: int) -> None:
        """Call it before the point is stored, because a default restore fails from then on. Raises LeaseLost."""
        self.incomplete_point_ms = time_ms
        # Without a controller, the points must continue. By then, the status calls the last complete one stale.
        with suppress(TimeoutError):
            async with asyncio.timeout(BACKUP_DELAY_MS_MAX / 1000):
                await self.renew_until_stored()

    async def keep(self) -> None:
        """Renew the lease whenever no entry has. Raises LeaseLost."""
        loop = asyncio.get_running_loop()
        self._renewed_s = loop.time()
        while True:
            renewed_s = self._renewed_s
            await asyncio.sleep(renewed_s + RENEWAL_INTERVAL_S - loop.time())
            if self._renewed_s == renewed_s:
                await self.renew_until_stored()
