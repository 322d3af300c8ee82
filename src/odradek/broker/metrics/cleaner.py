"""Log cleaner metrics, under the names that JMX exporters give Apache Kafka's `LogCleaner` and `LogCleanerManager` metrics."""

from __future__ import annotations

from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from typing import Final, Protocol, final

from odradek.base.clock import Clock
from odradek.base.prometheus import Family, Metric, escaped
from odradek.storage.cleaner.statistics import CleaningStatistics
from odradek.storage.log.log import Log

BY_DIRECTORY: Final = ("logDirectory",)

UNCLEANABLE: Final = Metric(
    "kafka_log_logcleanermanager_uncleanable_partitions_count", BY_DIRECTORY, "Number of uncleanable logs, which have a corrupt segment."
)
UNCLEANABLE_BYTES: Final = Metric("kafka_log_logcleanermanager_uncleanable_bytes", BY_DIRECTORY, "Total size of uncleanable logs in bytes.")
DIRTIEST: Final = Metric("kafka_log_logcleanermanager_max_dirty_percent", (), "Highest dirty ratio of any cleanable log, in percent.")
SINCE_LAST_LOOK: Final = Metric(
    "kafka_log_logcleanermanager_time_since_last_run_ms", (), "Time since the cleaner last searched for a log to compact, in milliseconds."
)
DURATION: Final = Metric("kafka_log_logcleaner_max_clean_time_secs", (), "Duration of the last log compaction, in seconds.")
RECOPIED: Final = Metric(
    "kafka_log_logcleaner_cleaner_recopy_percent", (), "Percentage of the bytes read in the last compaction that were rewritten."
)
MEMORY: Final = Metric(
    "kafka_log_logcleaner_max_buffer_utilization_percent", (), "Utilization of the deduplication buffer in the last compaction, in percent."
)
DELAY: Final = Metric(
    "kafka_log_logcleaner_max_compaction_delay_secs", (), "Longest delay of a compaction beyond max.compaction.lag.ms, in seconds."
)
WITHHELD: Final = Metric(
    "odradek_log_cleaner_withheld_records",
    ("topic", "replica"),
    "Expired tombstones and transaction markers that are kept for a replica that is down, out of sync or unable to compact.",
)


class CleanerFigures(Protocol):
    """The attributes of `broker.logs.cleaner.LogCleaner` that the metrics read."""

    statistics: CleaningStatistics
    dirtiest_ratio: float
    delay_ms_max: int
    last_look_ms: int
    last_duration_ms: int

    def uncleanable(self) -> Iterable[Log]: ...


@final
class CleanerMetrics:
    def __init__(self, cleaner: CleanerFigures, clock: Clock, withheld: Callable[[], Mapping[int, Mapping[str, int]]] = dict) -> None:
        self._withheld = withheld
        self._cleaner = cleaner
        self._clock = clock

    async def families(self) -> AsyncIterator[Family]:
        cleaner, statistics = self._cleaner, self._cleaner.statistics
        logs, sizes = Counter[str](), Counter[str]()
        for held in cleaner.uncleanable():
            directory = escaped(held.directory.rpartition("/")[0])
            logs[directory] += 1
            sizes[directory] += held.size
        yield UNCLEANABLE, [((directory,), count) for directory, count in logs.items()]
        yield UNCLEANABLE_BYTES, [((directory,), size) for directory, size in sizes.items()]
        yield DIRTIEST, [((), int(100 * cleaner.dirtiest_ratio))]
        yield SINCE_LAST_LOOK, [((), self._clock.monotonic_ms() - cleaner.last_look_ms)]
        yield DURATION, [((), cleaner.last_duration_ms / 1000)]
        yield RECOPIED, [((), 100 * statistics.written_bytes // max(1, statistics.cleaned_bytes))]
        yield MEMORY, [((), int(100 * statistics.keys_ratio))]
        yield DELAY, [((), cleaner.delay_ms_max / 1000)]
        yield WITHHELD, [((topic, str(replica)), count) for replica, counts in self._withheld().items() for topic, count in counts.items()]
