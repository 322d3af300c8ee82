"""Combines the steps that the services report with the groups that the brokers know."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Final, final

from odradek.client.admin.core.group_description import SHARE
from odradek.console.flow.model import DLQ, Drop, Kind, Step
from odradek.console.view.formats import counted
from odradek.health.group_names import is_internal_topic, query_id
from odradek.health.queue_finder import GroupQueue
from odradek.health.sample import GroupSample

_ADD_INSTANCES: Final = "Run each instance with --listen PORT, and pass --streams URL to odradek up or odradek console."
_INPUTS_ONLY: Final = "Its output topics and dropped records are unknown."
_URGENCY: Final = ("bad", "warn", "")
_KINDS: Final = tuple(Kind)


@final
class GroupSteps:
    """The step of each group that reads a topic. Many pages share one sample, so its steps are built once."""

    def __init__(self) -> None:
        self._groups: Mapping[str, GroupSample] = {}
        self._rates: Mapping[str, float] = {}
        self._steps: dict[str, Step] = {}

    def of(self, groups: Mapping[str, GroupSample], rates: Mapping[str, float]) -> Mapping[str, Step]:
        if groups is not self._groups or rates != self._rates:
            self._steps = {name: _with_group(_from_group(name, group), group, rates) for name, group in groups.items() if group.topics}
            self._groups, self._rates = groups, rates
        return self._steps


def combined_steps(
    reported: Iterable[Step], groups: Mapping[str, GroupSample], rates: Mapping[str, float], group_steps: GroupSteps | None = None
) -> list[Step]:
    """One step for each connector, application, query, mirror and remaining group, those with problems first. `rates` are by group."""
    shares: dict[str, list[Step]] = {}
    for one in reported:
        shares.setdefault(one.key, []).append(one)
    steps = [_merged(parts) for parts in shares.values()]
    steps = [_with_group(one, groups[one.group_id], rates) if one.group_id and one.group_id in groups else one for one in steps]
    claimed = {one.group_id for one in steps}
    for name, step in (group_steps or GroupSteps()).of(groups, rates).items():
        if name not in claimed:
            # Queries of different SQL services can have the same ID.
            steps.append(replace(step, name=name) if step.key in shares else step)
            shares[step.key] = []
    return sorted(steps, key=lambda one: (_URGENCY.index(one.tone), _KINDS.index(one.kind), one.name))


def with_dead_letters(step: Step, queues: Sequence[GroupQueue]) -> Step:
    own = [queue for queue in queues if queue.group_id == step.group_id]
    if step.kind is not Kind.GROUP or not own:
        return step
    return replace(step, error_topics={queue.topic: DLQ for queue in own}, dead_letters=tuple(queue for queue in own if queue.waiting))


def _merged(parts: Sequence[Step]) -> Step:
    """The sum of an application's instances, in the state of the worst."""
    known = [one for one in parts if one.drops is not None]
    if len(parts) == 1 or not known:
        return parts[0]
    counts: Counter[tuple[str, str | None]] = Counter()
    for drop in (drop for one in known for drop in one.drops or ()):
        counts[drop.reason, drop.topic] += drop.records
    rates = [one.rate for one in known if one.rate is not None]
    return replace(
        min(known, key=lambda one: (not one.failure, one.state == "RUNNING")),
        rate=sum(rates) if len(rates) == len(known) else None,
        drops=tuple(Drop(reason, count, topic) for (reason, topic), count in counts.items()),
        has_recent_drops=any(one.has_recent_drops for one in known),
        members=sum(one.members for one in known),
        result_warnings=tuple(sorted({warning for one in known for warning in one.result_warnings})),
    )


def _from_group(name: str, group: GroupSample) -> Step:
    step = Step(kind=Kind.GROUP, name=name, state=group.listing.state or "UNKNOWN", group_id=name)
    if (query := query_id(name)) is not None:
        unknown = f"{_INPUTS_ONLY} Pass its server's address with --sql URL."
        return replace(step, kind=Kind.SQL, name=query, has_unknown_outputs=True, unknown=unknown)
    if group.is_streams or any(is_internal_topic(topic, name) for topic in group.topics):
        return replace(step, kind=Kind.STREAMS, has_unknown_outputs=True, unknown=f"{_INPUTS_ONLY} {_ADD_INSTANCES}")
    return replace(step, kind_label="Share group" if group.listing.type == SHARE else "Consumer group")


def _with_group(step: Step, group: GroupSample, rates: Mapping[str, float]) -> Step:
    name = group.listing.group_id
    # Committed offsets outlive a subscription, so they add no topics to those that a service reports.
    read = group.subscribed if step.inputs else group.topics
    inputs = step.inputs | {topic for topic in read if not is_internal_topic(topic, name)}
    lags = [lag for topic, lag in group.lag_by_topic.items() if topic in inputs or is_internal_topic(topic, name)]
    step = replace(step, inputs=inputs, lag=sum(lags) if lags else None)
    if step.kind is Kind.STREAMS and step.drops is not None and step.members < group.assigned_members:
        unknown = f"Only {step.members} of its {counted(group.assigned_members, 'worker')} reported. {_ADD_INSTANCES}"
        step = replace(step, is_partial=True, processed=None, unknown=unknown)
    if step.kind is Kind.STREAMS and step.drops is None and group.members == 0:
        step = replace(step, state="STOPPED", warning=f"No instance is running, and its lag is {step.lag:,}." if step.lag else "")
    # A counter gives a rate only from its second reading on.
    if step.processed is None or step.rate is None:
        return replace(step, rate=rates.get(name))
    return step
