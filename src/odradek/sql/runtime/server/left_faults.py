"""The faults that terminated queries have left in their results. The group of such a query is deleted, so TERMINATE records them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

import msgspec

from odradek.sql.engines.unread_spans import OpenSpan, Span, describe_spans, is_open
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.runtime.server.state_faults import RECOMPUTE

# The name under which a command's facts have them, by the name of the stream or table.
LEFT_FAULTS: Final = "left-faults"


class LeftFaults(msgspec.Struct, frozen=True, rename="camel"):
    """They have no value of a record. A decision can still accept the `spans`."""

    has_wrong_rows: bool = False
    spans: tuple[OpenSpan, ...] = ()

    @property
    def exist(self) -> bool:
        return self.has_wrong_rows or bool(self.spans)


def combined(parts: Iterable[LeftFaults]) -> LeftFaults:
    found = list(parts)
    spans = {span for part in found for span in part.spans}
    return LeftFaults(any(part.has_wrong_rows for part in found), tuple(sorted(spans)))


def with_recorded(known: Mapping[str, LeftFaults], facts: Mapping[str, Any]) -> Mapping[str, LeftFaults]:
    recorded = msgspec.convert(facts.get(LEFT_FAULTS, {}), dict[str, LeftFaults])
    added = {name: combined([faults, known.get(name, LeftFaults())]) for name, faults in recorded.items()}
    return {**known, **added} if added else known


def remaining(known: Mapping[str, LeftFaults], catalog: Catalog) -> Mapping[str, LeftFaults]:
    """Remove the faults of dropped streams and tables, and the omissions that their owners have accepted."""
    found = {}
    for name, faults in known.items():
        spans = tuple(span for span in faults.spans if is_open(Span.parse(span.name), span.records.partition, span.subject, catalog, 0))
        rest = LeftFaults(faults.has_wrong_rows, spans)
        if name in catalog.sources and rest.exist:
            found[name] = rest
    return found


def describe_faults(name: str, faults: LeftFaults) -> list[str]:
    causes = describe_spans(faults.spans, lambda _: "")
    if faults.has_wrong_rows:
        causes.append(f"A record was dropped or repeated, or an expression has failed. {RECOMPUTE}")
    return [f"A terminated query has left {name} incomplete. {cause}" for cause in causes]
