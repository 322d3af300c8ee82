"""Reads from a source's records what `commit_order` needs: the transaction of each event, and the counts of each END record."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any, Final, final

from odradek.changes.channels import REPAIR_HEADER, UNSETTLED_HEADER
from odradek.changes.transactions import transaction_id
from odradek.client import ConsumerRecord
from odradek.sql.catalog.model import Source
from odradek.sql.errors import FormatError
from odradek.sql.followed.positions import position_of_commit
from odradek.sql.formats.codecs import Formats
from odradek.sql.formats.spec import FormatSpec
from odradek.sql.views.doubts import FILL_VALUES
from odradek.sql.views.transactions import items
from odradek.sql.views.transactions.items import Boundary, Event

_INVALID: Final = (FormatError, AttributeError, KeyError, TypeError, ValueError)


@final
class EventOrigins:
    """For one table. The methods raise the errors of a registry that is unavailable."""

    def __init__(self, table: Source, formats: Formats) -> None:
        self._decode = formats.part_reader(table.value_format, table.topic, False)

    def events(self, records: Iterable[ConsumerRecord]) -> list[Event]:
        """The rows of a repair are not decoded, and only the last of similar ones is returned, because there can be millions."""
        events: list[Event] = []
        merged_kind = None
        for record in records:
            kind = _repair_kind(record)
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
        # The table's writer reports an invalid record.
        with suppress(*_INVALID):
            event: Any = self._decode(record.value, record.headers)[1]
            if event.get("transaction"):
                origin = items.place_in_transaction(event)
                return Event(record.offset, record.timestamp_ms, items.CHANGE, *origin, record.key or b"", event.get("after") is not None)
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

    def __init__(self, topic: str, spec: FormatSpec, formats: Formats) -> None:
        # For each list of unsettled topics, the timestamp of the last END record with it. The caller removes old ones.
        self.unsettled_ms: dict[str, int] = {}
        self._decode = formats.part_reader(spec, topic, False)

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
            with suppress(*_INVALID):
                value: Any = self._decode(record.value or b"", record.headers)[1]
                counts = None
                if value["status"] != "BEGIN":
                    counts = {steps[name]: count for name, count in items.event_counts(value).items() if name in steps}
                    for sequence, number in position_of_commit(value["id"]).items():
                        last_commits[sequence] = number, record.timestamp_ms
                source_ms = int(value.get("ts_ms") or 0)
                boundaries.append(Boundary(record.offset, record.timestamp_ms, transaction_id(value["id"]), source_ms, counts, False))
        return boundaries, last_commits
