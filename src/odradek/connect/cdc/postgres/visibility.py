"""Checks that queries see the streamed transactions. A commit is in the WAL before it is visible, notably while it waits for a standby."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from itertools import filterfalse
from typing import Final, final

from odradek.connect.cdc.postgres.replication import Replication

CURRENT_SNAPSHOT: Final = "SELECT txid_current_snapshot()::text"
TRANSACTIONS_MAX: Final = 50_000
# The WAL has 32-bit IDs. One that is further past the newest completed transaction has wrapped around, and is old.
_AHEAD_MAX: Final = 1 << 24
_MASK: Final = 0xFFFFFFFF


@final
class Visibility:
    """`streamed` has the IDs of the transactions that have not been seen to be visible."""

    def __init__(self, replication: Replication) -> None:
        self._replication = replication
        self.streamed: deque[int] = deque(maxlen=TRANSACTIONS_MAX)

    def is_complete(self) -> bool:
        """It blocks."""
        if self.streamed:
            is_visible = visibility_in(self._replication.frequent_row(CURRENT_SNAPSHOT)[0])
            self.streamed = deque(filterfalse(is_visible, self.streamed), TRANSACTIONS_MAX)
        return not self.streamed


def visibility_in(snapshot: str) -> Callable[[int], bool]:
    """Whether a committed transaction is visible in a result of CURRENT_SNAPSHOT, by its 32-bit ID."""
    _, end, listed = snapshot.split(":")
    running, end_id = {int(text) & _MASK for text in listed.split(",") if text}, int(end)
    return lambda transaction_id: transaction_id not in running and (transaction_id - end_id) & _MASK >= _AHEAD_MAX
