"""Table operators. They receive and forward `Change` tuples of (new value, old value, is latest)."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Any, NamedTuple, Protocol, TypeAlias

from odradek.streams.processors import mistakes
from odradek.streams.processors.functions import UserFunction
from odradek.streams.processors.node import UNSKIPPABLE, NodeContext, Process
from odradek.streams.processors.stream_time import Timing
from odradek.streams.stores.cache import CacheReader
from odradek.streams.stores.expiring import ExpiringSpec, ExpiringStore
from odradek.streams.stores.key_value import KeyValueStore
from odradek.streams.stores.segmented import SegmentedStore
from odradek.streams.stores.store import Change, StoreSpec, TableStore

_EXPIRED = "the join needs a window that has left its table, so results can be missing; set a longer Materialized(retention=)"
_UNORDERED_TTL = (
    "the records of a key arrive out of order from several partitions, so its aggregate may start again at other records "
    "than its TTL specifies; use session windows, or a TTL that is longer than the lag between the partitions"
)


class Getter(Protocol):
    """Returns a key's value and timestamp, or None. Only a versioned table uses `as_of`."""

    def __call__(self, key: Any, as_of: int | None = None, /) -> tuple[Any, int] | None: ...


class Lookup(NamedTuple):
    """How another operator reads a table: it connects to `stores` and calls `open` with its own node."""

    stores: tuple[str, ...]
    open: Callable[[NodeContext], Getter]


# Takes the key, the new value, the old value and the timestamp.
TableWriter: TypeAlias = Callable[[Any, Any, Any, int], None]


class TableOperator(ABC):
    """An operator whose output is a table. Operators that are added later can ask it for old values or for lookups."""

    def __init__(self, store: StoreSpec | None) -> None:
        self.store = store
        self.sends_old = False
        self.timing: Timing | None = None

    @abstractmethod
    def __call__(self, node: NodeContext) -> Process: ...

    def enable_old_values(self, force: bool) -> bool:
        """Make changes include the old value, and return whether they will. `force` allows adding a store for that purpose."""
        self.sends_old = True
        return True

    def lookup(self) -> Lookup:
        assert self.store is not None
        name = self.store.name

        def open_getter(node: NodeContext) -> Getter:
            store = node.store(name)
            read: Getter = CacheReader(store.cache, store.encode_key) if isinstance(store, KeyValueStore) else store.read
            if isinstance(store, SegmentedStore):
                read = store.with_delayed_expiry(read, lambda: node.warn_once(_EXPIRED))
            if isinstance(store, ExpiringStore):
                read = _unless_expired(store, read)
            return store.as_forwarded(read) if node.reads_flushed and isinstance(store, KeyValueStore | SegmentedStore) else read

        return Lookup((name,), open_getter)

    def open_store(self, node: NodeContext) -> Any:
        assert self.store is not None
        return node.store(self.store.name)

    def _store_writer(self, node: NodeContext) -> Callable[[Any, Any, int], bool | None]:
        assert self.store is not None
        context = node.context
        write: Callable[..., bool | None] = self.open_store(node).write

        def write_source_bytes(key: Any, value: Any, timestamp: int) -> bool | None:
            record = context.record
            return write(key, value, timestamp, None if value is None or record is None else record.value)

        return write_source_bytes if self.store.keeps_source_bytes else write

    def writer(self, node: NodeContext) -> TableWriter:
        """Return a function that updates the store and forwards the change, either immediately or when the cache flushes."""
        store: TableStore = self.open_store(node)
        context, forward, write, sends_old = node.context, node.forward, self._store_writer(node), self.sends_old
        assert self.store is not None
        misses = node.join_misses[self.store.name]

        # Java's aggregations report the initial aggregate as the old value of a new row, which a regrouping would then subtract.
        reads_old = sends_old and not node.environment.follows_java

        def write_cached(key: Any, new: Any, old: Any, timestamp: int) -> None:
            if misses.pending and new is not None:
                misses.before_write(key, store.read)
            write(key, new, timestamp)

        def write_and_forward(key: Any, new: Any, old: Any, timestamp: int) -> None:
            if misses.pending and new is not None:
                misses.before_write(key, store.read)
            if reads_old:
                old = value_of(store.read(key))
            is_latest = write(key, new, timestamp)
            if is_latest is not None:
                input_timestamp, context.timestamp = context.timestamp, timestamp
                forward(key, (new, old if sends_old else None, is_latest))
                context.timestamp = input_timestamp

        return write_cached if store.forward_on_flush(forward, sends_old) else write_and_forward

    def with_expiry(self, node: NodeContext, process: Process, *, replaces_rows: bool) -> Process:
        """If the table has a TTL, wrap the function that applies a record to it. An aggregation does not replace rows but extends them."""
        store = self.open_store(node)
        if not isinstance(store, ExpiringStore):
            return process
        context, write, sends_old = node.context, self.writer(node), self.sends_old
        # The latest expiry of a row that a record deleted ahead of the clock. An earlier record could have kept that row alive.
        early_expiry = -1

        def delete(key: Any) -> None:
            write(key, None, value_of(store.read(key)) if sends_old else None, context.timestamp)

        def process_expiring(key: Any, value: Any) -> None:
            nonlocal early_expiry
            if key is None or value is None:
                process(key, value)
                return
            timestamp, row_timestamp = context.timestamp, store.timestamp_of(store.encode_key(key))
            # A watermark can hold the clock back, and the result must not depend on that.
            if row_timestamp is not None and store.has_expired(row_timestamp, timestamp):
                saved = context.save()
                context.load((None, row_timestamp + store.ttl_ms, ()))
                delete(key)
                context.load(saved)
                early_expiry, row_timestamp = max(early_expiry, row_timestamp + store.ttl_ms), None
            if not replaces_rows and row_timestamp is not None and timestamp < row_timestamp and not store.has_expired(timestamp):
                may_hide_gap = timestamp + store.ttl_ms <= row_timestamp
                if may_hide_gap or store.clock <= timestamp < early_expiry:
                    node.warn_once(_UNORDERED_TTL)
            if store.has_expired(timestamp) and (replaces_rows or row_timestamp is None):
                node.drop("expired")
                if row_timestamp is not None:
                    delete(key)
                return
            store.note_write(timestamp)
            process(key, value)

        node.delete_key = delete
        return process_expiring


def _unless_expired(store: ExpiringStore[Any, Any], read: Getter) -> Getter:
    """A stream's join passes its record's timestamp. A table's join does not, because it has to agree with the forwarded deletions."""

    def get(key: Any, as_of: int | None = None) -> tuple[Any, int] | None:
        row = read(key)
        if row is not None and as_of is not None and store.has_expired(row[1], as_of):
            return None
        return row

    return get


class TableSource(TableOperator):
    """Turns records into changes. It has a store only if the store is named or another operator needs it."""

    def __init__(self, store: StoreSpec) -> None:
        super().__init__(store if store.is_queryable or isinstance(store, ExpiringSpec) else None)
        self._store_if_needed = store

    def enable_old_values(self, force: bool) -> bool:
        if force or self.store is not None:
            self.store, self.sends_old = self._store_if_needed, True
        return self.sends_old

    def lookup(self) -> Lookup:
        self.store = self._store_if_needed
        return super().lookup()

    def __call__(self, node: NodeContext) -> Process:
        context, forward = node.context, node.forward
        if self.store is None:
            return lambda key, value: node.drop("null-key") if key is None else forward(key, (value, None, True))
        store, write = self.open_store(node), self.writer(node)
        reads_old = self.sends_old and not store.forward_on_flush(forward, True)

        def process(key: Any, value: Any) -> None:
            if key is None:
                node.drop("null-key")
            else:
                write(key, value, value_of(store.read(key)) if reads_old else None, context.timestamp)

        return self.with_expiry(node, process, replaces_rows=True)


class DerivedTable(TableOperator):
    """Computes each row from the parent's row with the same key. Without a store, lookups repeat that computation."""

    # Whether the row function is also called with None.
    computes_deletions = False

    def __init__(self, parent: TableOperator, store: StoreSpec | None) -> None:
        super().__init__(store)
        self.parent = parent

    @abstractmethod
    def row_function(self, node: NodeContext) -> Callable[[Any, Any], Any]:
        """Return the function from a key and a value to the new value."""

    def skips_absent_rows(self) -> bool:
        return False

    def enable_old_values(self, force: bool) -> bool:
        if self.store is not None or self.parent.enable_old_values(force):
            self.sends_old = True
        return self.sends_old

    def lookup(self) -> Lookup:
        if self.store is not None:
            return super().lookup()
        parent = self.parent.lookup()

        def open_getter(node: NodeContext) -> Getter:
            read, compute = parent.open(node), self.row_function(node)

            def get(key: Any, as_of: int | None = None) -> tuple[Any, int] | None:
                row = read(key, as_of)
                value = None if row is None and not self.computes_deletions else compute(key, value_of(row))
                return None if value is None else (value, -1 if row is None else row[1])

            return get

        return Lookup(parent.stores, open_getter)

    def __call__(self, node: NodeContext) -> Process:
        context, forward, compute, sends_old = node.context, node.forward, self.row_function(node), self.sends_old
        skips_absent, always = sends_old and self.skips_absent_rows(), self.computes_deletions

        def unmaterialized(key: Any, change: Change) -> None:
            new, old, is_latest = change
            new = compute(key, new) if always or new is not None else None
            old = compute(key, old) if sends_old and (always or old is not None) else None
            if new is not None or old is not None or not skips_absent:
                forward(key, (new, old, is_latest))

        if self.store is None:
            return isolating_rows(unmaterialized, node) if sends_old else unmaterialized
        read, write = self.open_store(node).read, self.writer(node)

        def materialized(key: Any, change: Change) -> None:
            new = compute(key, change[0]) if always or change[0] is not None else None
            old = value_of(read(key)) if sends_old else None
            if new is not None or old is not None or not skips_absent:
                write(key, new, old, context.timestamp)

        return materialized


class TableFilter(DerivedTable):
    """A row that stops matching becomes a deletion."""

    def __init__(
        self, parent: TableOperator, store: StoreSpec | None, predicate: UserFunction, is_negated: bool, is_versioned: bool
    ) -> None:
        super().__init__(parent, store)
        self._predicate, self._is_negated, self._is_versioned = predicate, is_negated, is_versioned
        self.sends_old = parent.enable_old_values(False)

    def row_function(self, node: NodeContext) -> Callable[[Any, Any], Any]:
        accepts, is_negated = mistakes.checked(self._predicate.with_key(node.context), node, mistakes.has_run), self._is_negated
        return lambda key, value: value if bool(accepts(key, value)) is not is_negated else None

    def skips_absent_rows(self) -> bool:
        # In a versioned table, a repeated deletion is a new version.
        return not self._is_versioned


class TableMapValues(DerivedTable):
    def __init__(self, parent: TableOperator, store: StoreSpec | None, mapper: UserFunction) -> None:
        super().__init__(parent, store)
        self._mapper = mapper

    def row_function(self, node: NodeContext) -> Callable[[Any, Any], Any]:
        return self._mapper.with_key(node.context)


def to_stream(node: NodeContext) -> Process:
    forward = node.forward
    return lambda key, change: forward(key, change[0])


def regroup(selector: UserFunction, is_versioned: bool, node: NodeContext) -> Process:
    """Map a change to the groups of its old and new row. The old group's change comes first."""
    forward, select = node.forward, selector.with_key(node.context)
    node.warn_of_java_rule("regrouping a suppressed, aggregated or joined table can give wrong totals")

    def process(key: Any, change: Change) -> None:
        new, old, is_latest = change
        if is_versioned and not is_latest:
            return
        new_key, new = (None, None) if new is None else select(key, new) or (None, None)
        old_key, old = (None, None) if old is None else select(key, old) or (None, None)
        has_new, has_old = new_key is not None and new is not None, old_key is not None and old is not None
        if has_new and has_old and new_key == old_key:
            forward(old_key, (new, old, is_latest))
            return
        if has_old:
            forward(old_key, (None, old, is_latest))
        if has_new:
            forward(new_key, (new, None, is_latest))

    return isolating_rows(process, node)


def isolating_rows(process: Process, node: NodeContext) -> Process:
    """Wrap an operator that computes with both values of a change, and that forwards nothing before it fails.

    A skipped row returns as the old value of its key's next change, and would make that fail too. The operator therefore treats a
    row that it fails on as absent, and applies the other half of the change.
    """
    if not node.may_skip:
        return process

    def isolated(key: Any, change: Change) -> None:
        try:
            process(key, change)
        except Exception as error:
            node.handle(error)
            new, old, is_latest = change
            if new is not None and old is not None:
                for half in ((None, old, is_latest), (new, None, is_latest)):
                    try:
                        process(key, half)
                    except UNSKIPPABLE:
                        raise
                    except Exception:
                        continue
                    return

    return isolated


def value_of(row: tuple[Any, int] | None) -> Any:
    return None if row is None else row[0]
