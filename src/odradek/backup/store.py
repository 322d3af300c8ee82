"""Runs a backup's blocking calls to its bucket in threads, and retries them until they succeed.

An object's name is unique and its contents are fixed, so a write whose response was lost can simply be repeated.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from concurrent.futures import Executor
from itertools import count
from typing import Final, TypeVar, final

from odradek.base.backoff import Backoff
from odradek.buckets.bucket import Bucket
from odradek.storage.tiered.store import StoreError

Result = TypeVar("Result")

RETRY_S: Final = Backoff(0.25, 10.0)


@final
class Store:
    def __init__(self, bucket: Bucket, threads: Executor) -> None:
        self.bucket = bucket
        self._threads = threads
        self._errors: dict[object, str] = {}

    @property
    def problem(self) -> str:
        """The error of a call that is being retried, or an empty string."""
        return next(iter(self._errors.values()), "")

    async def put(self, name: str, chunks: Sequence[bytes]) -> None:
        await self.call(lambda: self.bucket.put(name, iter(chunks), sum(map(len, chunks))))

    async def call(self, work: Callable[[], Result]) -> Result:
        attempts = count()
        try:
            while True:
                try:
                    return await asyncio.get_running_loop().run_in_executor(self._threads, work)
                except StoreError as error:
                    self._errors[attempts] = str(error)
                await asyncio.sleep(RETRY_S.delay(next(attempts)))
        finally:
            self._errors.pop(attempts, None)
