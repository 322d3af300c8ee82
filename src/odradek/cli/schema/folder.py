"""A folder with the newest schema of each subject: `orders-value.avsc`, and `orders-value.references.json` where it refers to others.

A file is called like its subject; what no file can be called is written as in URLs, a slash as `%2F`. Hidden files, files with other
endings and folders below are not looked at.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final
from urllib.parse import unquote

from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.schema.file import ENDING_BY_TYPE, REFERENCES_ENDING, TYPE_BY_ENDING, read_schema_file, read_schema_text
from odradek.schema.parsed_schema import SchemaType
from odradek.serde.registered_schema import Schema

# So many files are no mistake any more.
SUBJECTS_MAX: Final = 100_000
# What file systems do not take, what hides a file, and what would make a schema a list of references.
_NO_NAME: Final = re.compile(r'[\x00-\x1f"%*/:<>?\\|\x7f]|^\.|\.(?=references$)', re.IGNORECASE)


def read_folder(folder: Path) -> dict[str, tuple[Path, Schema]]:
    """The schemas by subject.

    Raises:
        CommandFailed: there is no such folder, a file cannot be read, or a subject has two.
    """
    if not folder.is_dir():
        raise CommandFailed(f"there is no folder {folder}", help_line="--export writes one from a registry", code=ExitCode.WRONG_USAGE)
    found: dict[str, tuple[Path, Schema]] = {}
    for path in schema_files(folder):
        subject = unquote(path.stem)
        if subject in found:
            raise CommandFailed(f"{subject} has two schemas: {found[subject][0].name} and {path.name}", help_line="remove one of them")
        if len(found) == SUBJECTS_MAX:
            raise CommandFailed(f"{folder} has more than {SUBJECTS_MAX} schemas")
        found[subject] = path, read_schema_file(path)
    return found


def schema_files(folder: Path) -> Iterator[Path]:
    for path in sorted(folder.iterdir()):
        is_schema = path.suffix.lower() in TYPE_BY_ENDING and not path.name.lower().endswith(REFERENCES_ENDING)
        if is_schema and not path.name.startswith(".") and path.is_file():
            yield path


def texts_of(subject: str, schema: Schema) -> dict[str, str]:
    """The files of a subject, by name."""
    stem = _NO_NAME.sub(lambda found: f"%{ord(found[0]):02X}", subject)
    texts = {stem + ENDING_BY_TYPE[schema.schema_type]: readable_text(schema)}
    if schema.references:
        references = [{"name": one.name, "subject": one.subject, "version": one.version} for one in schema.references]
        texts[stem + REFERENCES_ENDING] = json.dumps(references, ensure_ascii=False, indent=2) + "\n"
    return texts


def readable_text(schema: Schema) -> str:
    """A text whose lines can be compared in git; as it is where that could change its meaning, as with a number of many digits."""
    if schema.schema_type is not SchemaType.PROTOBUF:
        try:
            value = json.loads(schema.text)
            if json.dumps(value, ensure_ascii=False, separators=(",", ":")) == schema.text:
                return json.dumps(value, ensure_ascii=False, indent=2) + "\n"
        except (ValueError, RecursionError):
            pass
    return schema.text.rstrip("\n") + "\n"


def write_files(folder: Path, texts: Mapping[str, str]) -> None:
    """Write the files of a subject, and remove what it had in another format.

    Raises:
        CommandFailed: the folder does not take them.
    """
    try:
        folder.mkdir(parents=True, exist_ok=True)
        for name, text in texts.items():
            (folder / name).write_text(text, encoding="utf-8", newline="\n")
        for path in _superseded(folder, texts):
            path.unlink()
    except OSError as error:
        raise CommandFailed(f"{error.filename or folder} cannot be written: {error.strerror}") from error


def is_written(folder: Path, texts: Mapping[str, str]) -> bool:
    """Whether the folder says this of the subject already, however an editor has saved it."""
    is_there = all((folder / name).is_file() and read_schema_text(folder / name) == text for name, text in texts.items())
    return is_there and not _superseded(folder, texts)


def _superseded(folder: Path, texts: Mapping[str, str]) -> list[Path]:
    stem = Path(next(iter(texts))).stem
    names = {stem + ending for ending in (*TYPE_BY_ENDING, REFERENCES_ENDING)} - texts.keys()
    return [folder / name for name in sorted(names) if (folder / name).is_file()]
