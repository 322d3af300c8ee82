"""Reads a password from a terminal prompt, a file or stdin.

No option takes the password itself, because other users can see the command line and the shell saves it in its history.
"""

from __future__ import annotations

import argparse
import getpass
import sys
from pathlib import Path
from typing import Final

from odradek.base.utf8 import decoded_text
from odradek.cli.common.cluster_command import interruptible
from odradek.cli.problems import CommandFailed, ExitCode

PASSWORD_BYTES_MAX: Final = 4096


def add_password_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the password source options. Without them, the command prompts on the terminal."""
    sources = parser.add_mutually_exclusive_group()
    sources.add_argument("--password-file", type=Path, metavar="FILE", help="read the password from a file; default: prompt for it")
    sources.add_argument("--password-stdin", action="store_true", help="read it from standard input")


def has_password_source(options: argparse.Namespace) -> bool:
    """Return whether a password option is set or a terminal is available."""
    return options.password_file is not None or options.password_stdin or sys.stdin.isatty()


def given_password(options: argparse.Namespace, whose: str, *, is_new: bool = True) -> str:
    """Read the password. At a prompt, a new password must be typed twice.

    Raises:
        CommandFailed: the password is missing or is not a single line. The message never contains it.
    """
    if options.password_file is not None:
        return password_in_file(options.password_file)
    if sys.stdin.isatty():
        return _typed(whose, is_new=is_new)
    if not options.password_stdin:
        raise CommandFailed(
            "there is no terminal to prompt for the password",
            help_line="add --password-file FILE or --password-stdin",
            code=ExitCode.WRONG_USAGE,
        )
    return only_line(sys.stdin.buffer.read(PASSWORD_BYTES_MAX + 1), "standard input")


def password_in_file(path: Path) -> str:
    """Raises CommandFailed unless the file has a single line."""
    try:
        with path.open("rb") as file:
            return only_line(file.read(PASSWORD_BYTES_MAX + 1), str(path))
    except OSError as error:
        raise CommandFailed(f"{path} cannot be read: {(error.strerror or str(error)).lower()}") from error


def _typed(whose: str, *, is_new: bool) -> str:
    with interruptible():
        password = getpass.getpass(f"{'New password' if is_new else 'Password'} of {whose}: ")
        if not password:
            raise CommandFailed("the password is empty")
        if is_new and getpass.getpass("Once more: ") != password:
            raise CommandFailed("the passwords do not match; nothing was changed")
    return password


def only_line(data: bytes, name: str) -> str:
    """The password in `data`, which was read from `name`. Raises CommandFailed."""
    if len(data) > PASSWORD_BYTES_MAX:
        raise CommandFailed(f"{name} is larger than {PASSWORD_BYTES_MAX} bytes, too large for a password")
    try:
        lines = decoded_text(data).rstrip("\r\n").splitlines()
    except ValueError as error:
        raise CommandFailed(f"cannot read a password from {name}: {error}") from error
    if len(lines) != 1 or not lines[0]:
        raise CommandFailed(f"{name} has {len(lines)} lines; a password must be a single line" if lines else f"{name} is empty")
    return lines[0]
