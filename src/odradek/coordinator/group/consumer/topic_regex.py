"""Resolves regex subscriptions as Apache Kafka does: on the coordinator, so that all members of a group see the same topics.

RE2 matches in time linear in the input for any expression, so a client cannot stall the coordinator. Matching uses an RE2 set with one
expression, which captures nothing. Capturing is far more expensive, and takes minutes with many groups.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from functools import cache
from itertools import takewhile
from typing import TYPE_CHECKING, Final, final

from odradek.base.large_library import LargeLibrary
from odradek.coordinator.group.consumer.re2j_syntax import NotAnExpression, for_re2

if TYPE_CHECKING:
    import re2
else:
    re2 = LargeLibrary("re2")

# The size limit of the cache, in matched topic names. An expression also counts its length and a fixed overhead.
CACHE_SIZE_MAX: Final = 1_000_000
EXPRESSION_OVERHEAD: Final = 10
# Memory limit of an expression compiled for Unicode, where a class such as \pL has hundreds of ranges.
UNICODE_BYTES_MAX: Final = 1 << 20


@cache
def _options(*, is_latin1: bool) -> re2.Options:
    """Return the RE2 options. Topic names are ASCII, and in Latin-1 every character class compiles to a small program quickly."""
    options = re2.Options()
    # Report syntax errors to the client instead of the node's stderr.
    options.log_errors = False
    options.encoding = re2.Options.Encoding.LATIN1 if is_latin1 else re2.Options.Encoding.UTF8
    if not is_latin1:
        options.max_mem = UNICODE_BYTES_MAX
    return options


def complaint_about(expression: str) -> str | None:
    """Return the validation error for `expression`, or None if it is valid."""
    try:
        _compiled(expression, is_ascii=True)
    except NotAnExpression as reason:
        return str(reason)
    return None


def matching(expression: str, names: Collection[str]) -> frozenset[str]:
    """Return the names that fully match `expression`.

    Raises:
        NotAnExpression: the expression is invalid, or too large to match non-ASCII names.
    """
    compiled = _compiled(expression, is_ascii=all(name.isascii() for name in names))
    return frozenset(name for name in names if compiled.Match(name))


def _compiled(expression: str, *, is_ascii: bool) -> re2.Set:
    """Compile the expression, for ASCII names only if `is_ascii`."""
    text = for_re2(expression)
    if is_ascii:
        try:
            return _set_of(text.encode("latin-1"), _options(is_latin1=True))
        except re2.error, UnicodeEncodeError:
            # The expression may contain characters outside Latin-1.
            pass
    try:
        # Only `compile` reports why an expression is invalid.
        re2.compile(text, _options(is_latin1=False))
        return _set_of(text.encode(), _options(is_latin1=False))
    except re2.error as error:
        (reason,) = error.args or ("it cannot be parsed",)
        raise NotAnExpression(reason.decode() if isinstance(reason, bytes) else str(reason)) from None


def _set_of(text: bytes, options: re2.Options) -> re2.Set:
    """Build an RE2 set that fully matches one expression."""
    made = re2.Set.FullMatchSet(options)
    made.Add(text)
    made.Compile()
    return made


def matching_topics(expression: str, topics: Mapping[str, object]) -> frozenset[str]:
    """A cached `matching` over all topics of the cluster, keyed by name."""
    return _memory.matching(expression, topics)


@final
class _Memory:
    """Caches the matches of each expression, so that only new topics have to be matched.

    Many groups use the same expression, and all of them resolve it again whenever a topic is created or deleted.
    """

    def __init__(self) -> None:
        self._topics: Mapping[str, object] = {}
        # Increases with each observed change of the topics.
        self._generation = 0
        self._last_deletion = 0
        # The generation in which each existing topic appeared, oldest first.
        self._created: dict[str, int] = {}
        # By expression, in least recently used order: its matches, and the generation that they reflect.
        self._known: dict[str, tuple[frozenset[str], int]] = {}
        self._size = 0

    def matching(self, expression: str, topics: Mapping[str, object]) -> frozenset[str]:
        if topics is not self._topics:
            self._note_change(topics)
        found, generation = self._known.get(expression, (frozenset(), -1))
        if generation < self._last_deletion and (deleted := [name for name in found if name not in topics]):
            found = found.difference(deleted)
        created = list(takewhile(lambda name: self._created[name] > generation, reversed(self._created)))
        # A new expression is compiled even if there are no topics, so that an invalid one always raises.
        if (created or generation < 0) and (added := matching(expression, created)):
            found |= added
        self._remember(expression, found)
        return found

    def _remember(self, expression: str, found: frozenset[str]) -> None:
        if expression in self._known:
            self._forget(expression)
        self._known[expression] = (found, self._generation)
        self._size += _cache_size(expression, found)
        while self._size > CACHE_SIZE_MAX:
            self._forget(next(iter(self._known)))

    def _forget(self, expression: str) -> None:
        found, _ = self._known.pop(expression)
        self._size -= _cache_size(expression, found)

    def _note_change(self, topics: Mapping[str, object]) -> None:
        self._generation += 1
        for name in self._created.keys() - topics.keys():
            del self._created[name]
            self._last_deletion = self._generation
        self._created.update(dict.fromkeys(topics.keys() - self._created.keys(), self._generation))
        self._topics = topics


def _cache_size(expression: str, found: frozenset[str]) -> int:
    return EXPRESSION_OVERHEAD + len(expression) + len(found)


_memory: Final = _Memory()
