"""The points at which a tracer attaches to a broker. This is the only module of the package that a broker needs to start."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, final

if TYPE_CHECKING:
    import asyncio

    from odradek.broker.produce.path import ProducePath
    from odradek.broker.requests.frame_path import FramePath
    from odradek.broker.requests.purgatory import Purgatory
    from odradek.net.frame_connection import WaitingRequest
    from odradek.net.turn import Turn

    Paths = Mapping[int, FramePath]


@final
class TracePoints:
    """Owns the dispatcher's fast paths, which client quotas replace and a tracer wraps, in either order."""

    __slots__ = ("_install", "_paths", "_wrap", "loop", "produce", "purgatory", "turn", "waiting_requests")

    def __init__(
        self,
        paths: Paths,
        install: Callable[[Paths], None],
        produce: ProducePath,
        turn: Turn,
        purgatory: Purgatory,
        waiting_requests: Callable[[], list[WaitingRequest]],
        loop: asyncio.AbstractEventLoop,
    ) -> None:
        self._paths = paths
        self._install = install
        self._wrap: Callable[[Paths], Paths] | None = None
        self.produce = produce
        self.turn = turn
        self.purgatory = purgatory
        self.waiting_requests = waiting_requests
        self.loop = loop

    def use_paths(self, paths: Paths) -> None:
        """Replace the underlying paths."""
        self._paths = paths
        self._install(paths if self._wrap is None else self._wrap(paths))

    def wrap_paths(self, wrap: Callable[[Paths], Paths] | None) -> None:
        """Wrap the paths, or with None restore them."""
        self._wrap = wrap
        self.use_paths(self._paths)
