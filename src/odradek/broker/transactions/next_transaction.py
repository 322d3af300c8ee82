"""Holds a producer's request while the markers of its previous transaction are being synced or replicated.

The producer gets the response to EndTxn before the markers are written. Kafka rejects its next request with CONCURRENT_TRANSACTIONS until
they are, and clients then back off for 20 to 100 ms, which is far longer than the markers take. A held request is decided as soon as the
transaction is complete, so its record shares a sync with the record of that completion.

mypyc compiles this module.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable
from typing import final

from odradek.controller.topic_names import TRANSACTION_STATE_TOPIC


def completion_key(transactional_id: str) -> Hashable:
    """The purgatory's key for the completion of this id's transaction."""
    return (TRANSACTION_STATE_TOPIC, transactional_id)


@final
class HeldRequest:
    """Parked under a `completion_key`. `resume` is called at the completion or at the deadline."""

    __slots__ = ("_resume",)

    def __init__(self, resume: Callable[[], None]) -> None:
        self._resume = resume

    def try_complete(self, key: Hashable) -> bool:
        self._resume()
        return True

    def expire(self) -> None:
        self._resume()
