"""The result of a pure decision: the records that change the state, and the response to send once they are durable.

Deciding changes nothing. The driver appends the records, `replay` applies them, and only then is the response sent. A rejection is a
decision without records, and a crash before the append leaves no trace.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Generic, TypeVar

from odradek.base.quick_dataclass import dataclass

Record = TypeVar("Record")
Response = TypeVar("Response")


@dataclass(frozen=True, slots=True)
class Decision(Generic[Record, Response]):
    """Records to append (atomically if `is_atomic`), and the response to send once they are committed."""

    records: Sequence[Record]
    response: Response
    is_atomic: bool = True

    @classmethod
    def refused(cls, response: Response) -> Decision[Record, Response]:
        """A decision that changes nothing."""
        return cls(records=(), response=response)
