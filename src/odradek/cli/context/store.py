"""The file of `odradek context`, which stores the client settings of named clusters.

    current = production

    [production]
    bootstrap.servers = kafka-1:9092,kafka-2:9092
    security.protocol = SASL_SSL

Each section uses the settings and syntax of Kafka's client.properties. Users edit this file, so the parser accepts a byte-order mark,
CRLF, trailing whitespace and upper case, and updates preserve comments and all other content. The file can hold passwords, so only
its owner can read it. It is replaced atomically.
"""

from __future__ import annotations

import argparse
import os
import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final, final

from odradek.base.utf8 import decoded_text
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.config.properties import format_properties, parse_properties

FILE_NAME: Final = "contexts.properties"
FILE_BYTES_MAX: Final = 1 << 20
CURRENT: Final = "current"
_HEADING: Final = re.compile(r"\s*\[\s*([^\s\[\]]+)\s*\]\s*")
_NAME: Final = re.compile(r"[^\W_][\w.-]{0,99}")
_BLANK: Final = "\\u0020"
_BEGINNING: Final = """\
# Saved clusters of `odradek context`. Each [name] section holds the settings of a Kafka client.properties.
"""


@final
@dataclass(frozen=True, slots=True)
class Contexts:
    """The file's contents: the lines before the first section, and the body of each section. Context names are case-insensitive."""

    head: str = _BEGINNING
    body_by_name: Mapping[str, str] = field(default_factory=dict)

    @property
    def current(self) -> str | None:
        """The name of the default context, spelled like its section if that exists."""
        named = _parsed(self.head).get(CURRENT, "").strip("\"'")
        return self.spelt(named) or named or None

    def spelt(self, name: str) -> str | None:
        """Return the context's name as the file spells it, or None if the context does not exist."""
        return next((one for one in self.body_by_name if one.lower() == name.lower()), None)

    def settings(self, name: str) -> dict[str, str]:
        """Return the settings of an existing context."""
        return _parsed(self.body_by_name[name])

    def with_context(self, name: str, settings: Mapping[str, str]) -> Contexts:
        """Return a copy with the context added or replaced."""
        body = "".join(_line(setting, value) for setting, value in settings.items())
        return replace(self, body_by_name={**self.body_by_name, name: body + "\n"})

    def without(self, name: str) -> Contexts:
        """Return a copy without the context. If it was current, no context is current afterwards."""
        left = {one: body for one, body in self.body_by_name.items() if one != name}
        return replace(self.with_current(None) if self.current == name else self, body_by_name=left)

    def with_current(self, name: str | None) -> Contexts:
        """Return a copy with `name` as the current context, or with none."""
        kept = [line for line in self.head.splitlines() if CURRENT not in _parsed(line)]
        while kept and not kept[-1].strip():
            kept.pop()
        lines = [*kept, *([f"{CURRENT} = {name}"] if name is not None else []), ""]
        return replace(self, head="\n".join(lines) + "\n")

    def text(self) -> str:
        """Return the text of the whole file."""
        return self.head + "".join(f"[{name}]\n{body}" for name, body in self.body_by_name.items())


def parse_contexts(text: str) -> Contexts:
    """Parse the file's text. Sections with the same name are merged.

    Raises:
        ValueError: a setting cannot be parsed. The message identifies it.
    """
    head: list[str] = []
    lines_by_name: dict[str, list[str]] = {}
    lines = head
    for line in text.replace("\r\n", "\n").replace("\r", "\n").removesuffix("\n").split("\n"):
        heading = _HEADING.fullmatch(line)
        if heading is None:
            lines.append(line + "\n")
        else:
            name = next((one for one in lines_by_name if one.lower() == heading[1].lower()), heading[1])
            lines = lines_by_name.setdefault(name, [])
    contexts = Contexts("".join(head), {name: "".join(body) for name, body in lines_by_name.items()})
    _parsed(contexts.head)
    for name, body in contexts.body_by_name.items():
        try:
            _parsed(body)
        except ValueError as error:
            raise ValueError(f"[{name}], {error}") from error
    return contexts


def _parsed(text: str) -> dict[str, str]:
    # Trailing whitespace is invisible, so it is ignored. An intended space is written as \\u0020, as `_line` does.
    settings = parse_properties("\n".join(line.rstrip() for line in text.split("\n")))
    return {setting.lower(): value for setting, value in settings.items()}


def _line(setting: str, value: str) -> str:
    kept = value.removesuffix(" ")
    name, _, written = format_properties({setting: kept}).removesuffix("\n").partition("=")
    # Java escapes these characters too, but `kafka-1\\:9092` is hard to read.
    written = re.sub(r"\\(.)", lambda escape: escape[1] if escape[1] in ":=#!" else escape[0], written)
    return f"{name} = {written}{'' if kept == value else _BLANK}\n"


def contexts_path(environment: Mapping[str, str]) -> Path:
    """Return `$XDG_CONFIG_HOME/odradek/contexts.properties`, with `~/.config` as the default base.

    Raises:
        CommandFailed: the user has no home directory, as in some services and containers.
    """
    base = environment.get("XDG_CONFIG_HOME", "")
    # Relative paths are ignored, as the XDG specification demands.
    if base.startswith("/"):
        return Path(base) / "odradek" / FILE_NAME
    try:
        return Path.home() / ".config" / "odradek" / FILE_NAME
    except RuntimeError as error:
        what = "cannot store contexts, because this user has no home directory"
        raise CommandFailed(what, help_line="set XDG_CONFIG_HOME to a directory", code=ExitCode.WRONG_USAGE) from error


def read_contexts(path: Path) -> Contexts:
    """Read the contexts. A missing file has no contexts.

    Raises:
        CommandFailed: the file cannot be read or parsed.
    """
    try:
        with path.open("rb") as file:
            data = file.read(FILE_BYTES_MAX + 1)
    except FileNotFoundError:
        return Contexts()
    except OSError as error:
        raise CommandFailed(f"cannot read {path}: {(error.strerror or str(error)).lower()}") from error
    try:
        if len(data) > FILE_BYTES_MAX:
            raise ValueError(f"it is larger than {FILE_BYTES_MAX} bytes")
        return parse_contexts(decoded_text(data))
    except ValueError as error:
        raise CommandFailed(f"cannot parse {path}: {error}", help_line="fix it in an editor, or move it away") from error


def write_contexts(path: Path, contexts: Contexts) -> None:
    """Replace the file atomically, with owner-only permissions.

    Raises:
        CommandFailed: the file cannot be written.
    """
    import tempfile

    try:
        # The path may be a symlink to a file kept elsewhere.
        target = path.resolve()
        target.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        # mkstemp creates the file with mode 0600.
        descriptor, temporary = tempfile.mkstemp(dir=target.parent, prefix=f".{FILE_NAME}.")
        try:
            with os.fdopen(descriptor, "w", encoding="utf-8") as file:
                file.write(contexts.text())
            os.replace(temporary, target)
        except BaseException:
            with suppress(OSError):
                os.unlink(temporary)
            raise
    except OSError as error:
        raise CommandFailed(f"cannot write {path}: {(error.strerror or str(error)).lower()}") from error


def context_name(text: str) -> str:
    """An argparse type for a context name."""
    if _NAME.fullmatch(text) is None:
        raise argparse.ArgumentTypeError(
            f"{text!r} is not a valid name: use letters, digits, dots and hyphens, starting with a letter or digit"
        )
    return text
