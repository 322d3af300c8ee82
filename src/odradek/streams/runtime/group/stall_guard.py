"""Keeps a worker in its group while the application's code blocks the event loop.

Operators stay in the loop's thread, because they may use objects that belong to it. A second thread notices when the loop stops responding.
It then ends the batch in process after its current record, and sends heartbeats until `max.poll.interval.ms` has passed.
"""

from __future__ import annotations

import asyncio
import logging
import threading
import time
from collections.abc import Callable
from typing import Final, final

from odradek.client.streams_group.keepalive import send_heartbeat
from odradek.config.client.consumer_settings import CONSUMER_SETTINGS, HEARTBEAT_INTERVAL_MS, MAX_POLL_INTERVAL_MS
from odradek.config.client.load import load_client_settings
from odradek.streams.runtime.clients import Clients
from odradek.streams.runtime.group.membership import Membership
from odradek.streams.runtime.idle_mode import until_shared_tick

log = logging.getLogger("odradek.streams")

_CHECK_S_MAX: Final = 0.5


@final
class StallGuard:
    """`interrupt` is called in the guard's thread."""

    def __init__(self, clients: Clients, membership: Membership, interrupt: Callable[[], None]) -> None:
        self._clients, self._membership, self._interrupt = clients, membership, interrupt
        values = load_client_settings(CONSUMER_SETTINGS, clients.main_consumer_settings)
        self._heartbeat_s, self._stall_s_max = values[HEARTBEAT_INTERVAL_MS] / 1_000, values[MAX_POLL_INTERVAL_MS] / 1_000
        self._loop = asyncio.get_running_loop()
        self._closed, self._responded = threading.Event(), threading.Event()

    def start(self) -> None:
        self._responded.set()
        threading.Thread(target=self._watch, name=f"{self._clients.name} heartbeats", daemon=True).start()

    def close(self) -> None:
        self._closed.set()

    def _watch(self) -> None:
        probed_s = heartbeat_due_s = 0.0
        wait_s = interval_s = min(self._heartbeat_s, _CHECK_S_MAX)
        while not self._closed.wait(wait_s):
            now_s = time.monotonic()
            if self._responded.is_set():
                self._responded.clear()
                probed_s, wait_s = now_s, until_shared_tick(now_s, interval_s)
                try:
                    self._loop.call_soon_threadsafe(self._responded.set)
                except RuntimeError:  # The loop was closed.
                    return
                continue
            wait_s = interval_s
            self._interrupt()
            if heartbeat_due_s <= now_s < probed_s + self._stall_s_max:
                heartbeat_due_s = now_s + self._heartbeat_s
                self._send_heartbeat()

    def _send_heartbeat(self) -> None:
        clients, given = self._clients, self._clients.environment
        try:
            if (request := self._membership.spare_heartbeat()) is not None:
                group_id, settings = clients.settings.application_id, clients.main_consumer_settings
                asyncio.run(send_heartbeat(group_id, request, settings, given.connector, given.token, given.new_rng()))
        except Exception as error:  # also from the application's connector
            log.info("a heartbeat failed while the event loop was blocked", extra={"reason": repr(error)})
