"""Classifies unknown names in server.properties as typos or as settings without meaning here.

Kafka ignores unknown names. Odradek also accepts them, but reports them, and it rejects a near miss of a real setting, which would
otherwise silently keep its default.
"""

from __future__ import annotations

from collections.abc import Iterable

# Settings of earlier Kafka releases, mostly removed in 4.0. They are reported as removed, not as typos.
_DROPPED_PREFIXES = ("zookeeper.", "zk.", "password.encoder.", "quota.consumer.", "quota.producer.")
_DROPPED = frozenset(
    {
        "advertised.host.name",
        "advertised.port",
        "auto.include.jmx.reporter",
        "broker.id.generation.enable",
        "control.plane.listener.name",
        "controlled.shutdown.max.retries",
        "controlled.shutdown.retry.backoff.ms",
        "controller.message.queue.size",
        "delegation.token.master.key",
        "eligible.leader.replicas.enable",
        "group.coordinator.new.enable",
        "group.share.enable",
        "group.share.max.groups",
        "host.name",
        "inter.broker.protocol.version",
        "log.message.downconversion.enable",
        "log.message.format.version",
        "log.message.timestamp.difference.max.ms",
        "metadata.log.segment.min.bytes",
        "offsets.commit.required.acks",
        "port",
        "replica.lag.max.messages",
        "reserved.broker.max.id",
        "unstable.metadata.versions.enable",
    }
)
# A short name allows one edit, because more would make a different word. A long name allows two.
_SHORT_NAME = 8
_MISTAKES_MAX = 2


def was_dropped(name: str) -> bool:
    """Whether `name` was a setting of an earlier Kafka."""
    return name in _DROPPED or name.startswith(_DROPPED_PREFIXES)


def meant_by(name: str, known: Iterable[str]) -> str | None:
    """Return the name in `known` that `name` is probably a typo of, or None."""
    if was_dropped(name):
        return None
    normal = _normal(name)
    mistakes_max = 1 if len(name) < _SHORT_NAME else _MISTAKES_MAX
    best, best_mistakes = None, mistakes_max + 1
    for candidate in known:
        if _normal(candidate) == normal or sorted(candidate.split(".")) == sorted(name.split(".")):
            return candidate
        # `min` and `max` are two edits apart but are not typos of each other: `fetch.min.bytes` is a consumer setting.
        is_opposite = {"min", "max"} <= set(name.split(".")) ^ set(candidate.split("."))
        if abs(len(candidate) - len(name)) < best_mistakes and not is_opposite:
            mistakes = _mistakes(name, candidate, enough=best_mistakes)
            if mistakes < best_mistakes:
                best, best_mistakes = candidate, mistakes
    return best


def _normal(name: str) -> str:
    """Normalize common mix-ups: upper case, and `_` or `-` instead of a dot."""
    return name.lower().replace("_", ".").replace("-", ".")


def _mistakes(typed: str, meant: str, *, enough: int) -> int:
    """Return the Damerau-Levenshtein distance, stopping early once it reaches `enough`.

    The early exit matters because a file may have a hundred vendor-specific names, each compared with every setting.
    """
    before_last: list[int] = []
    last = list(range(len(meant) + 1))
    for row, letter in enumerate(typed, 1):
        current = [row]
        for column, wanted in enumerate(meant, 1):
            distance = min(last[column] + 1, current[-1] + 1, last[column - 1] + (letter != wanted))
            if row > 1 and column > 1 and letter == meant[column - 2] and typed[row - 2] == wanted:
                distance = min(distance, before_last[column - 2] + 1)
            current.append(distance)
        if min(current) >= enough and min(last) >= enough:
            return enough
        before_last, last = last, current
    return last[-1]
