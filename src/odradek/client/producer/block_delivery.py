"""The combined result of many records, which `Producer.place` and `Producer.send_rows` fill."""

from __future__ import annotations

from typing import final

from odradek.client.errors import ClientError
from odradek.client.producer.core.pending_batch import PendingBatch
from odradek.client.producer.delivery import Delivery


@final
class BlockDelivery:
    """Done when all of its records are delivered or have failed. A batch that also holds other records counts as a whole.

    >>> BlockDelivery().is_done
    True
    """

    __slots__ = ("batches", "late")

    def __init__(self) -> None:
        self.batches: set[PendingBatch] = set()
        # The deliveries of records that wait for their partition.
        self.late: list[Delivery] = []

    @property
    def is_done(self) -> bool:
        """Whether no record is pending any more."""
        return all(batch.is_done for batch in self.batches) and all(one.is_done for one in self.late)

    def add(self, delivery: Delivery) -> None:
        """Include a record of `Producer.send`.

        >>> block = BlockDelivery()
        >>> block.add(producer.send("drinks", "tea"))
        """
        self.late[:] = [one for one in (*self.late, delivery) if not one.is_done or one.error is not None]

    @property
    def error(self) -> ClientError | None:
        """The error of a record that has failed so far, or None."""
        errors = [batch.retrieve_error() for batch in self.batches] + [one.error for one in self.late]
        return next((error for error in errors if error is not None), None)
