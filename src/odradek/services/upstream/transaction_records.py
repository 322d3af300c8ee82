"""Reads from a source's records what `commit_order` needs: the transaction of each event, and the counts of each END record."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple, final

from odradek.changes.channels import FILL_VALUES, REPAIR_HEADER, UNSETTLED_HEADER
from odradek.changes.commits import items
from odradek.changes.commits.items import Boundary, Event
from odradek.changes.commits.positions import position_of_commit
from odradek.changes.transactions import transaction_id
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.records.record import Header

_INVALID: Final = (AttributeError, KeyError, TypeError, ValueError)


class ValueDecoder(NamedTuple):
    """`decode` takes a record's value and headers. It raises `format_error` for an invalid one."""

    decode: Callable[[bytes, Sequence[Header]], Any]
    format_error: type[Exception]


@final
class EventOrigins:
    """For one table. The methods raise the errors of a registry that is unavailable."""

    def __init__(self, decoder: ValueDecoder) -> None:
        self._decode, self._format_error = decoder

    def events(self, records: Iterable[ConsumerRecord]) -> list[Event]:
        """The rows of a repair are not decoded, and only the last of similar ones is returned, because there can be millions."""
        events: list[Event] = []
        merged_kind = None
        for record in records:
            kind = _repair_kind(record) if record.headers else None
            if kind is None:
                events.append(self._event(record))
            elif kind == merged_kind:
                events[-1] = _outside_transaction(record, kind)
            else:
                events.append(_outside_transaction(record, kind))
            merged_kind = kind
        return events

    def _event(self, record: ConsumerRecord) -> Event:
        if record.value is None:
            return _outside_transaction(record, items.TOMBSTONE)
        try:
            event: Any = self._decode(record.value, record.headers)
            if event.get("transaction"):
                origin = items.place_in_transaction(event)
                return Event(record.offset, record.timestamp_ms, items.CHANGE, *origin, record.key or b"", event.get("after") is not None)
        except (self._format_error, *_INVALID):
            pass  # the table's writer reports an invalid record
        # A sequencer would wait for the end of a snapshot's rows. The follower knows from the catalog that it has ended.
        return _outside_transaction(record, items.CHANGE)


def _repair_kind(record: ConsumerRecord) -> int | None:
    for header in record.headers:
        if header.key == REPAIR_HEADER:
            return items.FILLED if header.value in FILL_VALUES else items.CHANGE
    return None


def _outside_transaction(record: ConsumerRecord, kind: int) -> Event:
    return Event(record.offset, record.timestamp_ms, kind, None, 0, 0, 0, record.key or b"", record.value is not None)


@final
class Boundaries:
    """For a transaction topic. The methods raise the errors of a registry that is unavailable."""

    def __init__(self, decoder: ValueDecoder) -> None:
        # For each list of unsettled topics, the timestamp of the last END record with it. The caller removes old ones.
        self.unsettled_ms: dict[str, int] = {}
        self._decode, self._format_error = decoder

    def read(self, records: Iterable[ConsumerRecord], steps: Mapping[str, int]) -> tuple[list[Boundary], dict[str, tuple[int, int]]]:
        """`steps` has the number of each counted collection. See `CommitOrder.add_boundaries` for the result.

        An invalid record is skipped. If it has replaced an END record, that transaction's events wait for a later horizon.
        """
        boundaries = []
        last_commits = {}
        for record in records:
            for header in record.headers:
                if header.key == UNSETTLED_HEADER and header.value:
                    self.unsettled_ms[header.value.decode(errors="replace").strip('"')] = record.timestamp_ms
            try:
                value: Any = self._decode(record.value or b"", record.headers)
                counts = None
                if value["status"] != "BEGIN":
                    counts = {steps[name]: count for name, count in items.event_counts(value).items() if name in steps}
                    for sequence, number in position_of_commit(value["id"]).items():
                        last_commits[sequence] = number, record.timestamp_ms
                source_ms = int(value.get("ts_ms") or 0)
                boundaries.append(Boundary(record.offset, record.timestamp_ms, transaction_id(value["id"]), source_ms, counts, False))
            except (self._format_error, *_INVALID):
                continue
        return boundaries, last_commits
