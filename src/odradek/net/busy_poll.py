"""Whether the node looks for a request that is about to come, instead of going to sleep and being woken for it.

The requests of a transaction come one by one, each upon the response to the last. Where the producer is near, falling asleep and waking
between two of them takes a third of a commit's time, and on a virtual machine most of that of the slowest. Where it is far, or needs this
very processor, looking is in vain; so each miss doubles the number of times that it is not tried.

mypyc compiles this module; it also runs as it stands.
"""

from __future__ import annotations

from typing import Final, final

# Enough for a producer on the same machine, which has to wake first.
AWAKE_S_MAX: Final = 150e-6
# With producers that never come in time, looking then costs less than a microsecond a request.
SKIPPED_MAX: Final = 255


@final
class StayingAwake:
    """What became of the last times that a request was expected."""

    __slots__ = ("_skipped_count", "_skips_left")

    def __init__(self) -> None:
        self._skipped_count = 0
        self._skips_left = 0

    def decide(self) -> bool:
        """A request is expected: whether to look for it. If so, `note` follows."""
        if self._skips_left == 0:
            return True
        self._skips_left -= 1
        return False

    def note(self, *, has_come: bool) -> None:
        """Whether anything came within `AWAKE_S_MAX`."""
        self._skipped_count = 0 if has_come else min(2 * self._skipped_count + 1, SKIPPED_MAX)
        self._skips_left = self._skipped_count
