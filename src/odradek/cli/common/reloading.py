"""`--reload`: runs the command in a child process, and restarts it when the program's source changes.

This process never imports the program, so no error in it ends the watch. The child is stopped with one SIGTERM, so it finishes its work
and commits before the next child starts. It has its own process group, because Ctrl-C would otherwise reach it as a second signal.
"""

from __future__ import annotations

import argparse
import importlib.util
import sys
from collections.abc import Generator, Iterator
from contextlib import closing, suppress
from pathlib import Path
from typing import Final, final

from odradek.base.install_hint import install_command
from odradek.base.path_checks import is_directory, is_regular_file
from odradek.base.process.child_process import ChildProcess, describe_exit
from odradek.base.process.own_program import own_program
from odradek.base.process.stop_signals import stop_signals
from odradek.cli.common.program_import import import_root
from odradek.cli.problems import CommandFailed, ExitCode

# How often the child and the signals are checked, and for how long changes are collected.
_CHECK_MS: Final = 200
# The child enforces its own, shorter deadline. This one is for a program that hangs before it has set that up.
_STOP_S_MAX: Final = 120.0


def run_reloading(options: argparse.Namespace, extra: str) -> int:
    """Run until SIGINT or SIGTERM, and return the exit code. `extra` has the library that watches files."""
    if importlib.util.find_spec("watchfiles") is None:
        raise CommandFailed("--reload needs the package watchfiles", help_line=install_command(extra))
    directories = _source_directories(options.application.partition(":")[0])
    config = None if options.config is None else options.config.resolve()
    reloader = _Reloader(own_program("odradek", *(word for word in sys.argv[1:] if word != "--reload")))
    _tell(f"watching the Python files in {', '.join(map(str, directories))}")
    with stop_signals(reloader.request_stop, reloader.request_stop), closing(_changes(directories, config)) as changes:
        return reloader.run(changes)


def _source_directories(source: str) -> list[Path]:
    """The working directory if the program is in it, because a program can import from there. Otherwise the program's package."""
    here = Path.cwd()
    if source.endswith(".py"):
        if not is_regular_file(Path(source)):
            raise CommandFailed(f"the file {source} does not exist")
        found = [import_root(Path(source).resolve())]
    else:
        top_level = source.partition(".")[0]
        is_here = not top_level.isidentifier() or is_directory(here / top_level) or is_regular_file(here / f"{top_level}.py")
        spec = None if is_here else importlib.util.find_spec(top_level)
        if spec is None:
            return [here]
        found = [Path(each) for each in spec.submodule_search_locations or [str(Path(spec.origin or "").parent)]]
    return sorted({here if directory.is_relative_to(here) else directory for directory in found})


def _changes(directories: list[Path], config: Path | None) -> Generator[list[Path]]:
    """Yield the changed files, or an empty list, at least once per `_CHECK_MS`. The watch has started at the first result."""
    from watchfiles import PythonFilter, watch

    is_source, watched = PythonFilter(), list(directories)
    if config is not None and not any(map(config.is_relative_to, directories)):
        watched.append(config)
    # The library's own filter would keep the loop from running while only other files change, such as those of a data directory.
    batches = watch(
        *watched, watch_filter=None, debounce=_CHECK_MS, rust_timeout=_CHECK_MS, yield_on_timeout=True, ignore_permission_denied=True
    )
    try:
        for batch in batches:
            yield sorted({Path(name) for change, name in batch if is_source(change, name) or Path(name) == config})
    except OSError as error:
        help_line = "run the command in the project's directory, or set WATCHFILES_FORCE_POLLING=1"
        raise CommandFailed(f"cannot watch {', '.join(map(str, watched))}: {error}", help_line=help_line) from error


@final
class _Reloader:
    def __init__(self, command: list[str]) -> None:
        self._command = command
        self._child: ChildProcess | None = None
        self._is_stopping = False

    def request_stop(self) -> None:
        """A second request reaches the child as a second signal, which ends it without a commit."""
        if self._is_stopping and self._child is not None:
            self._child.terminate()
        self._is_stopping = True

    def run(self, changes: Iterator[list[Path]]) -> int:
        next(changes)
        self._start()
        try:
            while not self._is_stopping:
                if files := next(changes):
                    self._restart(files)
                elif self._child is not None and (exit_code := self._child.poll()) is not None:
                    self._stop()
                    _tell(f"the program {describe_exit(exit_code)}; waiting for a change")
        finally:
            exit_code = self._stop()
        # A child that is still importing the program has no signal handler yet.
        return max(exit_code, ExitCode.DONE)

    def _restart(self, files: list[Path]) -> None:
        others = f" and {len(files) - 1} more" if len(files) > 1 else ""
        _tell(f"{files[0].name}{others} changed; restarting the program")
        self._stop()
        for file in files:
            # Bytecode counts as current if its source has the same size, and was modified in the same second.
            with suppress(OSError):
                Path(importlib.util.cache_from_source(file)).unlink()
        if not self._is_stopping:
            self._start()

    def _start(self) -> None:
        self._child = ChildProcess.execute(self._command, has_own_group=True)

    def _stop(self) -> int:
        if self._child is None:
            return ExitCode.DONE
        self._child.terminate()
        exit_code = self._child.finish(_STOP_S_MAX)
        self._child = None
        return exit_code


def _tell(text: str) -> None:
    print(f"reload: {text}", file=sys.stderr, flush=True)
