"""Regular expressions by which members subscribe, as Apache Kafka understands them: evaluated here, so that every member of a group sees
the same topics.

RE2 takes time that is linear in the text, whatever the expression: no client can make the coordinator think for long. It is asked
for a set of one expression, which captures nothing; a match that tells its groups costs more by far, and minutes where there are many.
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

# Of how many expressions the topics are remembered, and over how many changes of the topics.
EXPRESSIONS_KEPT_MAX: Final = 256
CHANGES_KEPT_MAX: Final = 64
# What an expression may take where it has to know all of Unicode, of which a class like \pL has hundreds of ranges.
UNICODE_BYTES_MAX: Final = 1 << 20


@cache
def _options(*, is_latin1: bool) -> re2.Options:
    """Names of topics are ASCII. Expressions for them are small and quickly made in Latin-1, whatever classes they name."""
    options = re2.Options()
    # What is wrong with an expression goes to the client that sent it, and not to the standard error of the node.
    options.log_errors = False
    options.encoding = re2.Options.Encoding.LATIN1 if is_latin1 else re2.Options.Encoding.UTF8
    if not is_latin1:
        options.max_mem = UNICODE_BYTES_MAX
    return options


def complaint_about(expression: str) -> str | None:
    """Why `expression` is no regular expression; None if it is one."""
    try:
        _compiled(expression, is_ascii=True)
    except NotAnExpression as reason:
        return str(reason)
    return None


def matching(expression: str, names: Collection[str]) -> frozenset[str]:
    """The names that `expression` matches from their first to their last character.

    Raises:
        NotAnExpression: it is none, or too large for names that are not all ASCII.
    """
    compiled = _compiled(expression, is_ascii=all(name.isascii() for name in names))
    return frozenset(name for name in names if compiled.Match(name))


def _compiled(expression: str, *, is_ascii: bool) -> re2.Set:
    """For names that are all ASCII, or for any."""
    text = for_re2(expression)
    if is_ascii:
        try:
            return _set_of(text.encode("latin-1"), _options(is_latin1=True))
        except (re2.error, UnicodeEncodeError):
            # It may speak of characters that Latin-1 does not have.
            pass
    try:
        # The client hears why not only here.
        re2.compile(text, _options(is_latin1=False))
        return _set_of(text.encode(), _options(is_latin1=False))
    except re2.error as error:
        (reason,) = error.args or ("it cannot be read",)
        raise NotAnExpression(reason.decode() if isinstance(reason, bytes) else str(reason)) from None


def _set_of(text: bytes, options: re2.Options) -> re2.Set:
    """A set that matches whole names by one expression."""
    made = re2.Set.FullMatchSet(options)
    made.Add(text)
    made.Compile()
    return made


def matching_topics(expression: str, topics: Mapping[str, object]) -> frozenset[str]:
    """As `matching`, for all topics that there are by name."""
    return _memory.matching(expression, topics)


@final
class _Memory:
    """What expressions stood for when they were asked for last, so that a new topic is looked at alone and not with ten thousand others.

    Many groups subscribe by the same expression, and all of them ask again whenever a topic comes or goes.
    """

    def __init__(self) -> None:
        self._topics: Mapping[str, object] = {}
        # Which names came and which went with each change of the topics that was seen here.
        self._changes: list[tuple[Set[str], Set[str]]] = []
        # By expression, what it stands for after so many of the changes.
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
