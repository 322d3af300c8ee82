"""A snapshot of a running `Consumer.process`. It counts finished work, and never a record that was only fetched."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import final

from odradek.base.identifiers import TopicPartition


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class ProcessingStatistics:
    """What `Consumer.processing_statistics` returns. The counters start at zero with each call of `process`.

    `succeeded` and `dead_letters` count finished records. `calls` counts the handler calls that have ended, `failed_attempts` those that
    failed, and `handler_seconds` is their total duration. `running` is the number of calls in progress, and `oldest_running_s` the age of
    the oldest one, or 0. `buffered` counts the unfinished records in memory. `lag` adds those up to the end of each partition's log.
    `has_joined` is true for a member of its group, and for a consumer with assigned partitions. `last_poll_age_s` stays below a second
    unless the event loop is blocked or a rebalance callback is running.
    """

    succeeded: int
    dead_letters: int
    calls: int
    failed_attempts: int
    handler_seconds: float
    running: int
    oldest_running_s: float
    buffered: int
    lag: Mapping[TopicPartition, int]
    is_paused_for_outage: bool
    has_joined: bool
    last_poll_age_s: float
