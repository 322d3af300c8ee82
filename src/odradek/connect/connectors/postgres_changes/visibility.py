"""Checks that queries see the streamed transactions. A commit is in the WAL before it is visible, notably while it waits for a standby."""

from __future__ import annotations

from collections import deque
from typing import Final, final

from odradek.connect.connectors.postgres_changes.replication import Replication

TRANSACTIONS_MAX: Final = 50_000
# The WAL has 32-bit IDs. One that is further past the newest completed transaction has wrapped around, and is old.
_AHEAD_MAX: Final = 1 << 24
_MASK: Final = 0xFFFFFFFF


@final
class Visibility:
    """`streamed` has the IDs of the transactions that have not been seen to be visible."""

    def __init__(self, replication: Replication) -> None:
        self._run = replication.run
        self.streamed: deque[int] = deque(maxlen=TRANSACTIONS_MAX)

    def is_complete(self) -> bool:
        """It blocks."""
        if self.streamed:
            _, end, listed = self._run("SELECT txid_current_snapshot()::text")[0][0].split(":")
            running, end_id = {int(one) & _MASK for one in listed.split(",") if one}, int(end)
            invisible = [one for one in self.streamed if one in running or (one - end_id) & _MASK < _AHEAD_MAX]
            self.streamed = deque(invisible, TRANSACTIONS_MAX)
        return not self.streamed
