"""What all state stores have in common: the specification in a topology, and the interface that a task uses."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, ClassVar, Protocol, TypeAlias

from odradek.client import Header
from odradek.streams.context import TaskContext
from odradek.streams.durations import TIME_MAX
from odradek.streams.records import RawRecord
from odradek.streams.serdes.serde import Serde, SerdeUse
from odradek.streams.stores.backend import Backend

# The new value, the old value (None unless a downstream operator needs it), and whether this is the latest version of the key.
Change: TypeAlias = tuple[Any, Any, bool]
FlushListener: TypeAlias = Callable[[Any, Change], object]


@dataclass(frozen=True, slots=True)
class StoreContext:
    """What a store gets from its task."""

    task: TaskContext
    backend: Backend
    # The changelog topic, or the source topic that replaces it. Serdes see this name even if logging is disabled.
    topic: str
    is_logged: bool
    is_cached: bool
    # True if a handler may skip failed records. A value that cannot be serialized must then fail its own record, not a later flush.
    serializes_each_write: bool = False
    follows_java: bool = False
    # True if the operator forwards each update itself. The cache then combines only the writes to the backend and the changelog.
    emits_each: bool = False

    def serde_use(self, *, is_key: bool) -> SerdeUse:
        return SerdeUse(self.topic, is_key)

    def log(self, key: bytes, value: bytes | None, timestamp: int, headers: Sequence[Header] = ()) -> None:
        """Append a record to the changelog, if the store has one."""
        if self.is_logged:
            task = self.task
            task.output.append((self.topic, task.partition, key, value, timestamp, headers, None))


class StateStore(ABC):
    """One task's instance of a store."""

    def __init__(self, name: str) -> None:
        self.name = name
        # Retention is measured from the newest entry, or from this watermark if it is lower.
        self.time_limit = TIME_MAX

    @abstractmethod
    def restore(self, records: Iterable[RawRecord]) -> None:
        """Apply changelog records, without logging or forwarding them."""

    def flush(self) -> bool:
        """Write cached updates to the backend and the changelog, and forward them. Returns whether there were any."""
        return False

    def reload(self) -> None:
        """Forget what was read from the backend, after another object has changed it. The queryable stores implement this."""
        raise NotImplementedError

    def row_id(self, key: Any) -> bytes:
        """Bytes that are equal exactly for the keys of one row. The stores of tables implement this."""
        raise NotImplementedError

    def has_updates(self) -> bool:
        """Whether a flush would forward anything."""
        return False

    def expire(self) -> None:  # noqa: B027
        """Delete what has left the retention period. The task calls this after all its stores are flushed."""

    def earliest_live_time(self) -> int:
        """The time of the oldest entry that has not expired. The stores with an expiring changelog implement this."""
        raise NotImplementedError

    def cache_bytes(self) -> int:
        """The approximate memory that `evict` can release."""
        return 0

    def evict(self) -> None:  # noqa: B027
        """Release part of the cache. This may flush."""


class TableStore(Protocol):
    """What table operators need from a store. Key-value stores and versioned stores implement it."""

    def read(self, key: Any, as_of: int | None = None, /) -> tuple[Any, int] | None:
        """Return the value and its timestamp. Only a versioned store uses `as_of`."""

    def write(self, key: Any, value: Any, timestamp: int, /) -> bool | None:
        """Return whether the value is the latest version of the key, or None if the store rejected it as too old."""

    def forward_on_flush(self, listener: FlushListener, sends_old: bool, /) -> bool:
        """If the store caches updates, make it pass them to `listener` when it flushes, and return True."""


@dataclass(kw_only=True, eq=False)
class StoreSpec(ABC):
    """Describes a store in a topology. Each task opens its own instance."""

    kind: ClassVar[str]
    has_retention: ClassVar[bool] = False
    # Whether old records are deleted from the changelog by their time.
    has_expiring_changelog: ClassVar[bool] = False
    # False for a store whose data is lost with the store object.
    uses_backend: ClassVar[bool] = True
    # True for a store that deletes a result when it is emitted.
    holds_results: ClassVar[bool] = False
    # The bytes that follow the serialized key in a changelog key.
    key_suffix_bytes: ClassVar[int] = 0

    name: str
    key_serde: Serde[Any]
    value_serde: Serde[Any]
    logging: bool = True
    caching: bool = False
    # `emit="each"`: the cache does not combine the table's results.
    emits_each: bool = False
    in_memory: bool = False
    # Whether queries can read snapshots of the task's key-value stores. The task then keeps all its stores in SQLite.
    has_snapshots: bool = False
    # False if the name was generated.
    is_queryable: bool = True
    # Turns a stored value into what queries show, such as a sum and a count into a mean.
    view: Callable[[Any], Any] | None = None
    topic_settings: Mapping[str, str] = field(default_factory=dict)
    # The parameters that the stored values were computed with, such as a window's advance. Another definition needs a reset.
    definition: tuple[str, ...] = ()
    # Like `definition`, for what SQL does not compare.
    parameters: tuple[str, ...] = ()
    # The serde of the items, if the values are lists of serialized items.
    item_serde: Serde[Any] | None = None
    # Whether a source table stores its topic's values unchanged, including the fields that its class lacks.
    keeps_source_bytes: bool = False

    @property
    def retained_ms(self) -> int | None:
        """How long entries are kept, if they expire."""
        return None

    @property
    def local_layout(self) -> str:
        """What the backend's entries depend on, but the changelog's records do not."""
        return "" if self.retained_ms is None else f"retention {self.retained_ms}"

    def fits_entries(self, backend: Backend) -> bool:
        """False if the backend's entries show that they have another layout."""
        return True

    @abstractmethod
    def open(self, context: StoreContext) -> StateStore: ...

    def changelog_defaults(self, additional_retention_ms: int) -> dict[str, str]:
        """The changelog topic's settings, which the application's `topic.*` settings and then `topic_settings` override."""
        return {"cleanup.policy": "compact"}
