"""Subject names and contexts: `:.context:name`, or just `name` in the default context, which is called `.`."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

DEFAULT_CONTEXT: Final = "."
# The parent of all contexts, used only for configurations and modes.
GLOBAL_CONTEXT: Final = ".__GLOBAL"
ALL_CONTEXTS_PREFIX: Final = ":*:"
_RESERVED: Final = frozenset({"__GLOBAL", "__EMPTY"})
_CONTROL: Final = re.compile("[\x00-\x1f\x7f-\x9f]")


def split(subject: str) -> tuple[str, str]:
    """Split a subject into its context and name."""
    if subject.startswith(":."):
        context, colon, name = subject[1:].partition(":")
        return (context, name) if colon else (context, "")
    return DEFAULT_CONTEXT, subject


def qualified(context: str, name: str) -> str:
    """Qualify a name with a context. The default context is omitted."""
    return name if context == DEFAULT_CONTEXT else f":{context}:{name}"


def canonical(subject: str) -> str:
    """The canonical spelling of a subject."""
    return qualified(*split(subject)) if subject.startswith(":.") else subject


ABOVE_ALL: Final = qualified(GLOBAL_CONTEXT, "")


def context_of(subject: str) -> str:
    return split(subject)[0] if subject.startswith(":.") else DEFAULT_CONTEXT


def in_context(context: str, subject: str) -> str:
    """Qualify a subject with `context`, unless it is already qualified."""
    return canonical(subject) if subject.startswith(":.") else qualified(context, subject)


def is_context_only(subject: str) -> bool:
    """Whether this names a whole context: `:.context:`."""
    return subject.startswith(":.") and not split(subject)[1]


def scopes_above(subject: str | None) -> Iterator[str | None]:
    """The scopes from which a subject inherits its configuration and mode, nearest first. None is the default context."""
    if subject is not None and not is_context_only(subject):
        context = context_of(subject)
        yield None if context == DEFAULT_CONTEXT else qualified(context, "")
    if subject != ABOVE_ALL:
        yield ABOVE_ALL


def is_valid(subject: str) -> bool:
    """Whether schemas can be registered under it."""
    name = split(subject)[1]
    return bool(name) and name not in _RESERVED and _CONTROL.search(subject) is None


def has_prefix(subject: str, prefix: str) -> bool:
    """Whether a subject matches a prefix. The prefix selects a named context, the default context, or all contexts with `:*:`."""
    if prefix.startswith(ALL_CONTEXTS_PREFIX):
        return split(subject)[1].startswith(prefix.removeprefix(ALL_CONTEXTS_PREFIX))
    context, name = split(subject)
    wanted_context, wanted_name = split(prefix)
    return context == wanted_context and name.startswith(wanted_name)
