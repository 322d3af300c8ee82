"""Loads the application that a command names, and applies the command's settings to it."""

from __future__ import annotations

import argparse
import importlib
import importlib.util
import sys
import traceback
from pathlib import Path
from types import ModuleType
from typing import TYPE_CHECKING

from odradek.base.install_hint import install_command
from odradek.cli.common.assignments import parse_assignments
from odradek.cli.common.chosen_cluster import BOOTSTRAP_SERVERS, settings_for
from odradek.cli.problems import CommandFailed, ExitCode

if TYPE_CHECKING:
    from odradek.streams import Streams


def add_program_arguments(parser: argparse.ArgumentParser, help_text: str = "FILE.py, FILE.py:NAME or MODULE:NAME") -> None:
    parser.add_argument("application", metavar="APPLICATION", help=help_text)
    parser.add_argument("--config", type=Path, metavar="FILE", help="a properties file that overrides the program's settings")
    parser.add_argument("--set", action="append", default=[], metavar="NAME=VALUE", help="override a setting; can be repeated")


def is_program(text: str) -> bool:
    """Whether the argument names a program, and not an application id."""
    return text.endswith(".py") or ":" in text


def load_application(options: argparse.Namespace) -> Streams:
    """Import the program. The order of precedence is `--set`, `-b` or `--context`, `--config`, the program, and the current context."""
    from odradek.config.client.admin_settings import ADMIN_SETTINGS
    from odradek.config.properties import parse_properties

    app = _imported(options.application)
    if options.config is not None:
        try:
            app.settings.update(parse_properties(options.config.read_text(encoding="utf-8")))
        except ValueError as error:
            raise CommandFailed(f"{options.config} cannot be read: {error}") from error
    if hasattr(options, "bootstrap"):
        assigned = parse_assignments(options.set, option="--set")
        if options.is_cluster_given or BOOTSTRAP_SERVERS not in app.settings | assigned:
            app.settings.update(settings_for(ADMIN_SETTINGS, options) | {BOOTSTRAP_SERVERS: options.bootstrap})
    app.settings.update(parse_assignments(options.set, option="--set"))
    return app


def _imported(text: str) -> Streams:
    try:
        from odradek.streams.application import RunIntercepted, Streams, intercepting_run
    except ModuleNotFoundError as error:
        raise CommandFailed(f"streams need the package {error.name}", help_line=install_command("streams")) from error
    if not is_program(text):
        raise CommandFailed(f"{text!r} is not a program", help_line="write FILE.py, FILE.py:NAME or MODULE:NAME", code=ExitCode.WRONG_USAGE)
    source, _, name = text.partition(":")
    if source.endswith(".py") and not Path(source).is_file():
        raise CommandFailed(f"the file {source} does not exist")
    try:
        with intercepting_run():
            module = _module(source)
    except RunIntercepted as intercepted:
        if name:
            raise CommandFailed(f"{source} calls run() on import", help_line='put it below `if __name__ == "__main__":`') from None
        return intercepted.app
    except Exception as error:
        raise CommandFailed(f"{source} cannot be loaded: {type(error).__name__}: {error}", why=_location(error, source)) from error
    found = {key: value for key, value in vars(module).items() if isinstance(value, Streams) and name in ("", key)}
    if not found:
        raise CommandFailed(f"{source} has no Streams object{name and f' named {name}'} at its top level")
    if len(set(map(id, found.values()))) > 1:
        raise CommandFailed(f"{source} has several applications: {', '.join(found)}", help_line=f"choose one: {source}:{min(found)}")
    return next(iter(found.values()))


def _module(source: str) -> ModuleType:
    """As with `python FILE` and `python -m`, the program can import its neighbors."""
    if not source.endswith(".py"):
        sys.path.insert(0, str(Path.cwd()))
        return importlib.import_module(source)
    path = Path(source).resolve()
    sys.path.insert(0, str(path.parent))
    # The file's own name could shadow a module that is in use.
    spec = importlib.util.spec_from_file_location("__streams_application__", path)
    assert spec is not None
    assert spec.loader is not None
    module = sys.modules[spec.name] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


def _location(error: Exception, source: str) -> str | None:
    frames = [frame for frame in traceback.extract_tb(error.__traceback__) if frame.filename == str(Path(source).resolve())]
    return f"{source}:{frames[-1].lineno}: {frames[-1].line}" if frames else None
