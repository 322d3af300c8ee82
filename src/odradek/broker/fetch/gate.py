"""The interface for filtering the partitions of a fetch before they are read. Most nodes have no such filter.

mypyc compiles this module.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import TYPE_CHECKING

from mypy_extensions import mypyc_attr

from odradek.broker.fetch.plan import PartitionFetch, PartitionResult
from odradek.broker.fetch.request import FetchFrame

if TYPE_CHECKING:
    from odradek.broker.requests.context import RequestContext


@mypyc_attr(allow_interpreted_subclasses=True)
class FetchGate(ABC):
    """Removes the partitions that must not be read for a request."""

    __slots__ = ()

    @abstractmethod
    def sort_out(
        self, known: list[PartitionFetch], unknown: list[PartitionResult], request: FetchFrame, context: RequestContext
    ) -> tuple[list[PartitionFetch], list[PartitionResult], bool]:
        """Return the partitions to read, the results for all others, and whether the response must be sent immediately.

        `unknown` holds the results for partitions that do not exist.
        """

    def without_revoked(self, found: list[PartitionResult], replica_id: int, context: RequestContext) -> list[PartitionResult]:
        """Replace the results that the client may no longer read. The ACLs have changed while its request was waiting."""
        return found
