"""A folder with the latest schema of each subject: `orders-value.avsc`, plus `orders-value.references.json` if it has references.

Each file is named after its subject. Characters that file names cannot contain are percent-encoded, such as `%2F` for a slash. Hidden
files, files with other extensions and subfolders are ignored.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final
from urllib.parse import unquote

from odradek.base.errors import ExplainedError, UsageError
from odradek.base.path_checks import is_directory, is_regular_file
from odradek.schema.parsed_schema import SchemaType
from odradek.serde.registered_schema import Schema
from odradek.serde.subjects.schema_file import ENDING_BY_TYPE, REFERENCES_ENDING, TYPE_BY_ENDING, read_schema_file, read_schema_text

# A sanity limit on the number of schema files.
SUBJECTS_MAX: Final = 100_000
# Characters that file systems reject, a leading dot that would hide the file, and a dot that would make it a references file.
_NO_NAME: Final = re.compile(r'[\x00-\x1f"%*/:<>?\\|\x7f]|^\.|\.(?=references$)', re.IGNORECASE)


def read_folder(folder: Path) -> dict[str, tuple[Path, Schema]]:
    """Return the schemas by subject.

    Raises:
        ExplainedError: the folder does not exist, a file is unreadable, or a subject has two files.
    """
    if not is_directory(folder):
        raise UsageError(f"the folder {folder} does not exist", help_line="--export writes one from a registry")
    found: dict[str, tuple[Path, Schema]] = {}
    for path in schema_files(folder):
        subject = unquote(path.stem)
        if subject in found:
            raise ExplainedError(f"{subject} has two schemas: {found[subject][0].name} and {path.name}", help_line="remove one of them")
        if len(found) == SUBJECTS_MAX:
            raise ExplainedError(f"{folder} has more than {SUBJECTS_MAX} schemas")
        found[subject] = path, read_schema_file(path)
    return found


def schema_files(folder: Path) -> Iterator[Path]:
    for path in sorted(folder.iterdir()):
        is_schema = path.suffix.lower() in TYPE_BY_ENDING and not path.name.lower().endswith(REFERENCES_ENDING)
        if is_schema and not path.name.startswith(".") and is_regular_file(path):
            yield path


def texts_of(subject: str, schema: Schema) -> dict[str, str]:
    """Return the contents of a subject's files by file name."""
    stem = _NO_NAME.sub(lambda found: f"%{ord(found[0]):02X}", subject)
    texts = {stem + ENDING_BY_TYPE[schema.schema_type]: readable_text(schema)}
    if schema.references:
        references = [{"name": one.name, "subject": one.subject, "version": one.version} for one in schema.references]
        texts[stem + REFERENCES_ENDING] = json.dumps(references, ensure_ascii=False, indent=2) + "\n"
    return texts


def readable_text(schema: Schema) -> str:
    """Pretty-print a schema for readable diffs, unless reformatting could change its meaning, as with a very long number."""
    if schema.schema_type is not SchemaType.PROTOBUF:
        try:
            value = json.loads(schema.text)
            if json.dumps(value, ensure_ascii=False, separators=(",", ":")) == schema.text:
                return json.dumps(value, ensure_ascii=False, indent=2) + "\n"
        except ValueError, RecursionError:
            pass
    return schema.text.rstrip("\n") + "\n"


def write_files(folder: Path, texts: Mapping[str, str]) -> None:
    """Write a subject's files, and delete its files in other formats.

    Raises:
        ExplainedError: a file cannot be written.
    """
    try:
        folder.mkdir(parents=True, exist_ok=True)
        for name, text in texts.items():
            (folder / name).write_text(text, encoding="utf-8", newline="\n")
        for path in _superseded(folder, texts):
            path.unlink()
    except OSError as error:
        raise ExplainedError(f"{error.filename or folder} cannot be written: {error.strerror}") from error


def is_written(folder: Path, texts: Mapping[str, str]) -> bool:
    """Return whether the folder already has these contents, ignoring encoding and line endings."""
    is_there = all(is_regular_file(folder / name) and read_schema_text(folder / name) == text for name, text in texts.items())
    return is_there and not _superseded(folder, texts)


def _superseded(folder: Path, texts: Mapping[str, str]) -> list[Path]:
    stem = Path(next(iter(texts))).stem
    names = {stem + ending for ending in (*TYPE_BY_ENDING, REFERENCES_ENDING)} - texts.keys()
    return [folder / name for name in sorted(names) if is_regular_file(folder / name)]
