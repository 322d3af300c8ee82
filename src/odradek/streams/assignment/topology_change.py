"""Detects topology changes that would lose state or records, by comparing the topology with the internal topics of earlier runs.

Generated names contain a counter, so inserting one operator renames the stores and repartition topics after it. Kafka Streams would then
start with empty state and report nothing. The topics are the evidence, so the check also works on a new machine and after a Java
application. It cannot see a changed function, serde or window size.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from odradek.services.core.offset_values import is_position_topic
from odradek.streams.assignment.partitions import AssignmentError, InternalTopic

_GENERATED = r"(?:KSTREAM|KTABLE|COGROUPKSTREAM)-[A-Z-]+-[0-9]{10}[a-zA-Z-]*|.+-STATE-STORE-[0-9]{10}-changelog"


class IncompatibleTopology(AssignmentError):
    """The topology differs from that of an earlier run in a way that would lose state or records."""

    # The message without its remedy, if the remedy is to compute the state again. SQL does that in another way.
    wrong_state: str | None = None


def wrong_state_error(problem: str, remedy: str) -> IncompatibleTopology:
    error = IncompatibleTopology(f"{problem}. {remedy}")
    error.wrong_state = problem
    return error


@dataclass(frozen=True, slots=True)
class ExistingTopics:
    """All topics of the cluster, the cleanup policies of those in use, and the group's lag in internal topics that are not in use."""

    names: frozenset[str]
    cleanup_policies: Mapping[str, str] = field(default_factory=dict)
    unprocessed: Mapping[str, int] = field(default_factory=dict)
    # The changelogs whose state belongs to the group's committed offsets.
    committed_changelogs: frozenset[str] = frozenset()


def unused_topics(application_id: str, used: Collection[str], names: Collection[str]) -> set[str]:
    """The topics that are named like this application's internal topics, but that the topology does not use."""
    suffixes = ("-changelog", "-repartition", "-topic")
    own = {name for name in names if name.startswith(f"{application_id}-") and name.endswith(suffixes)}
    return {name for name in own if name not in used and not is_position_topic(name)}


class Incompatibility(NamedTuple):
    """`text` describes a problem, and what to do about it."""

    topics: Collection[str]
    text: str


def find_incompatibilities(application_id: str, needed: Mapping[str, InternalTopic], existing: ExistingTopics) -> Iterator[Incompatibility]:
    unused = sorted(unused_topics(application_id, needed, existing.names))
    for name in sorted(needed.keys() - existing.names):
        is_generated = re.fullmatch(_GENERATED, name.removeprefix(f"{application_id}-")) is not None
        if is_generated and (former := next((one for one in unused if _without_counter(one) == _without_counter(name)), None)):
            yield Incompatibility(
                (name, former),
                f"the topology needs the new topic {name} and no longer uses {former}, so it would start without that topic's data: an "
                "operator was added or removed before an unnamed store or repartition. Give it its former name, or reset the application",
            )
    yield from _renamed_stores(application_id, needed, existing.committed_changelogs)
    for name, count in sorted(existing.unprocessed.items()):
        if count > 0:
            yield Incompatibility(
                (name,),
                f"the topology no longer reads {name}, in which {count} offsets are not processed yet. Run the previous version until it "
                "has caught up, or reset the application",
            )
    for name, policy in sorted(existing.cleanup_policies.items()):
        wanted = needed[name].settings.get("cleanup.policy", policy)
        if _words(policy) != _words(wanted):
            yield Incompatibility(
                (name,),
                f"{name} has cleanup.policy={policy}, but its store needs {wanted}: the topic was created for another kind of store, or "
                "by hand. Correct the policy, or reset the application",
            )


def store_name(application_id: str, changelog: str) -> str:
    return changelog.removeprefix(f"{application_id}-").removesuffix("-changelog")


def _renamed_stores(application_id: str, needed: Collection[str], committed: frozenset[str]) -> Iterator[Incompatibility]:
    """Adding a store or removing one loses nothing. Both in one deployment cannot be distinguished from a rename."""
    added = sorted(name for name in needed if name.endswith("-changelog") and name not in committed)
    if added and (removed := sorted(committed.difference(needed))):
        new, old = (", ".join(f'"{store_name(application_id, name)}"' for name in names) for names in (added, removed))
        yield Incompatibility(
            (*added, *removed),
            f"the topology has the new store {new} and no longer has {old}, so it would continue at its offsets without that state. "
            f"To keep the state, name the store {old}. To compute it again from the input, run `odradek streams reset`. "
            f"To discard it, run `odradek topic delete {' '.join(removed)}`",
        )


def _without_counter(name: str) -> str:
    return re.sub(r"-[0-9]{10}(?=-)", "", name)


def _words(policy: str) -> set[str]:
    return {word.strip() for word in policy.split(",")}
