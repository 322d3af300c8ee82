"""The description of a command. Each subpackage of `cli` declares its commands with it, without importing their modules."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from odradek.base.quick_tuple import NamedTuple


class Entry(NamedTuple):
    """One command: the module that runs it, its line in `--help`, its subcommands, two examples and its aliases."""

    summary: str
    module: str = ""
    verbs: Mapping[str, Entry] | None = None
    examples: Sequence[str] = ()
    aliases: Sequence[str] = ()
    # The subcommand that runs if the command line has none.
    default_verb: str = ""
