"""The share coordinator of this node. The logic is in `coordinator.share`, which is imported only once `__share_group_state` exists.

mypyc compiles this module.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import TYPE_CHECKING, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import StorageFailure
from odradek.config.broker import share_group_settings as setting
from odradek.controller.topic_names import SHARE_GROUP_STATE_TOPIC
from odradek.records.compression import Codec

if TYPE_CHECKING:
    from odradek.broker.coordinators.driver import CoordinatorDriver
    from odradek.broker.coordinators.parts import CoordinatorParts
    from odradek.broker.coordinators.shard_runner import ShardRunner
    from odradek.broker.share_state.persister import StatePersister
    from odradek.coordinator.shard import Moment, Outcome, Response, Ticket
    from odradek.coordinator.share.shard import ShareShard
    from odradek.metadata.delta import MetadataDelta
    from odradek.metadata.image import MetadataImage

log = logging.getLogger(__name__)


@final
class ShareCoordinator:
    """Stores the state of the share partitions whose `__share_group_state` partition this node leads."""

    def __init__(self, parts: CoordinatorParts) -> None:
        self._parts = parts
        self._driver: CoordinatorDriver[ShareShard] | None = None
        self._persister: StatePersister | None = None
        self._is_closed = False

    @property
    def persister(self) -> StatePersister:
        """The client of all share coordinators, including this one. It is created on first use."""
        if self._persister is None:
            from odradek.broker.share_state.persister import StatePersister

            self._persister = StatePersister(self._parts, self.decide)
            if self._is_closed:
                self._persister.close()
        return self._persister

    def decide(self, key: str, question: Callable[[ShareShard, Ticket, Moment], Outcome], then: Callable[[Response], None]) -> ErrorCode:
        """Run `question` on the shard that owns `key`. `then` receives the committed response, possibly before this method returns.

        If the shard is not active on this node, return the reason and do not call `then`.
        """
        driver = self._driver
        if driver is not None and driver.decide(key, question, then):
            return ErrorCode.NONE
        index = None if driver is None else driver.partition_index_of(key)
        if driver is None or index is None or driver.runner_at(index) is None:
            return ErrorCode.NOT_COORDINATOR
        return ErrorCode.COORDINATOR_LOAD_IN_PROGRESS

    def loaded_shards(self) -> list[ShareShard]:
        return [] if self._driver is None else self._driver.loaded_shards()

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        if self._driver is None and SHARE_GROUP_STATE_TOPIC in image.topics.by_name and not self._is_closed:
            self._driver = self._make_driver()
        if self._driver is not None:
            self._driver.on_metadata_update(delta, image)

    def close(self) -> None:
        """Stop the persister and all shards. Waiting requests fail with a retriable error."""
        self._is_closed = True
        if self._persister is not None:
            self._persister.close()
        if self._driver is not None:
            self._driver.close()

    def _make_driver(self) -> CoordinatorDriver[ShareShard]:
        from odradek.broker.coordinators.driver import CoordinatorDriver
        from odradek.broker.coordinators.shard_runner import RunnerParts
        from odradek.coordinator.share.records import BASE_SEQUENCE, RECORD_TYPES
        from odradek.coordinator.share.shard import ShareCoordinatorSettings, ShareShard

        parts, values = self._parts, self._parts.settings
        timeout_ms = values[setting.SHARE_COORDINATOR_WRITE_TIMEOUT_MS]
        runner_parts = RunnerParts(
            clock=parts.clock,
            pool=parts.pool,
            purgatory=parts.purgatory,
            appends=parts.appends,
            record_types=RECORD_TYPES,
            commit_timeout_ms=lambda: timeout_ms,
            load_bytes_max=values[setting.SHARE_COORDINATOR_LOAD_BUFFER_SIZE],
            compression=Codec(values[setting.SHARE_COORDINATOR_STATE_TOPIC_COMPRESSION_CODEC]),
            base_sequence=BASE_SEQUENCE,
        )
        settings = ShareCoordinatorSettings(
            updates_per_snapshot=values[setting.SHARE_COORDINATOR_SNAPSHOT_UPDATE_RECORDS_PER_SNAPSHOT],
            cold_snapshot_interval_ms=values[setting.SHARE_COORDINATOR_COLD_PARTITION_SNAPSHOT_INTERVAL_MS],
            prune_interval_ms=values[setting.SHARE_COORDINATOR_STATE_TOPIC_PRUNE_INTERVAL_MS],
        )
        return CoordinatorDriver(
            SHARE_GROUP_STATE_TOPIC,
            lambda _: ShareShard(settings),
            parts.partitions,
            runner_parts,
            parts.tasks,
            parts.loop.call_later,
            _prune,
        )


def _prune(runner: ShardRunner[ShareShard], effect: object) -> None:
    """Advance the log start offset. Followers copy it, and retention then deletes the segments below it."""
    from odradek.coordinator.share.shard import Prune

    assert isinstance(effect, Prune)
    try:
        runner.partition.delete_records_before(effect.offset)
    except StorageFailure as error:
        log.warning(
            "share group state could not be pruned", extra={"partition": str(runner.partition.topic_partition), "reason": str(error)}
        )
