"""The base class of the group and transaction coordinators, which start only when their topic exists.

A node that has never had a group or a transaction does not import their code. Requests fail until the topic exists, and then go to the
`CoordinatorDriver`.

mypyc compiles this module and both subclasses.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Generic, TypeVar

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import MetadataImage

if TYPE_CHECKING:
    from odradek.broker.coordinators.driver import CoordinatorDriver
    from odradek.broker.coordinators.parts import CoordinatorParts
    from odradek.coordinator.shard import Moment, Outcome, Response, Shard, Ticket

AnyShard = TypeVar("AnyShard", bound="Shard")


class LazyCoordinator(ABC, Generic[AnyShard]):
    """A coordinator whose state is stored in `topic`. It subscribes to the metadata after the partition registry."""

    def __init__(self, topic: str, parts: CoordinatorParts) -> None:
        self._topic = topic
        self._parts = parts
        self._driver: CoordinatorDriver[AnyShard] | None = None

    @abstractmethod
    def _make_driver(self) -> CoordinatorDriver[AnyShard]:
        """Create the driver. Called once, when the topic appears; import the coordinator's modules here."""

    def _present_driver(self) -> CoordinatorDriver[AnyShard]:
        if self._driver is None:
            raise RequestRefused(ErrorCode.NOT_COORDINATOR)
        return self._driver

    async def ask(self, key: str, question: Callable[[AnyShard, Ticket, Moment], Outcome]) -> Response:
        """Return the response of the shard that owns `key`.

        Raises:
            RequestRefused: the shard returned an error, is loading, or is not on this node.
        """
        return await self._present_driver().ask(key, question)

    def decide(self, key: str, question: Callable[[AnyShard, Ticket, Moment], Outcome], then: Callable[[Response], None]) -> bool:
        """The callback form of `ask`: `then` receives the response, possibly before this method returns.

        Returns False, with no effect, if the shard is not active on this node. `ask` raises the specific error.
        """
        return self._driver is not None and self._driver.decide(key, question, then)

    def peek_or_none(self, key: str) -> AnyShard | None:
        """Return the shard that owns `key`, for reading, or None if it is not active on this node."""
        return None if self._driver is None else self._driver.peek_or_none(key)

    def shards(self) -> Iterator[AnyShard]:
        """Return every shard of this node, for reading.

        Raises:
            RequestRefused: a shard is loading.
        """
        return iter(()) if self._driver is None else self._driver.shards()

    def loaded_shards(self) -> list[AnyShard]:
        """Return the active shards of this node, skipping those that are loading."""
        return [] if self._driver is None else self._driver.loaded_shards()

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        if self._driver is None and self._topic in image.topics.by_name:
            self._driver = self._make_driver()
        if self._driver is not None:
            self._driver.on_metadata_update(delta, image)

    def close(self) -> None:
        """Stop all shards. Waiting requests fail with NOT_COORDINATOR."""
        if self._driver is not None:
            self._driver.close()
