"""The files of an export, and the notes on what they omit."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path, PurePosixPath
from tempfile import TemporaryDirectory
from typing import Final, final

import yaml

from odradek.apply.errors import InvalidFolder
from odradek.apply.json_schema import folder_schema
from odradek.apply.subfolders import LOCK_FILE, lock_text
from odradek.apply.variables import escaped
from odradek.base.path_checks import is_directory, path_exists

NOTES_FILE: Final = "OMITTED.md"
_SCHEMA_FILE: Final = "odradek.schema.json"
_HEADER: Final = f"# yaml-language-server: $schema={_SCHEMA_FILE}\n"
_NOTES_HEADER: Final = """\
# What this export omits

A folder never has records, the offsets of groups and connectors, schema ids, passwords, or static broker settings.

"""


def require_empty_folder(folder: Path) -> None:
    if path_exists(folder) and not (is_directory(folder) and all(entry.name.startswith(".") for entry in folder.iterdir())):
        raise InvalidFolder(f"{folder} is not an empty folder", help_line="export to a new one")


@final
class ExportedFolder:
    def __init__(self) -> None:
        self.files = {_SCHEMA_FILE: json.dumps(folder_schema(), indent=2) + "\n"}
        self.counts: dict[str, int] = {}
        self.notes: list[str] = []
        self._secret_names: set[str] = set()

    def add_section(self, kind: str, section: Mapping[str, object] | Sequence[object]) -> None:
        self.counts[kind] = len(section)
        if section or kind == "topics":
            # libyaml is several times faster, but PyYAML can be installed without it.
            dumper = getattr(yaml, "CSafeDumper", yaml.SafeDumper)
            text = yaml.dump({kind: section}, Dumper=dumper, sort_keys=False, allow_unicode=True, width=1 << 30)
            self.files[f"{kind}.yaml"] = _HEADER + escaped(text)

    def omit(self, what: str, reason: str, names: Iterable[str]) -> None:
        """Note that these resources are not in the folder, unless there are none. Every name is listed."""
        if listed_names := sorted(names):
            self.notes.append(f"omitted {what}, because {reason}: {', '.join(listed_names)}")

    def secret(self, owner: str, key: str) -> dict[str, object]:
        """A reference to an environment variable that no other secret of this folder uses."""
        name = re.sub(r"[^A-Z0-9]+|^(?=\d)", "_", f"{owner}_{key}".upper())
        while name in self._secret_names:
            name += "_"
        self._secret_names.add(name)
        return {"env": name, "or_keep": True}

    def write(self, folder: Path) -> None:
        """The files appear only when all are written, because pruning with half an export would delete the other half."""
        files = self.files | {NOTES_FILE: _NOTES_HEADER + "".join(f"- {note}\n" for note in self.notes)}
        if subfolders := {str(PurePosixPath(name).parent) for name in files if "/" in name}:
            files[LOCK_FILE] = lock_text(subfolders)
        folder.mkdir(parents=True, exist_ok=True)
        with TemporaryDirectory(dir=folder, prefix=".export") as staging:
            for name, text in files.items():
                Path(staging, name).parent.mkdir(exist_ok=True)
                # On some file systems, two names that differ in case are one file.
                with Path(staging, name).open("x", encoding="utf-8", newline="\n") as file:
                    file.write(text)
            for path in list(Path(staging).iterdir()):
                path.rename(folder / path.name)
