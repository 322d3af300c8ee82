"""The part of a shutdown in which a broker keeps serving while its clients move to the other brokers.

The metadata names this broker until its leaderships have moved. A client that finds its port closed, or its coordinator stopped, backs off
or fails. A client that gets NOT_LEADER_OR_FOLLOWER with the new leader (KIP-951) continues immediately.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from odradek.broker.share.leaders import SharePartitionLeaders

ACKNOWLEDGEMENTS_S_MAX: Final = 1.0
ACKNOWLEDGEMENTS_PAUSE_S: Final = 0.005
# Longer than the default retry backoff of Java and librdkafka.
QUIET_S: Final = 0.2
QUIET_CHECKS_MAX: Final = 5


async def finish_deliveries(leaders: SharePartitionLeaders) -> None:
    """Stop delivering to share consumers, and wait for their acknowledgements: the next leader does not know their locks."""
    leaders.stop_delivering()
    clock = asyncio.get_running_loop().time
    deadline_s = clock() + ACKNOWLEDGEMENTS_S_MAX
    while clock() < deadline_s and any(leader.has_open_deliveries for leader in leaders):
        await asyncio.sleep(ACKNOWLEDGEMENTS_PAUSE_S)


async def redirect_clients(requests_count: Callable[[], int]) -> None:
    """Keep serving until no more requests arrive. `requests_count` covers the open connections."""
    previous = 0
    for _ in range(QUIET_CHECKS_MAX):
        if (count := requests_count()) == previous:
            return
        previous = count
        await asyncio.sleep(QUIET_S)
