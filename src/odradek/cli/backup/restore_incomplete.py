"""The error of a restore whose point is incomplete. It prints the user's command twice, with the options for each way to continue."""

from __future__ import annotations

import argparse
import shlex
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Final

from odradek.backup.errors import IncompletePoint
from odradek.backup.names import point_time_text
from odradek.cli.problems import CommandFailed
from odradek.config.redaction import is_secret

ALLOW_INCOMPLETE: Final = "--allow-incomplete"


@contextmanager
def incomplete_point_failures(options: argparse.Namespace) -> Iterator[None]:
    try:
        yield
    except IncompletePoint as error:
        command = shlex.join(["odradek", *_repeated_words(options.command_words, options.store_option)])
        if error.complete_ms is None:
            complete = "no earlier point is complete"
        else:
            complete = f"to restore the last complete point, run:\n    {command} --at {point_time_text(error.complete_ms)}"
        accepting = f"to restore this point without what it lacks, run:\n    {command} --at {point_time_text(error.point_ms)}"
        raise CommandFailed(
            f"the point of {point_time_text(error.point_ms)} is incomplete, so nothing was restored",
            why=str(error),
            help_line=f"{complete}\n  help: {accepting} {ALLOW_INCOMPLETE}",
        ) from error


def _repeated_words(words: Sequence[str], store_options: Sequence[str]) -> Iterator[str]:
    """The words without `--at`, and without the store's secrets, because errors are logged."""
    secrets = [value for name, _, value in (text.partition("=") for text in store_options) if is_secret(name)]
    remaining = iter(words)
    for word in remaining:
        before_value, _, _ = word.partition("=")
        secret = next((secret for secret in secrets if word.endswith(f"={secret}")), None)
        if word == "--at":
            next(remaining)
        elif before_value != "--at":
            yield word if secret is None else f"{word.removesuffix(secret)}..."
