"""The `odradek` entry point: finds the command, runs it, and converts the outcome to output and an exit code.

A command is a module with `add_arguments(parser)` and `run(options) -> int`. Only the selected command is imported, so `odradek --help` and
`odradek version` do not wait for asyncio to load.
"""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Callable, Sequence
from typing import NoReturn, cast

from odradek import __version__
from odradek.base.errors import InvalidInput, OdradekError
from odradek.base.importing import without_collector
from odradek.base.install_hint import POSIX_MODULES, WINDOWS_HINT
from odradek.cli.commands import COMMANDS, GROUPS
from odradek.cli.parser import CommandParser, examples
from odradek.cli.problems import CommandFailed, ExitCode, described

NODE_COMMANDS = (["up"], ["start"])


def main(arguments: Sequence[str] | None = None) -> int:
    """Run a command line (`sys.argv` by default) and return the exit code."""
    if arguments is not None:
        return _run(arguments)
    if sys.argv[1:2] in NODE_COMMANDS:
        # Defer rarely used modules before anything imports them, so that a long-running node does not keep them in memory.
        with without_collector(is_for_good=True):
            from odradek.base.lazy_imports import ASYNCIO_TLS, NOT_FOR_START, SELDOM_USED, put_off

            # The last entry imports asyncio, which loads every dependency that has not been deferred by then.
            put_off(*SELDOM_USED, *NOT_FOR_START, ASYNCIO_TLS)
    return _run(sys.argv[1:], has_process=True)


def _run(words: Sequence[str], *, has_process: bool = False) -> int:
    if words and words[0].startswith("kafka-") and words[0] not in COMMANDS:
        from odradek.cli.kafka_scripts.script import SCRIPTS

        if words[0] in SCRIPTS:
            return _run_script(words[0], words[1:])
    parser = argument_parser(words[0] if words else "")
    try:
        with without_collector(is_for_good=has_process):
            options = parser.parse_whole(words)
    except SystemExit as stop:
        return stop.code if isinstance(stop.code, int) else ExitCode.WRONG_USAGE
    except ModuleNotFoundError as error:
        if error.name not in POSIX_MODULES:
            raise
        return _report_unexpected(argparse.Namespace(), error)
    run = cast("Callable[[argparse.Namespace], int]", options.run)
    try:
        if hasattr(options, "context"):
            from odradek.cli.common.chosen_cluster import choose_cluster

            choose_cluster(options)
        if getattr(options, "is_yaml", False):
            from odradek.cli.output.yaml_output import yaml_output

            with yaml_output():
                return run(options)
        return run(options)
    except KeyboardInterrupt:
        if sys.stderr.isatty():
            # Start the shell prompt on a new line after the ^C.
            print(file=sys.stderr)
        return ExitCode.INTERRUPTED
    except BrokenPipeError:
        # The reader closed our output, as `head` does. That is not an error, and the flush at exit must not raise again.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return ExitCode.DONE
    except CommandFailed as failure:
        return _report(options, failure, described(failure.what, failure.why, failure.help_line), failure.code)
    except InvalidInput as error:
        return _report(options, error, described(str(error), help_line=error.remedy), ExitCode.WRONG_USAGE)
    except (OdradekError, OSError) as error:
        from odradek.cli.common.chosen_cluster import failure_of

        told = failure_of(error)
        return _report(options, error, described(told.what, told.why, told.help_line), told.code)
    except Exception as error:
        return _report_unexpected(options, error)


def _report_unexpected(options: argparse.Namespace, error: Exception) -> int:
    if isinstance(error, ModuleNotFoundError) and error.name in POSIX_MODULES:
        return _report(options, error, described("this command does not run on Windows", help_line=WINDOWS_HINT), ExitCode.REFUSED)
    what = f"internal error: {type(error).__name__}: {error}"
    return _report(options, error, described(what, help_line="run it again with --debug and report what it prints"), ExitCode.REFUSED)


def _run_script(name: str, words: Sequence[str]) -> int:
    """Run one of the Kafka-compatible scripts, which have their own options and exit codes."""
    from odradek.cli.kafka_scripts.script import run_script

    try:
        return run_script(name, words)
    except KeyboardInterrupt:
        return ExitCode.INTERRUPTED
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return ExitCode.DONE
    except (OdradekError, OSError) as error:
        print(f"Error: {error}", file=sys.stderr)
        return ExitCode.REFUSED


def _report(options: argparse.Namespace, error: BaseException, text: str, code: ExitCode) -> int:
    if getattr(options, "debug", False):
        import traceback

        traceback.print_exception(error, file=sys.stderr)
    print(text, file=sys.stderr)
    return code


def argument_parser(command: str = "") -> CommandParser:
    """Build the top-level parser. If `command` is a known command, the others are not loaded."""
    parser = _TopLevelParser(
        prog="odradek",
        description="A Kafka for tests and production, with live SQL over topics and databases.\nNew here? Run `odradek demo`.",
        epilog=examples(("odradek up --all", "odradek COMMAND --help")),
    )
    parser.add_argument("--version", action=_ShowVersion, nargs=0, help="print the version")
    parser.set_defaults(run=_print_help_of(parser))
    parser.add_commands({command: COMMANDS[command]} if command in COMMANDS else COMMANDS, _print_help_of)
    return parser


class _TopLevelParser(CommandParser):
    """Lists the commands under several headings, which argparse cannot do."""

    def format_help(self) -> str:
        sections = {title: {name: COMMANDS[name].summary for name in names} for title, names in GROUPS.items()}
        sections["options"] = {", ".join(action.option_strings): action.help or "" for action in self._actions if action.option_strings}
        width = max(map(len, COMMANDS))
        lines = [self.format_usage(), self.description or ""]
        for title, summaries in sections.items():
            lines += ["", f"{title}:", *(f"  {name:<{width}}  {summary}" for name, summary in summaries.items())]
        return "\n".join([*lines, "", self.epilog or "", ""])


class _ShowVersion(argparse.Action):
    """Looks the version up only when the option is given."""

    def __call__(
        self, parser: argparse.ArgumentParser, namespace: argparse.Namespace, values: object, option_string: str | None = None
    ) -> NoReturn:
        print(f"odradek {__version__}")
        parser.exit()


def _print_help_of(parser: argparse.ArgumentParser) -> Callable[[argparse.Namespace], int]:
    """Return the action for a command group without a subcommand: print its help and exit with a usage error."""

    def run(_: argparse.Namespace) -> int:
        parser.print_help(sys.stderr)
        return ExitCode.WRONG_USAGE

    return run


if __name__ == "__main__":
    sys.exit(main())
