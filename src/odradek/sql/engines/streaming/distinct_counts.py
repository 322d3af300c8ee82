"""COUNT(DISTINCT) in a streaming query, at a constant cost per record. A member is the 128-bit BLAKE2 digest of a value.

A group's state has one of three forms:

- a dict of up to `INLINE_MAX` members and their occurrences;
- `{"SET": id, "COUNT": size, "PARTS": [[marker, part], ...]}` for a set in the `MemberStore`;
- a list of values and their occurrences, which earlier releases wrote.

A part is a dict, a list or another set's id, whose members belong to the set too. Without transactions, a crash can keep the group's
changelog record and lose the members', so a part stays in the state until its copy is known to be in the members' changelog.
"""

from __future__ import annotations

import hashlib
import os
from collections.abc import Iterable
from contextvars import ContextVar
from decimal import Decimal
from functools import partial
from typing import Any, Final, final

import msgspec

from odradek.sql.engines.streaming.member_store import SET_ID_BYTES, MemberStore, MemberStoreSpec
from odradek.sql.engines.streaming.serdes import state_annotation
from odradek.sql.language.functions.accumulator import Accumulator
from odradek.sql.language.types.sql_types import BIGINT, BYTES, MapType, SqlType
from odradek.streams import Serde, Table
from odradek.streams.dsl.graph import ProcessorStep
from odradek.streams.processors.node import NodeContext, Process
from odradek.streams.processors.tables import TableOperator

INLINE_MAX: Final = 32
# The tasks of a query share its compiled functions, which find the store of the record in process here.
_store: Final[ContextVar[MemberStore]] = ContextVar("member store")


def stored_distinct_count(subtracts: bool, lifetime_ms: int | None, list_type: SqlType) -> Accumulator:
    """`lifetime_ms` is how long after a record its window can still change. The aggregation's table needs `add_member_store`."""
    counter = _Counter(subtracts, lifetime_ms, list_type)
    add, undo = partial(counter.change, 1), partial(counter.change, -1)
    return Accumulator(MapType(BYTES, BIGINT), BIGINT, dict, add, counter.merge, undo, _size, accepts_null=True)


def add_member_store(table: Table[Any, Any], name: str) -> None:
    step, serde = table.step, Serde[bytes].of(bytes, bytes)
    assert isinstance(step, ProcessorStep)
    step.operator = _WithMembers(table.operator, name)
    step.stores = [*step.stores, MemberStoreSpec(name=name, key_serde=serde, value_serde=serde, is_queryable=False)]


@final
class _WithMembers(TableOperator):
    def __init__(self, aggregation: TableOperator, name: str) -> None:
        super().__init__(aggregation.store)
        self.timing, self._aggregation, self._name = aggregation.timing, aggregation, name

    def __call__(self, node: NodeContext) -> Process:
        aggregate, store = self._aggregation(node), node.store(self._name)
        store.clock = lambda: node.time.now

        def process(key: Any, value: Any) -> None:
            token = _store.set(store)
            try:
                aggregate(key, value)
            finally:
                _store.reset(token)

        return process


@final
class _Counter:
    def __init__(self, subtracts: bool, lifetime_ms: int | None, list_type: SqlType) -> None:
        self._subtracts, self._lifetime_ms, self._list_annotation = subtracts, lifetime_ms, state_annotation(list_type)

    def change(self, step: int, state: Any, value: Any) -> Any:
        def new_count(old: int) -> int:
            return max(old + step, 0) if self._subtracts else 1

        if _is_stored(state) or len(state) >= INLINE_MAX:
            store, state = _store.get(), _as_stored(state)
            set_id = state["SET"]
            if self._lifetime_ms is not None:
                store.retain(set_id, self._lifetime_ms)
            parts = [[marker, part] for marker, part in state["PARTS"] if not self._copy(part, set_id, marker)]
            if value is not None:
                store.update(set_id, _member(value), new_count)
            return {"SET": set_id, "COUNT": store.size(set_id), "PARTS": parts}
        if value is None:
            return state
        members, member = dict(self._members(state)), _member(value)
        if count := new_count(members.pop(member, 0)):
            members[member] = count
        return members

    def merge(self, left: Any, right: Any) -> Any:
        """Merge two sessions. The store is not touched, because the record may yet be dropped. Otherwise `change` follows."""
        if not left or not right:
            return left or right
        smaller, larger = sorted((left, right), key=lambda state: (_is_stored(state), _size(state)))
        if not _is_stored(larger):
            return dict([*self._members(left), *self._members(right)])
        parts = [smaller["SET"], *(part for _, part in smaller["PARTS"])] if _is_stored(smaller) else [smaller]
        return larger | {"PARTS": [*larger["PARTS"], *([_new_id(), part] for part in parts)]}

    def _copy(self, part: Any, set_id: bytes, marker: bytes) -> bool:
        """Copy a part into its set once, and return whether the state can forget it."""
        store = _store.get()
        if not store.is_marked(set_id, marker):
            for member, count in self._members(part):
                store.update(set_id, member, partial(max, count))
            store.mark(set_id, marker)
        return store.is_durable(marker)

    def _members(self, part: Any) -> Iterable[tuple[bytes, int]]:
        if isinstance(part, dict):
            return part.items()
        if isinstance(part, bytes):
            return _store.get().members(part)
        return [(_member(entry["VALUE"]), entry["COUNT"]) for entry in msgspec.convert(part, self._list_annotation)]


def _is_stored(state: Any) -> bool:
    return type(state) is dict and "SET" in state


def _as_stored(state: Any) -> Any:
    return state if _is_stored(state) else {"SET": _new_id(), "PARTS": [[_new_id(), state]]}


def _size(state: Any) -> int:
    return int(state["COUNT"]) if _is_stored(state) else len(state)


def _new_id() -> bytes:
    return os.urandom(SET_ID_BYTES)


def _member(value: Any) -> bytes:
    return hashlib.blake2b(_text(value).encode(errors="replace"), digest_size=16).digest()


def _text(value: Any) -> str:
    """Equal values have the same text, also after an integer was widened to a decimal. Digests are stored, so this must not change."""
    if isinstance(value, str):
        return f"{len(value)}'{value}"
    if isinstance(value, dict):
        return "{" + ",".join(sorted(f"{_text(key)}:{_text(item)}" for key, item in value.items())) + "}"
    if isinstance(value, list):
        return "[" + ",".join(map(_text, value)) + "]"
    return "0" if value == 0 else format(value, "f") if isinstance(value, Decimal) else repr(value)
