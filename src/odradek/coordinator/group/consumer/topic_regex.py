"""Resolves regex subscriptions as Apache Kafka does: on the coordinator, so that all members of a group see the same topics.

RE2 matches in time linear in the input for any expression, so a client cannot stall the coordinator. Matching uses an RE2 set with one
expression, which captures nothing. Capturing is far more expensive, and takes minutes with many groups.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Set
from functools import cache
from typing import TYPE_CHECKING, Final, final

from odradek.base.large_library import LargeLibrary
from odradek.coordinator.group.consumer.re2j_syntax import NotAnExpression, for_re2

if TYPE_CHECKING:
    import re2
else:
    re2 = LargeLibrary("re2")

# Cache limits: the number of expressions, and the number of topic changes to catch up on.
EXPRESSIONS_KEPT_MAX: Final = 256
CHANGES_KEPT_MAX: Final = 64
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
        except (re2.error, UnicodeEncodeError):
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
        # The added and removed names of each observed change.
        self._changes: list[tuple[Set[str], Set[str]]] = []
        # By expression: its matches, and the number of changes that they reflect.
        self._known: dict[str, tuple[frozenset[str], int]] = {}

    def matching(self, expression: str, topics: Mapping[str, object]) -> frozenset[str]:
        if topics is not self._topics:
            self._note_change(topics)
        known = self._known.get(expression)
        if known is None:
            if len(self._known) >= EXPRESSIONS_KEPT_MAX:
                self._known.clear()
            found = matching(expression, topics.keys())
        else:
            found, seen_count = known
            came: set[str] = set()
            for added, removed in self._changes[seen_count:]:
                came = (came - removed) | added
                found -= removed
            if came:
                found |= matching(expression, came)
        self._known[expression] = (found, len(self._changes))
        return found

    def _note_change(self, topics: Mapping[str, object]) -> None:
        if len(self._changes) >= CHANGES_KEPT_MAX:
            self._changes.clear()
            self._known.clear()
        self._changes.append((topics.keys() - self._topics.keys(), self._topics.keys() - topics.keys()))
        self._topics = topics


_memory: Final = _Memory()
