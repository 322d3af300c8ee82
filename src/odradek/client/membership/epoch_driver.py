"""The heartbeat loop of consumer, share and streams groups. An adapter supplies the requests and applies the assignments."""

from __future__ import annotations

import asyncio
import logging
from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import suppress
from typing import Any, ClassVar, Final, Generic, TypeVar, final

from odradek.base.error_codes import ErrorCode
from odradek.client.consumer.core.group_membership import GroupMembership, log_fields
from odradek.client.consumer.group_coordinator import GroupCoordinator
from odradek.client.errors import ClientError, ConnectionLost, OperationTimedOut
from odradek.client.heartbeat_errors import heartbeat_error
from odradek.client.membership.core.epoch_state import EpochResponse, EpochState
from odradek.client.membership.core.retries import STALLED, Outcome, eviction_reason
from odradek.client.runtime.signals import Signal, first_of
from odradek.protocol.message import Message

log = logging.getLogger("odradek.client")

# The shortest time between a heartbeat whose error was reported and the next one.
ERROR_PAUSE_S: Final = 0.1

Response = TypeVar("Response", bound=EpochResponse)


class EpochAdapter(ABC, Generic[Response]):
    """What differs between the group types."""

    response_type: ClassVar[type[Any]]
    # What enables the group type in a cluster.
    requirement: ClassVar[str]

    @abstractmethod
    def request(self, epoch: int, *, is_resync: bool) -> Message:
        """Build a heartbeat."""

    @abstractmethod
    async def on_accepted(self, response: Response, *, has_joined: bool, is_resync: bool) -> None:
        """Take the assignment from a response."""

    @abstractmethod
    def on_evicted(self, former: GroupMembership | None, reason: str) -> None:
        """Drop the assignment. `former` is None if the member had not joined yet."""

    @abstractmethod
    def on_error(self, error: ClientError) -> bool:
        """Report an error to the application, and return whether the heartbeats continue."""

    def may_join(self) -> bool:
        """An evicted member rejoins only after the application has dropped what it lost."""
        return True

    def after_step(self) -> None:
        """Called after each heartbeat, whatever its outcome."""


@final
class EpochDriver(Generic[Response]):
    """`run` is a task of the client. Setting `hurry` ends its wait for the next heartbeat."""

    def __init__(self, coordinator: GroupCoordinator, state: EpochState, adapter: EpochAdapter[Response], timeout_s: float | None) -> None:
        self.hurry: Final = Signal()
        self._coordinator = coordinator
        self._state = state
        self._adapter = adapter
        self._timeout_s = timeout_s

    def resync(self) -> None:
        """Send all of the member's state now."""
        self._state.needs_resync = True
        self.hurry.set()

    async def run(self, is_alive: Callable[[], bool] = lambda: True) -> None:
        """Send heartbeats until cancelled, or until a fatal error. Leave the group while the application is not alive."""
        state, adapter = self._state, self._adapter
        while True:
            self.hurry.clear()
            try:
                if not is_alive():
                    await self._leave_stalled()
                elif state.is_member or adapter.may_join():
                    await self.beat()
            except ConnectionLost, OperationTimedOut:
                # However long the cluster is unreachable, there is a next heartbeat.
                pass
            except ClientError as error:
                if not adapter.on_error(error):
                    return
                # Each poll that raises the error may set `hurry`.
                await asyncio.sleep(ERROR_PAUSE_S)
            adapter.after_step()
            await first_of([self.hurry], state.delay_s())

    async def beat(self) -> None:
        """Send one heartbeat. Raises ClientError if there is no response, or one with an error that a retry cannot fix."""
        state, adapter = self._state, self._adapter
        former, previous_code, is_resync = state.identity if state.is_member else None, state.error_code, state.on_send()
        try:
            sent_s = asyncio.get_running_loop().time()
            request = adapter.request(state.epoch, is_resync=is_resync)
            response: Response = await self._coordinator.ask(request, adapter.response_type, self._timeout_s)
            outcome = state.on_response(response, asyncio.get_running_loop().time())
            if outcome is Outcome.ACCEPTED:
                state.renewed_s = sent_s
                await adapter.on_accepted(response, has_joined=former is None, is_resync=is_resync)
        except ClientError:
            state.on_failure()
            raise
        code = response.error_code
        if outcome is Outcome.REDISCOVER:
            self._coordinator.lost()
        elif outcome.ends_membership:
            adapter.on_evicted(former, eviction_reason(code))
        elif code == ErrorCode.UNRELEASED_INSTANCE_ID and code != previous_code:
            log.info("waiting for another member to release the group.instance.id", extra=log_fields(state.identity))
        if outcome.is_error:
            raise heartbeat_error(code, response.error_message, adapter.requirement)

    async def leave(self, *, is_for_good: bool = True) -> None:
        """Leave the group. If the request fails, the session times out."""
        if (epoch := self._state.leave(is_for_good=is_for_good)) is not None:
            with suppress(ClientError):
                await self._coordinator.ask(self._adapter.request(epoch, is_resync=False), self._adapter.response_type)

    async def _leave_stalled(self) -> None:
        if self._state.may_be_member:
            former = self._state.identity if self._state.is_member else None
            self._state.forget()
            self._adapter.on_evicted(former, STALLED)
            await self.leave(is_for_good=False)
