"""What a server knows about a materialized view, whether it is a Streams application or runs in a circuit."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import Protocol


class Delay(Protocol):
    @property
    def seconds(self) -> float: ...


class RunningView(Protocol):
    """The coroutines raise ClientError and TimeoutError."""

    @property
    def name(self) -> str: ...

    @property
    def delay(self) -> Delay: ...

    @property
    def is_backfilling(self) -> bool:
        """Whether the view has yet to catch up for the first time since it started on this server."""

    @property
    def is_behind(self) -> bool: ...

    @property
    def complete_ms(self) -> Mapping[str, int]:
        """By database source, the time up to which the view has its commits."""

    @property
    def topic_complete_ms(self) -> Mapping[str, int]:
        """The same for the readers of its topic."""

    @property
    def is_topic_backfilling(self) -> bool: ...

    @property
    def is_output_held(self) -> bool:
        """Whether the view's topic lacks changes of its result, because that is or was wrong."""

    @property
    def problems(self) -> list[str]: ...

    @property
    def has_failed_expressions(self) -> bool: ...

    def has_commits_until_ms(self, database: str) -> int | None:
        """None during the backfill."""

    async def catch_up(self, pause: Callable[[], Awaitable[bool]]) -> bool:
        """Wait until its topic has the result of the records that exist now. If `pause` returns False, so does this method."""

    async def has_errors(self) -> bool:
        """Whether its own counts or its tables make the result wrong."""

    async def measure(self) -> tuple[int, int]:
        """Return the lag, and the progress of the backfill in percent."""

    async def record_counts(self) -> dict[str, object]: ...
