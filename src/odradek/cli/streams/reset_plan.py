"""Decides which topics a reset deletes.

Internal topics are recognizable only by name, and names are ambiguous: `shop-eu-counts-changelog` can belong to the store `eu-counts` of
`shop`, or to the store `counts` of `shop-eu`. A topic is deleted only if the topology, its name or the user settles that.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from dataclasses import dataclass, field
from typing import Final

from odradek.cli.problems import CommandFailed

_SUFFIX: Final = r"-(?:changelog|repartition|subscription-(?:registration|response)-topic)"
_INTERNAL: Final = re.compile(rf".+{_SUFFIX}|.+-SUBSCRIPTION-(?:REGISTRATION|RESPONSE)-[0-9]{{10}}-topic")
# What follows the application id cannot be the rest of a longer id: it is a generated name, or a name without a hyphen.
_UNAMBIGUOUS: Final = re.compile(rf"(?:KSTREAM|KTABLE|COGROUPKSTREAM)-.+|[^-]+{_SUFFIX}")
# Users also give such names to their own topics. If the topology does not use one, the name alone is no reason to delete it.
_NAMED_CHANGELOG: Final = re.compile(r"[^-]+-changelog")


@dataclass(frozen=True, slots=True, kw_only=True)
class Evidence:
    """`used` is the topology's internal topics, or None without a program. `confirmed` and `kept` are the user's decisions."""

    application_id: str
    topics: Collection[str]
    group_ids: Collection[str]
    used: Collection[str] | None = None
    confirmed: Collection[str] = ()
    kept: Collection[str] = ()


@dataclass(slots=True)
class TopicPlan:
    """`kept` has the reason for each topic that looks internal but stays."""

    deleted: list[str] = field(default_factory=list)
    kept: dict[str, str] = field(default_factory=dict)


def looks_internal(application_id: str, topic: str) -> bool:
    return topic.startswith(f"{application_id}-") and _INTERNAL.fullmatch(topic[len(application_id) + 1 :]) is not None


def plan_topics(evidence: Evidence) -> TopicPlan:
    """Raises CommandFailed if the reset could delete another application's topic, or leave some of this one's state."""
    own, used, plan, undecided = evidence.application_id, evidence.used or (), TopicPlan(), []
    candidates = sorted(name for name in evidence.topics if name in used or looks_internal(own, name))
    for name in evidence.confirmed:
        if name not in candidates or name in evidence.kept:
            raise CommandFailed(f"{name} is not an internal topic of {own}, or it is also an input, an output or a kept topic")
    for name in candidates:
        rival = max((one for one in evidence.group_ids if one != own and looks_internal(one, name)), key=len, default=None)
        is_rivals = rival is not None and len(rival) > len(own) and name not in used
        rest = name[len(own) + 1 :]
        is_own = name in used or (_UNAMBIGUOUS.fullmatch(rest) and (evidence.used is None or not _NAMED_CHANGELOG.fullmatch(rest)))
        if name in evidence.kept:
            plan.kept[name] = "it is an input or output, or --keep-topic names it"
        elif is_rivals and name in evidence.confirmed:
            raise CommandFailed(f"{name} belongs to the application {rival}", help_line=f"if not, use `odradek topic delete {name}`")
        elif is_rivals:
            plan.kept[name] = f"it belongs to the application {rival}"
        elif name in evidence.confirmed or (rival is None and is_own):
            plan.deleted.append(name)
        elif evidence.used is not None and name not in used:
            plan.kept[name] = "the topology does not use it, and it may belong to another application; --internal-topic deletes it"
        else:
            undecided.append(name)
    if undecided:
        program = "" if evidence.used is not None else "pass the program instead of its id, or "
        raise CommandFailed(
            f"cannot tell whether these topics belong to {own}: {', '.join(undecided)}",
            why="an application whose id has the same prefix can have topics of the same names",
            help_line=f"{program}name each one with --internal-topic or --keep-topic",
        )
    return plan
