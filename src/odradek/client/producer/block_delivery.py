"""Many records on their way as one thing: what `Producer.place` fills, where nobody asks for the place of each."""

from __future__ import annotations

from typing import final

from odradek.client.errors import ClientError
from odradek.client.producer.core.pending_batch import PendingBatch
from odradek.client.producer.delivery import Delivery


@final
class BlockDelivery:
    """Done when all of its records are written or given up. Batches that others have records in too count as a whole."""

    __slots__ = ("batches", "late")

    def __init__(self) -> None:
        self.batches: set[PendingBatch] = set()
        # Of a record that waits for its partition.
        self.late: list[Delivery] = []

    @property
    def is_done(self) -> bool:
        """Whether nothing of it is on its way any more."""
        return all(batch.is_done for batch in self.batches) and all(one.is_done for one in self.late)

    @property
    def error(self) -> ClientError | None:
        """Why a record could not be written, as far as that is known."""
        errors = [batch.retrieve_error() for batch in self.batches] + [one.error for one in self.late]
        return next((error for error in errors if error is not None), None)
