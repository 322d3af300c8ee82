"""The faults that ended queries have left in their topics. The group of such a query is deleted, so commands record its faults.

TERMINATE and DROP record the faults so far. The query can still commit a last batch, so they also record an `Ending`, which has what
`termination.settle` needs to check its group once more.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import Any, Final, NamedTuple, final

import msgspec

from odradek.sql.engines.unread_spans import OpenSpan, Span, describe_spans, is_open
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.skips import SkipSubject
from odradek.sql.runtime.server.state_faults import RECOMPUTE

# The names under which a command's facts have the faults by topic, and the endings by application id.
LEFT_FAULTS: Final = "left-faults"
ENDINGS: Final = "endings"
_RECOMPUTE_TOPIC: Final = "To compute its result again, run `odradek topic delete {}`, and create the query and its readers again."


class LeftFaults(msgspec.Struct, frozen=True, rename="camel"):
    """They have no value of a record. A decision can still accept the `spans`. They replace those of another `topic_id`."""

    topic_id: str = ""
    has_wrong_rows: bool = False
    spans: tuple[OpenSpan, ...] = ()

    @property
    def exist(self) -> bool:
        return self.has_wrong_rows or bool(self.spans)


class Contributor(msgspec.Struct, frozen=True, rename="camel"):
    """How to interpret the committed values of a query whose rows reach a topic. `known_spans` need not be recorded again."""

    group: str
    mark: int
    is_rewritten: bool
    topics: tuple[str, ...]
    readers: dict[str, SkipSubject]
    known_spans: tuple[tuple[int, str], ...] = ()


class Ending(msgspec.Struct, frozen=True, rename="camel"):
    """A query that has written `topic`. `contributors` are the query itself and those that have fed it."""

    topic: str
    topic_id: str
    contributors: tuple[Contributor, ...]

    @property
    def inputs(self) -> set[str]:
        return {topic for contributor in self.contributors for topic in contributor.topics}


class Leftovers(NamedTuple):
    """The faults by topic, and the endings by application id."""

    faults: Mapping[str, LeftFaults] = {}
    endings: Mapping[str, Ending] = {}

    def with_recorded(self, facts: Mapping[str, Any]) -> Leftovers:
        if LEFT_FAULTS not in facts and ENDINGS not in facts:
            return self
        recorded = msgspec.convert(facts.get(LEFT_FAULTS, {}), dict[str, LeftFaults])
        faults, endings = dict(self.faults), dict(self.endings)
        for topic, new in recorded.items():
            known = [faults[topic]] if topic in faults and faults[topic].topic_id == new.topic_id else []
            faults[topic] = combined(new.topic_id, [new, *known])
            endings = {name: ending for name, ending in endings.items() if ending.topic != topic or ending.topic_id == new.topic_id}
        return Leftovers(faults, endings | msgspec.convert(facts.get(ENDINGS, {}), dict[str, Ending]))

    def without_topic(self, topic: str) -> Leftovers:
        faults = {name: faults for name, faults in self.faults.items() if name != topic}
        return Leftovers(faults, {name: ending for name, ending in self.endings.items() if ending.topic != topic})

    def remaining(self, catalog: Catalog) -> Leftovers:
        faults = {topic: rest for topic, known in self.faults.items() if (rest := unaccepted(known, catalog)).exist}
        return Leftovers(faults, self.endings)

    def topic_ids(self, topic: str) -> set[str]:
        """The ids that a topic had when its queries ended."""
        found = {ending.topic_id for ending in self.endings.values() if ending.topic == topic}
        return found | {self.faults[topic].topic_id} if topic in self.faults else found


@final
class UnsettledEndings:
    """The endings whose last faults this engine may not know yet."""

    def __init__(self) -> None:
        self._endings: Mapping[str, Ending] = {}
        self._unsettled: dict[str, Ending] = {}

    def among(self, endings: Mapping[str, Ending]) -> Mapping[str, Ending]:
        """`endings` are those of the current state."""
        if endings is not self._endings:
            self._unsettled = {name: ending for name, ending in endings.items() if name in self._unsettled or name not in self._endings}
            self._endings = endings
        return self._unsettled

    def note_settled(self, endings: Mapping[str, Ending], application_ids: Collection[str]) -> None:
        self._unsettled = {name: ending for name, ending in self.among(endings).items() if name not in application_ids}


def combined(topic_id: str, parts: Iterable[LeftFaults]) -> LeftFaults:
    found = list(parts)
    spans = {span for part in found for span in part.spans}
    return LeftFaults(topic_id, any(part.has_wrong_rows for part in found), tuple(sorted(spans)))


def unaccepted(faults: LeftFaults, catalog: Catalog) -> LeftFaults:
    """Remove the omissions that their owners have accepted. No statement can accept those of a dropped input."""
    spans = [span for span in faults.spans if is_open(Span.parse(span.name), span.records.partition, span.subject, catalog, 0)]
    acceptable = tuple(span for span in spans if span.subject.kind == "TOPIC" or catalog.source_of(span.subject) is not None)
    return LeftFaults(faults.topic_id, faults.has_wrong_rows or len(acceptable) < len(spans), acceptable)


def describe_faults(name: str, faults: LeftFaults, undeclared_topic: str | None) -> list[str]:
    """No statement can drop a topic without a declaration."""
    causes = describe_spans(faults.spans, lambda _: "")
    if faults.has_wrong_rows:
        remedy = RECOMPUTE if undeclared_topic is None else _RECOMPUTE_TOPIC.format(undeclared_topic)
        causes.append(f"A record was dropped or repeated, or an expression has failed. {remedy}")
    return [f"A terminated query has left {name} incomplete. {cause}" for cause in causes]
