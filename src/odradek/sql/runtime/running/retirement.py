"""Ends a wait for a query that no longer exists."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from typing import Any, Final, TypeVar

from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.state import Deployment

T = TypeVar("T")

_POLL_S: Final = 0.5


async def unless_retired(services: Services, deployment: Deployment, work: Coroutine[Any, Any, T]) -> T | None:
    """Return None if the query is dropped or replaced meanwhile. Requests for its deleted topics would retry until they time out."""
    task = asyncio.create_task(work)
    try:
        while deployment.application_id not in services.state.retired:
            if (await asyncio.wait([task], timeout=_POLL_S))[0]:
                return task.result()
        return None
    finally:
        task.cancel()
