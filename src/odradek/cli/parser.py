"""The command-line parser: a command tree that imports only the selected command and suggests corrections for typos."""

from __future__ import annotations

import argparse
from collections.abc import Callable, Generator, Iterable, Mapping, Sequence
from importlib import import_module
from typing import TYPE_CHECKING, Any, Final, NoReturn, Protocol, cast, final

from odradek.base.suggestions import did_you_mean
from odradek.cli.equivalents import EQUIVALENT_COMMANDS
from odradek.cli.output.terminal import terminal_columns
from odradek.cli.problems import ExitCode, described

if TYPE_CHECKING:
    from odradek.cli.entry import Entry


# The count includes the blank line after the usage.
USAGE_LINES_MAX: Final = 3


# Up to this many options without help text are listed one per line.
NAMES_MAX: Final = 3
_UNBROKEN: Final = "\0"


class Command(Protocol):
    """The interface of a command module."""

    def add_arguments(self, parser: argparse.ArgumentParser) -> None: ...

    def run(self, options: argparse.Namespace) -> int: ...


class HelpLayout(argparse.RawDescriptionHelpFormatter):
    """A compact layout for usage lines, commands and large groups of options."""

    def __init__(self, prog: str, **given: Any) -> None:
        """Pass the width explicitly. argparse creates a formatter for every added option, and each would look up the width itself."""
        super().__init__(prog, **{"width": terminal_columns() - 2, **given})

    def add_arguments(self, actions: Iterable[argparse.Action]) -> None:
        """List a large group of options without help text side by side."""
        actions = list(actions)
        if len(actions) <= NAMES_MAX or any(action.help is not None for action in actions):
            super().add_arguments(actions)
            return
        import textwrap

        names = [self._format_action_invocation(action).replace(" ", _UNBROKEN) for action in actions]
        lines = textwrap.wrap(", ".join(names), self._width - self._current_indent, break_on_hyphens=False)
        self.add_text("\n".join(lines).replace(_UNBROKEN, " "))

    def _format_usage(self, usage: str | None, actions: Iterable[argparse.Action], groups: Iterable[Any], prefix: str | None) -> str:
        """Shorten a long usage to the positional arguments and `[options]`, since the options are listed below it."""
        text = super()._format_usage(usage, actions, groups, prefix)
        if usage is not None or text.count("\n") <= USAGE_LINES_MAX:
            return text
        given = [self._format_args(one, self._get_default_metavar_for_positional(one)) for one in actions if not one.option_strings]
        return super()._format_usage(" ".join([self._prog, *given, "[options]"]), actions, groups, prefix)

    def _format_action(self, action: argparse.Action) -> str:
        """List commands directly under their heading, like options, so that their summaries align."""
        if action.nargs == argparse.PARSER:
            return "".join(self._format_action(command) for command in self._iter_indented_subactions(action))
        return super()._format_action(action)

    def _iter_indented_subactions(self, action: argparse.Action) -> Generator[argparse.Action]:
        # argparse indents subcommands, but ignores that indentation when it measures the column.
        yield from getattr(action, "_get_subactions", list)()


class CommandParser(argparse.ArgumentParser):
    """A parser that imports its command's module only when that command is selected."""

    def __init__(self, *, prog: str, description: str, epilog: str, entry: Entry | None = None) -> None:
        super().__init__(prog=prog, description=description, epilog=epilog, formatter_class=HelpLayout, allow_abbrev=False)
        # argparse colours the text that it formats itself, which is only part of our help pages.
        self.color = False
        self._entry = entry
        self._options_given: list[str] = []

    # Left untyped to avoid repeating argparse's overloads. The arguments are passed through.
    def parse_known_args(self, args=None, namespace=None):  # type: ignore[no-untyped-def]
        """Parse as argparse does. The first call imports the command."""
        entry, self._entry = self._entry, None
        if entry is not None and entry.module:
            command = cast("Command", import_module(entry.module))
            command.add_arguments(self)
            self.set_defaults(run=command.run, parser=self)
            words: list[str] = list(args or [])
            before_the_rest = words[: words.index("--")] if "--" in words else words
            self._options_given = [word.partition("=")[0] for word in before_the_rest if word.startswith("--")]
            if any(action.nargs in ("*", "+") for action in self._get_positional_actions()):
                # Allow `produce orders -b HOST:PORT orders.csv`. This call re-enters `parse_known_args`.
                return self.parse_known_intermixed_args(args, namespace)
        return super().parse_known_args(args, namespace)

    def parse_whole(self, words: Sequence[str] | None) -> argparse.Namespace:
        """Parse all words. Unknown words are reported as an error of the selected command."""
        # The top-level parser has no module to import.
        options, unknown = super().parse_known_args(words)
        if unknown:
            owner: argparse.ArgumentParser = getattr(options, "parser", self)
            owner.error(f"unrecognized arguments: {' '.join(unknown)}")
        # For an error that prints the command with other options.
        options.command_words = words
        return options

    def add_commands(
        self, entries: Mapping[str, Entry], run_of_noun: Callable[[argparse.ArgumentParser], Callable[[argparse.Namespace], int]]
    ) -> None:
        """Add subcommands without importing them. `run_of_noun` supplies the action for those that have subcommands themselves."""
        below = self.add_subparsers(title="commands", metavar="COMMAND", parser_class=cast("type[CommandParser]", _UnmadeParser))
        for name, entry in entries.items():
            unmade = cast("_UnmadeParser", below.add_parser(name, aliases=entry.aliases, help=entry.summary))
            unmade.entry, unmade.run_of_noun = entry, run_of_noun

    def _check_value(self, action: argparse.Action, value: object) -> None:
        if action.metavar == "COMMAND" and action.choices is not None and value not in action.choices:
            what = f"{self.prog} has no command {value}"
            ours = EQUIVALENT_COMMANDS.get(f"{self.prog} {value}".removeprefix("odradek "))
            hint = f"; use `odradek {ours}`" if ours else did_you_mean(str(value), map(str, action.choices))
            raise argparse.ArgumentError(None, what + hint)
        super()._check_value(action, value)

    def error(self, message: str) -> NoReturn:
        """Print the message in the format of all other errors, and exit with a usage error."""
        known = [name for action in self._actions for name in action.option_strings]
        mistyped = next((name for name in self._options_given if name not in known), None)
        if mistyped is not None:
            # Report the mistyped option first, because it may have caused the other errors.
            message = f"{self.prog} has no option {mistyped}{did_you_mean(mistyped, known)}"
        self.exit(ExitCode.WRONG_USAGE, described(message, help_line=f"{self.prog} --help") + "\n")


@final
class _UnmadeParser:
    """A placeholder that builds a command's parser on demand. A run needs only one or two of about 150 parsers."""

    entry: Entry
    run_of_noun: Callable[[argparse.ArgumentParser], Callable[[argparse.Namespace], int]]

    def __init__(self, *, prog: str, **_: object) -> None:
        """argparse passes more arguments than `prog`."""
        self._prog = prog

    def _check_help(self, action: argparse.Action) -> None:
        """argparse calls this to validate the command's summary, which has no format placeholders."""

    def parse_known_args(self, words: Sequence[str], namespace: None) -> tuple[argparse.Namespace, list[str]]:
        """Build the real parser and run it. argparse calls this for the selected command."""
        entry = self.entry
        parser = CommandParser(
            prog=self._prog,
            description=f"{entry.summary[0].upper()}{entry.summary[1:]}.",
            epilog=examples(entry.examples or _examples_below(entry)),
            entry=entry,
        )
        if entry.default_verb and (not words or (words[0].startswith("-") and words[0] not in ("-h", "--help"))):
            words = [entry.default_verb, *words]
        if entry.verbs:
            parser.set_defaults(run=self.run_of_noun(parser))
            parser.add_commands(entry.verbs, self.run_of_noun)
        else:
            parser.add_argument("--debug", action="store_true", help="print a traceback with an error")
        options: tuple[argparse.Namespace, list[str]] = parser.parse_known_args(words, namespace)  # type: ignore[no-untyped-call]
        return options


def _examples_below(entry: Entry) -> Sequence[str]:
    """Return two examples for a command group, from different subcommands if it has several."""
    verbs = list((entry.verbs or {}).values())
    return verbs[0].examples if len(verbs) == 1 else [verb.examples[0] for verb in verbs[:2]]


def examples(lines: Sequence[str]) -> str:
    """Format the examples section of a help page."""
    return "examples:\n" + "\n".join(f"  {line}" for line in lines) if lines else ""
