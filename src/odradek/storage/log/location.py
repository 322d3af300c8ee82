"""A log's directory and partition, and the resources that it shares with the node's other logs. mypyc compiles this module."""

from __future__ import annotations

import random
from collections.abc import Callable
from dataclasses import dataclass, field

from odradek.base.clock import Clock
from odradek.base.errors import StorageFailure
from odradek.base.identifiers import TopicPartition
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.storage.files.delayed_deletions import DelayedDeletions
from odradek.storage.files.disk_health import DiskHealth
from odradek.storage.files.disk_space import DiskSpace
from odradek.storage.files.disk_steps import DiskSteps
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.files.open_files import OpenFiles
from odradek.storage.files.truncated_file import TruncatedFile
from odradek.storage.producers.states import PRODUCER_ID_EXPIRATION_MS_DEFAULT
from odradek.storage.segment.damage import Damage
from odradek.storage.segment.segment import Segment


def _ignore_failure(error: OSError) -> None:
    return


def _refuse_nothing_more(error: OSError, accept_again: Callable[[], None]) -> bool:
    return False


def _no_steps() -> DiskSteps:
    yield from ()


def _nothing(*_: object) -> None:
    return


@dataclass(frozen=True, slots=True, kw_only=True)
class DiskListener:
    """Callbacks to the owner of the disk, shared by all logs of a directory.

    `on_failure` receives the first disk error that is not a shortage. `on_shortage` receives every write that did not fit, and `on_room`
    the first that fits again. If prepared responses may depend on the failed write, `on_shortage` returns True, and the log rejects writes
    until the function passed to it is called.

    `on_flushed_cut` durably records that the recovery point, and with it the cleaner's checkpoint, has moved back. Records written after a
    truncation are neither flushed nor clean, and work that started from the old offsets would skip them.
    """

    on_failure: Callable[[OSError], None] = _ignore_failure
    on_shortage: Callable[[OSError, Callable[[], None]], bool] = _refuse_nothing_more
    on_room: Callable[[], None] = _nothing
    on_flushed_cut: Callable[[], DiskSteps] = _no_steps
    # Durably records that the log start offset has moved back. Recovery would delete the new records below the old one.
    on_start_lowered: Callable[[], DiskSteps] = _no_steps
    # Raises OSError while a full disk keeps either of these from being recorded.
    require_checkpoints: Callable[[], None] = _nothing
    on_new_segment: Callable[[], None] = _nothing
    # Receives the duration of each flush, in milliseconds.
    on_flushed: Callable[[int], None] = _nothing
    # Receives an offset whose batch may be corrupt, or None if any batch may be.
    on_suspect: Callable[[TopicPartition, int | None], None] = _nothing
    on_damage: Callable[[TopicPartition], None] = _nothing
    # Called on the event loop when steps that have waited for a thread have ended, with their failure (`TruncationRun`).
    on_steps_ended: Callable[[TopicPartition, StorageFailure | None], None] = _nothing
    health: DiskHealth | None = None
    space: DiskSpace | None = None

    @property
    def is_full(self) -> bool:
        return self.space is not None and self.space.is_full

    @property
    def is_slow(self) -> bool:
        return self.health is not None and self.health.is_slow


@dataclass(slots=True)
class Salvaged:
    """The corrupt batches that recovery has kept in a log, and the log's `.truncated` files (`recovery.salvage`)."""

    # Returns the offset up to which the journal restores a log that is truncated at the given one.
    restored_end: Callable[[int], int] | None = None
    damage: list[Damage] = field(default_factory=list)
    files: set[TruncatedFile] = field(default_factory=set)


@dataclass(slots=True)
class LogLocation:
    """The environment of one log. `directory` changes when the log is renamed, and `disk` also when it moves to another log directory."""

    open_files: OpenFiles
    directory: str
    topic_partition: TopicPartition
    clock: Clock
    rng: random.Random
    deletions: DelayedDeletions
    producer_id_expiration_ms: int = PRODUCER_ID_EXPIRATION_MS_DEFAULT
    disk: DiskListener = field(default_factory=DiskListener)
    # Whether the broker repairs corrupt batches, so that recovery may keep them.
    is_repairable: bool = False
    # Recovery salvages only if this is set, and fills it. The log's owner then takes it.
    salvaged: Salvaged | None = None

    @property
    def filesystem(self) -> FileSystem:
        return self.open_files.filesystem

    def new_segment(self, base_offset: int, configuration: LogConfiguration) -> Segment:
        """Create a segment, removing any existing files with its name."""
        segment = self._segment(base_offset, 0, configuration, created_ms=self.clock.now_ms(), is_new=True)
        for handle in segment.handles():
            handle.unlink()
        segment.log.file(create=True)
        self.disk.on_new_segment()
        return segment

    def existing_segment(self, base_offset: int, size: int, configuration: LogConfiguration, *, has_transaction_index: bool) -> Segment:
        segment = self._segment(base_offset, size, configuration, created_ms=self.clock.now_ms(), is_new=False)
        if not has_transaction_index:
            segment.note_no_transaction_index()
        return segment

    def _segment(self, base_offset: int, size: int, configuration: LogConfiguration, *, created_ms: int, is_new: bool) -> Segment:
        jitter_ms = 0
        if configuration.segment_jitter_ms > 0:
            jitter_ms = self.rng.randrange(1 << 31) % min(configuration.segment_jitter_ms, configuration.segment_ms)
        return Segment(self.open_files, self.directory, base_offset, size, created_ms=created_ms, jitter_ms=jitter_ms, is_new=is_new)

    def delete_later(self, path: str, configuration: LogConfiguration) -> None:
        """Schedule a renamed file for removal after `file.delete.delay.ms`."""
        self.deletions.add_file(path, self.clock.monotonic_ms() + configuration.file_delete_delay_ms)
