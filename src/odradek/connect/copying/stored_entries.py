"""What a sink with a copy keeps in Connect's offset topic, where every worker can read it, and the requests that a worker stores for it.

Each entry is JSON in one field, because a Java worker rejects an offset with a nested value. It counts only for the sink with its id.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final, TypeVar, final

import msgspec

from odradek.changes.copy_status import CopyStatus, JobStatus, TableCopyStatus
from odradek.connect.copying.relations import OwnedCopy
from odradek.connect.core.offset_entries import entries, partition_of
from odradek.connect.core.source_offsets import Fields

T = TypeVar("T")

# The action of the only `TableRequest`. Its id is the kind of the job, a colon and random text.
REQUEST: Final = "copy"
CANCEL: Final = "cancel"
_SUMMARY: Final = "copy"
_TABLE: Final = "copy-table"
_JOB: Final = "copy-job"
_OWNED: Final = "copy-owned"
_STATE: Final = "copy-state"
_CHECK: Final = "copy-check"
_REPAIRS: Final = "copy-repairs"
_REPAIR_COUNT: Final = "copy-repair-count"


class StoredCheck(msgspec.Struct, frozen=True, omit_defaults=True):
    """What the checks of one copy have found. The times are those of its last whole check."""

    checked_ms: int | None = None
    duration_ms: int = 0
    column_problem: str = ""
    read_problem: str = ""
    difference: str = ""
    has_survived_repair: bool = False
    # The rows that only a user's repair deletes. They are not part of `difference`.
    foreign_count: int = 0
    # Whether the next whole check or repair must not wait for its interval.
    is_due: bool = False

    @property
    def obstacle(self) -> str:
        """What the target's owner has to correct before a repair can help."""
        return self.column_problem or self.read_problem


async def _never_stored(_: object) -> None:
    raise AssertionError("only a task stores entries")


@final
class StoredEntries:
    """The methods that store write only what has changed, and raise StoreFailed."""

    def __init__(
        self,
        copy_id: str,
        offsets: Iterable[tuple[Fields, Fields]],
        store: Callable[[Sequence[tuple[Fields, Fields | None]]], Awaitable[None]] = _never_stored,
    ) -> None:
        self._id, self._store = copy_id, store
        own = [(partition, offset) for partition, offset in offsets if offset.get("id") == copy_id]
        self._summaries = _decoded(own, _SUMMARY, CopyStatus)
        self._jobs = _decoded(own, _JOB, JobStatus)
        self._repairs = _decoded(own, _REPAIRS, bool)
        # These four are by relation.
        self.repair_counts = _decoded(own, _REPAIR_COUNT, int)
        self.checks = _decoded(own, _CHECK, StoredCheck)
        self.tables = _decoded(own, _TABLE, TableCopyStatus)
        self.owned = _decoded(own, _OWNED, OwnedCopy)
        # By location, for a target that cannot store them.
        self.states = _decoded(own, _STATE, str)

    @property
    def summary(self) -> CopyStatus | None:
        """It has neither tables nor a job."""
        return self._summaries.get("")

    @property
    def job(self) -> JobStatus | None:
        return self._jobs.get("")

    @property
    def repairs(self) -> bool:
        """Whether the sink repairs the differences that its checks find."""
        return self._repairs.get("", False)

    async def enable_repairs_if_new(self) -> None:
        """A sink that 0.6.0 has run only reports them, because its user may rely on rows that another program has written."""
        if not self.owned:
            await self._change(_REPAIRS, self._repairs, {"": True})

    async def store_check(self, relation: str, check: StoredCheck | None) -> None:
        await self._change(_CHECK, self.checks, {relation: check})

    async def count_repair(self, relation: str) -> None:
        await self._change(_REPAIR_COUNT, self.repair_counts, {relation: self.repair_counts.get(relation, 0) + 1})

    async def store_status(self, summary: CopyStatus, tables: Mapping[str, TableCopyStatus] | None) -> None:
        if tables is not None:
            await self._change(_TABLE, self.tables, {**dict.fromkeys(self.tables), **tables})
        await self._change(_SUMMARY, self._summaries, {"": summary})

    async def store_job(self, job: JobStatus) -> None:
        await self._change(_JOB, self._jobs, {"": job})

    async def store_owned(self, owned: Mapping[str, OwnedCopy], present: Collection[str]) -> None:
        """A table that has a new name no longer counts under its former one, unless that is `present` for another table."""
        identities = {copy.identity for name, copy in owned.items() if copy.identity and name not in self.owned}
        renamed = [name for name, copy in self.owned.items() if copy.identity in identities and name not in present]
        await self._change(_OWNED, self.owned, {**owned, **dict.fromkeys(name for name in renamed if name not in owned)})
        await self._change(_CHECK, self.checks, dict.fromkeys(name for name in renamed if name not in owned))

    async def store_states(self, states: Mapping[str, str]) -> None:
        await self._change(_STATE, self.states, states)

    async def _change(self, kind: str, known: dict[str, T], wanted: Mapping[str, T | None]) -> None:
        changed = {name: value for name, value in wanted.items() if known.get(name) != value}
        if not changed:
            return
        await self._store(
            [(partition_of(kind, name), None if value is None else _fields(self._id, value)) for name, value in changed.items()]
        )
        for name, value in changed.items():
            if value is None:
                known.pop(name, None)
            else:
                known[name] = value


def summary_entry(copy_id: str, summary: CopyStatus) -> tuple[Fields, Fields]:
    """The entry that `store_status` writes for a summary."""
    return partition_of(_SUMMARY, ""), _fields(copy_id, summary)


def _fields(copy_id: str, value: Any) -> Fields:
    return {"id": copy_id, "json": msgspec.json.encode(value).decode()}


def _decoded(offsets: Iterable[tuple[Fields, Fields]], kind: str, value_type: type[T]) -> dict[str, T]:
    values = {}
    for name, fields in entries(offsets, kind).items():
        with suppress(ValueError, KeyError):
            values[name] = msgspec.json.decode(fields["json"], type=value_type)
    return values
