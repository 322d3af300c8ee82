"""The service that the members of the `handlers` scenario call if they use `pause_on_outage`, `rate` and batches.

Its one outage lasts much longer than a record's attempts. For a flaky record it requests a delay.
"""

import asyncio
from collections import defaultdict
from itertools import count

from odradek.client import Retry, RetryAfter
from tests.simulator.checkers import handler_history as history

RETRY = Retry(attempts=3, backoff_s=0.05, final=KeyError)
RATE = 20
BATCH_SIZE = 8


class Service:
    def __init__(self, scene, *, has_batches):
        self._scene = scene
        self._has_batches = has_batches
        rng = scene.rng_for("service")
        # The outage starts with a call, so that every run has one.
        self._calls_until_outage = rng.randint(3, 20)
        self._outage_s = rng.uniform(2, 6)
        self._outage_end_s = 0.0
        self._batch_numbers = count()
        self._starts_s = defaultdict(list)
        self._requested_delays = defaultdict(list)

    def options(self, member, rng, note, slow_s):
        """The arguments of `process` for one member."""

        async def handle_batch(records):
            batch = next(self._batch_numbers) if len(records) > 1 else None
            outcome = history.CANCELLED
            for record in records:
                note(history.STARTED, (record.partition, record.offset), batch)
            try:
                await self._call(member, [record.value for record in records], rng, slow_s)
                outcome = history.SUCCEEDED
            except Exception:
                outcome = history.FAILED
                raise
            finally:
                for record in records:
                    note(outcome, (record.partition, record.offset), batch)

        options = {"retry": RETRY, "pause_on_outage": True, "rate": RATE}
        if self._has_batches:
            return options | {"handler": handle_batch, "batch_size": BATCH_SIZE}
        return options | {"handler": lambda record: handle_batch([record])}

    async def _call(self, member, kinds, rng, slow_s):
        clock = asyncio.get_running_loop().time
        self._starts_s[member].append(clock())
        self._calls_until_outage -= 1
        if self._calls_until_outage == 0:
            self._outage_end_s = clock() + self._outage_s
        if clock() < self._outage_end_s:
            self._scene.count("calls in the outage")
            raise ConnectionRefusedError("the service is down")
        await asyncio.sleep(max(history.duration_s(kind, rng, slow_s) for kind in kinds))
        if history.POISON in kinds:
            raise KeyError("sku")
        if history.FLAKY in kinds and rng.random() < 0.4:
            delay_s = rng.uniform(0, 0.3)
            self._scene.count("requested delays")
            self._requested_delays[member].append((clock(), clock() + delay_s))
            raise RetryAfter(delay_s)

    def check(self, dead_letters):
        history.check_outage(dead_letters)
        for member, starts_s in self._starts_s.items():
            history.check_pace(starts_s, self._requested_delays[member], RATE)
