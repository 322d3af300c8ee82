"""What one client session requires of the versions that it reads."""

from __future__ import annotations

from collections.abc import Callable
from typing import final

from odradek.sql.followed.source_follower import SourceFollower
from odradek.sql.followed.versions import Pin, Version


@final
class SessionVersions:
    """The maps are by the id of a source. `position` returns the text of the position that the client has set, if any."""

    def __init__(self) -> None:
        self.position: Callable[[], str] = lambda: ""
        # The last position for which the source has confirmed a barrier.
        self.confirmed: dict[str, str] = {}
        # A REPEATABLE READ transaction sets this while one of its queries starts.
        self.is_repeatable = False
        self.pins: dict[str, Pin] = {}

    def keep(self, follower: SourceFollower, version: Version) -> None:
        """Call this with the version that a statement reads. The first one of a repeatable transaction stays until `release`."""
        if (self.is_repeatable or self.pins) and follower.id not in self.pins:
            self.pins[follower.id] = follower.pins.add(version)

    def release(self) -> None:
        while self.pins:
            self.pins.popitem()[1].release()
