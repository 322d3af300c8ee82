"""Loads the Streams application or the worker that a command names, and applies the command's settings to it."""

from __future__ import annotations

import argparse
import logging
import sys
from collections.abc import Collection
from pathlib import Path
from typing import Any, Final, Protocol, TypeVar

from odradek.base.path_checks import is_regular_file
from odradek.base.structured_log import ROOT_LOGGER_NAME, LogFormat, configure, set_level
from odradek.cli.common.assignments import parse_assignments
from odradek.cli.common.chosen_cluster import BOOTSTRAP_SERVERS, add_bootstrap_arguments, settings_for
from odradek.cli.common.program_import import failure_location, import_program
from odradek.cli.problems import CommandFailed, ExitCode

_FORMS: Final = "FILE.py or MODULE, with :NAME to choose one of several"


class Program(Protocol):
    settings: dict[str, Any]


P = TypeVar("P", bound=Program)


def add_program_arguments(parser: argparse.ArgumentParser, help_text: str = _FORMS, metavar: str = "APPLICATION") -> None:
    parser.add_argument("application", metavar=metavar, help=help_text)
    parser.add_argument("--config", type=Path, metavar="FILE", help="a properties file that overrides the program's settings")
    parser.add_argument("--set", action="append", default=[], metavar="NAME=VALUE", help="override a setting; can be repeated")


def add_run_arguments(parser: argparse.ArgumentParser, *, served: str, metavar: str) -> None:
    add_program_arguments(parser, metavar=metavar)
    parser.add_argument("--listen", metavar="[HOST:]PORT", help=f"serve {served}; the default host is 127.0.0.1")
    parser.add_argument("--reload", action="store_true", help="for development: commit and restart when a Python file changes")
    parser.add_argument("-q", "--quiet", action="store_true", help="log only warnings and errors")
    add_bootstrap_arguments(parser)


def prepare_run(options: argparse.Namespace, app: Program, *, listener_setting: str, logger_name: str) -> None:
    """Apply `--listen` and `--quiet`. A program that has set up logging keeps its handlers."""
    from odradek.base.process.child_process import on_parent_exit, stop_gracefully

    # The child of `--reload` must not outlive it.
    on_parent_exit(stop_gracefully)
    if options.listen is not None:
        app.settings[listener_setting] = options.listen
    if options.quiet and logging.getLogger(logger_name).hasHandlers():
        set_level(ROOT_LOGGER_NAME, "WARN")
    elif options.quiet:
        configure(sys.stderr, LogFormat.HUMAN, "WARN")


def is_program(text: str) -> bool:
    """Whether the argument names a program, and not an application id."""
    return text.endswith(".py") or ":" in text


def load_program(options: argparse.Namespace, kind: type[P], context_settings: Collection[str]) -> P:
    """Import the program. The order of precedence is `--set`, `-b` or `--context`, `--config`, the program, and the current context.

    `context_settings` are the names of the settings that the program takes from a context.
    """
    from odradek.config.properties_file import parse_properties_file

    app = _imported(options.application, kind)
    if options.config is not None:
        try:
            app.settings.update(parse_properties_file(str(options.config), options.config.read_bytes()).properties)
        except ValueError as error:
            raise CommandFailed(f"{options.config} cannot be read: {error}") from error
    if hasattr(options, "bootstrap"):
        assigned = parse_assignments(options.set, option="--set")
        if options.is_cluster_given or BOOTSTRAP_SERVERS not in app.settings | assigned:
            app.settings.update(settings_for(context_settings, options) | {BOOTSTRAP_SERVERS: options.bootstrap})
    app.settings.update(parse_assignments(options.set, option="--set"))
    return app


def _imported(text: str, kind: type[P]) -> P:
    from odradek.services.programs import RunIntercepted, intercepting_run

    source, _, name = text.partition(":")
    if not is_program(text) and not all(map(str.isidentifier, source.split("."))):
        raise CommandFailed(f"{text!r} is not a program", help_line=f"write {_FORMS}", code=ExitCode.WRONG_USAGE)
    if source.endswith(".py") and not is_regular_file(Path(source)):
        raise CommandFailed(f"the file {source} does not exist")
    try:
        with intercepting_run():
            module = import_program(source, f"__{kind.__name__.lower()}_application__")
    except RunIntercepted as intercepted:
        if name or not isinstance(intercepted.app, kind):
            raise CommandFailed(f"{source} calls run() on import", help_line='put it below `if __name__ == "__main__":`') from None
        return intercepted.app
    except Exception as error:
        location = failure_location(error)
        is_missing = location is None and isinstance(error, ModuleNotFoundError)
        help_line = "run the command in the directory that has the module or its package, or name the file" if is_missing else None
        raise CommandFailed(f"{source} cannot be loaded: {type(error).__name__}: {error}", why=location, help_line=help_line) from error
    found = {key: value for key, value in vars(module).items() if isinstance(value, kind) and name in ("", key)}
    if not found:
        raise CommandFailed(f"{source} has no {kind.__name__} object{name and f' named {name}'} at its top level")
    if len(set(map(id, found.values()))) > 1:
        raise CommandFailed(f"{source} has several applications: {', '.join(found)}", help_line=f"choose one: {source}:{min(found)}")
    return next(iter(found.values()))
