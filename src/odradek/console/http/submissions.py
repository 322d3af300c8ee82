"""Runs each submission of a form once. The browser repeats a submission's id after a second click or a lost response."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Awaitable, Callable, Hashable
from typing import Final, final
from weakref import WeakValueDictionary

from starlette.responses import Response

from odradek.console.errors import Failure

SUBMISSIONS_MAX: Final = 5_000
_SUBMISSION_ID: Final = re.compile(r"[\w-]{1,64}", re.ASCII)


@final
class Submissions:
    def __init__(self) -> None:
        # By session and submission id, the oldest first. A submission that failed has no response.
        self._responses: dict[tuple[str, str], Response | None] = {}
        self._locks: WeakValueDictionary[Hashable, asyncio.Lock] = WeakValueDictionary()

    def lock(self, key: Hashable) -> asyncio.Lock:
        return self._locks.setdefault(key, asyncio.Lock())

    async def once(self, session_id: str, submission_id: str, submit: Callable[[], Awaitable[Response]]) -> Response:
        """A repeated submission waits for the first, and gets its response. Raises Failure if the first has failed."""
        if not _SUBMISSION_ID.fullmatch(submission_id):
            raise Failure("The form has no submission id", "Reload the page.")
        key = session_id, submission_id
        async with self.lock(key):
            if key in self._responses:
                return self._repeated(key)
            if len(self._responses) >= SUBMISSIONS_MAX:
                del self._responses[next(iter(self._responses))]
            self._responses[key] = None
            response = self._responses[key] = await submit()
            return response

    def _repeated(self, key: tuple[str, str]) -> Response:
        response = self._responses[key]
        if response is None:
            detail = "It may have taken effect in part. Check that before you submit it again."
            raise Failure("This form was already submitted, and it failed", detail, status=409)
        return response
