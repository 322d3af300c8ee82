"""Computes completion candidates for an `odradek` command line: commands, options, values and names from the cluster.

An invalid line or an unresponsive cluster yields no candidates and no error message.
"""

from __future__ import annotations

import argparse
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from importlib import import_module
from typing import Final, cast, final

from odradek.cli.commands import COMMANDS
from odradek.cli.entry import Entry
from odradek.cli.parser import Command

TOPIC: Final = "TOPIC"
GROUP: Final = "GROUP"
USER: Final = "USER"
CONTEXT: Final = "CONTEXT"
_FILE_METAVARS: Final = ("FILE", "DIR", "WHERE")


@final
@dataclass(frozen=True, slots=True)
class Candidate:
    """A completion and its description."""

    text: str
    summary: str = ""


# Signals the shell to complete file names.
FILES: Final[Sequence[Candidate]] = (Candidate("<files>"),)


def candidates(words: Sequence[str]) -> Sequence[Candidate]:
    """Return the completions of the last word. `words` excludes the program name."""
    *before, typed = words or [""]
    entries: Mapping[str, Entry] | None = COMMANDS
    entry: Entry | None = None
    while before and entries:
        entry = next((one for name, one in entries.items() if before[0] in (name, *one.aliases)), None)
        if entry is None:
            return ()
        before, entries = before[1:], entry.verbs
    if entries:
        return _beginning_with(typed, [Candidate(name, one.summary) for name, one in entries.items()])
    assert entry is not None, "the command line has commands"
    parser = argparse.ArgumentParser(add_help=False)
    cast("Command", import_module(entry.module)).add_arguments(parser)
    return _of_command(parser, before, typed)


def _of_command(parser: argparse.ArgumentParser, before: Sequence[str], typed: str) -> Sequence[Candidate]:
    option_by_name = {name: action for action in parser._actions for name in action.option_strings}
    positionals = [action for action in parser._actions if not action.option_strings]
    given: dict[str, str] = {}
    pending: argparse.Action | None = None
    count = 0
    for word in before:
        name, equals, value = word.partition("=")
        if pending is not None and word not in option_by_name:
            given[pending.dest], pending = word, None
        elif name in option_by_name:
            option = option_by_name[name]
            pending = option if option.nargs != 0 and not equals else None
            given[option.dest] = value
        else:
            pending = None
            count += 1
    name, equals, value = typed.partition("=")
    if equals and name in option_by_name:
        found = _values(option_by_name[name], value, given)
        return found if found is FILES else [Candidate(f"{name}={one.text}", one.summary) for one in found]
    if pending is not None and (pending.nargs != "?" or not typed.startswith("-")):
        return _values(pending, typed, given)
    if typed.startswith("-"):
        return _options(parser._actions, typed, given)
    action = _positional(positionals, count)
    return () if action is None else _values(action, typed, given)


def _positional(actions: Sequence[argparse.Action], index: int) -> argparse.Action | None:
    """Return the positional argument that takes the word at `index`."""
    for action in actions:
        if action.nargs in ("*", "+"):
            return action
        if index == 0:
            return action
        index -= 1
    return None


def _options(actions: Iterable[argparse.Action], typed: str, given: Mapping[str, str]) -> Sequence[Candidate]:
    """Complete each option's first long name, and fall back to aliases if none matches."""
    open_ones = [
        action
        for action in actions
        if action.option_strings and action.help != argparse.SUPPRESS and (action.dest not in given or isinstance(action.default, list))
    ]
    longs = [([name for name in action.option_strings if name.startswith("--")], action) for action in open_ones]
    first = [Candidate(names[0], _summary(action)) for names, action in longs if names]
    others = [Candidate(name, _summary(action)) for names, action in longs for name in names[1:]]
    return _beginning_with(typed, first) or _beginning_with(typed, others)


def _summary(action: argparse.Action) -> str:
    return (action.help or "").replace("%%", "%")


def _values(action: argparse.Action, typed: str, given: Mapping[str, str]) -> Sequence[Candidate]:
    if action.choices is not None:
        return _beginning_with(typed, [Candidate(str(one)) for one in action.choices])
    metavar = action.metavar if isinstance(action.metavar, str) else ""
    if metavar in _FILE_METAVARS:
        return FILES
    kind = next((kind for kind in (TOPIC, GROUP, USER, CONTEXT) if metavar.startswith(kind)), None)
    if kind is None:
        kind = GROUP if "--group" in action.option_strings else None
    if kind is None:
        return ()
    from odradek.cli.completion.known_names import known_names

    return _beginning_with(typed, [Candidate(name) for name in known_names(kind, given.get("bootstrap"), given.get("context"))])


def _beginning_with(typed: str, found: Sequence[Candidate]) -> Sequence[Candidate]:
    return [one for one in found if one.text.startswith(typed)]
