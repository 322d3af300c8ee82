"""Reads and validates a whole folder of definitions, without contacting a cluster."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import islice
from pathlib import Path, PurePath
from typing import Final

from odradek.apply.changes import Plan
from odradek.apply.definitions import (
    Connector,
    Quota,
    Role,
    Topic,
    User,
    read_acls,
    read_connector,
    read_owner,
    read_quota,
    read_role,
    read_topic,
    read_user,
)
from odradek.apply.document import Node, add_entry, invalid, parse_documents
from odradek.apply.errors import as_apply_error
from odradek.apply.subfolders import LOCK_FILE, missing_subfolders
from odradek.apply.variables import Variables
from odradek.base.errors import ExplainedError
from odradek.base.path_checks import is_directory, is_regular_file
from odradek.base.suggestions import did_you_mean
from odradek.client.admin.core.quota_calls import QuotaEntity
from odradek.schema.compatibility import CompatibilityLevel
from odradek.security.acl import ROLE_PREFIX, Acl
from odradek.security.roles import team_acls
from odradek.serde.registered_schema import Schema
from odradek.serde.subjects.schema_file import REFERENCES_ENDING, TYPE_BY_ENDING
from odradek.serde.subjects.schema_folder import read_folder as read_schemas
from odradek.toolkit.files.text_file import read_text

FILE_BYTES_MAX: Final = 16 << 20
FILES_MAX: Final = 100_000
# This also ends a loop of symbolic links.
FOLDER_DEPTH_MAX: Final = 16
SCHEMAS: Final = "schemas"
KINDS: Final = ("topics", "users", "roles", "acls", "quotas", "subjects", "connectors")
_LISTS: Final = ("acls", "quotas")
_SKIPPED: Final = (".vars.yaml", ".vars.yml", ".md", REFERENCES_ENDING, LOCK_FILE)
_SQL_COMMENT: Final = re.compile(r"--[^\n]*|/\*.*?(?:\*/|\Z)", re.DOTALL)
_MISNAMED: Final = re.compile(r"\.(y[aml]{1,3}|k?sql|avsc|proto)\b", re.IGNORECASE)


@dataclass
class Folder:
    """`doubts` name the files that may have been meant to define something, which makes pruning unsafe."""

    path: Path
    topics: dict[str, Topic] = field(default_factory=dict)
    users: dict[str, User] = field(default_factory=dict)
    # By principal.
    roles: dict[str, Role] = field(default_factory=dict)
    acls: dict[Acl, Node] = field(default_factory=dict)
    quotas: dict[QuotaEntity, Quota] = field(default_factory=dict)
    schemas: dict[str, tuple[Path, Schema]] = field(default_factory=dict)
    compatibility: dict[str, str] = field(default_factory=dict)
    connectors: dict[str, Connector] = field(default_factory=dict)
    sql: dict[Path, str] = field(default_factory=dict)
    # The principal who owns the connectors and SQL definitions that state no owner.
    owner: str | None = None
    prefixes: dict[str, tuple[str, ...]] = field(default_factory=lambda: dict.fromkeys((*KINDS, "sql"), ()))
    ignored: list[Path] = field(default_factory=list)
    doubts: list[str] = field(default_factory=list)
    # Those that have definitions, relative to `path`.
    subfolders: set[str] = field(default_factory=set)

    @property
    def services(self) -> list[str]:
        """The services that the folder needs."""
        uses = {"registry": (self.schemas, "subjects"), "connect": (self.connectors, "connectors"), "sql": (self.sql, "sql")}
        return [service for service, (defined, kind) in uses.items() if defined or self.prefixes[kind]]

    @property
    def services_to_start(self) -> set[str]:
        """Connectors and SQL may register schemas that the folder does not have."""
        return {"registry", *self.services} if self.services else set()

    def covers(self, kind: str, name: str) -> bool:
        return name.startswith(self.prefixes[kind])


def read_folder(path: Path, values: Mapping[str, str], variable_files: Sequence[Path] = ()) -> Folder:
    """`values` override the variables of `variable_files`. Raises ApplyError with every problem that it found."""
    try:
        return _read_folder(path, values, variable_files)
    except ExplainedError as error:
        raise as_apply_error(error) from error.__cause__


def _read_folder(path: Path, values: Mapping[str, str], variable_files: Sequence[Path]) -> Folder:
    reader = _Reader(path)
    sections = reader.read_files({one.resolve() for one in variable_files})
    documents_by_file = {file: list(_documents(file)) for file in variable_files}
    given: dict[str, Node] = {}
    for documents in documents_by_file.values():
        for document in documents:
            given |= document.entries()
    declared: dict[str, Node] = {}
    for name, node in (entry for key, section in sections if key == "variables" for entry in section.entries().items()):
        add_entry(declared, name, node)
    folder = reader.define(sections, Variables(declared, given | {name: Node(value, "--var") for name, value in values.items()}))
    for file, documents in documents_by_file.items():
        if all(document.value is None for document in documents):
            folder.doubts.append(f"{file} is empty, so it overrides no variable")
    if any(folder.prefixes.values()):
        folder.doubts += missing_subfolders(path, _is_definition)
    if not any((folder.topics, folder.users, folder.roles, folder.acls, folder.quotas, folder.schemas, folder.connectors, folder.sql)):
        folder.doubts.append(f"{path} defines no resources, so delete its last ones with their own commands")
        if not sections:
            raise invalid(path, "the folder has no definitions", "`odradek export DIR` writes those of a cluster")
    return folder


class _Reader:
    def __init__(self, path: Path) -> None:
        self._path = path
        self._folder = Folder(path)
        self._plan = Plan()
        self._names: dict[str, dict[str, Node]] = {kind: {} for kind in KINDS}

    def read_files(self, variable_files: set[Path]) -> list[tuple[str, Node]]:
        """Return the top-level entries of all YAML documents."""
        files = list(islice(_files(self._path, 1, self._folder.doubts), FILES_MAX + 1))
        if len(files) > FILES_MAX:
            raise invalid(self._path, f"the folder has more than {FILES_MAX:,} files")
        sections: list[tuple[str, Node]] = []
        for file in files:
            if file.parent != self._path and _is_definition(file):
                self._folder.subfolders.add(file.parent.relative_to(self._path).as_posix())
            if not (_is_schema(file) or file.name.lower().endswith(_SKIPPED) or file.resolve() in variable_files):
                with self._plan.checking():
                    sections += self._read_file(file)
        for directory in dict.fromkeys(file.parent for file in files if _is_schema(file)):
            with self._plan.checking():
                for subject, found in read_schemas(directory).items():
                    if (first := self._folder.schemas.setdefault(subject, found)) is not found:
                        raise invalid(found[0], f"{subject} also has the schema {first[0]}", "remove one of them")
        self._plan.raise_problems()
        return sections

    def _read_file(self, file: Path) -> list[tuple[str, Node]]:
        folder, suffix = self._folder, file.suffix.lower()
        sections = []
        if suffix in (".yaml", ".yml"):
            for document in _documents(file):
                # As in Compose, keys that start with `x-` only hold anchors.
                anchors = [key for key in document.entries() if key.startswith("x-")]
                sections += [
                    entry
                    for entry in document.fields((*KINDS, "variables", "prefixes", "owner", *anchors)).items()
                    if entry[0] not in anchors
                ]
            folder.doubts += [f"{node.location}: `{key}` has no content" for key, node in sections if node.value is None]
            folder.doubts += [] if sections else [f"{file} is empty"]
        elif suffix == ".sql":
            folder.sql[file] = read_text(file, FILE_BYTES_MAX, "SQL script")
            folder.doubts += [] if _SQL_COMMENT.sub("", folder.sql[file]).replace(";", "").strip() else [f"{file} is empty"]
        elif suffix in (".avsc", ".proto") or (suffix == ".json" and SCHEMAS in file.relative_to(self._path).parts):
            raise invalid(file, f"a schema must be directly in a folder named {SCHEMAS}")
        elif _MISNAMED.search(file.name):
            folder.doubts.append(f"{file} is ignored because of its extension")
        elif not file.name.endswith(".schema.json"):
            folder.ignored.append(file)
        return sections

    def define(self, sections: list[tuple[str, Node]], variables: Variables) -> Folder:
        for key, section in sections:
            with self._plan.checking():
                if key == "prefixes":
                    self._add_prefixes(section, variables)
                elif key == "owner":
                    self._set_owner(variables.in_yaml(section))
                elif key != "variables":
                    self._add_resources(key, variables.in_yaml(section))
        for file, text in self._folder.sql.items():
            with self._plan.checking():
                self._folder.sql[file] = variables.in_sql(text, file)
        self._plan.raise_problems()
        return self._folder

    def _set_owner(self, node: Node) -> None:
        """It applies to the whole folder, which the author of a team's subfolder would not expect."""
        if Path(node.location.rpartition(":")[0]).parent != self._path:
            raise node.error("only a file directly in the folder can set `owner`", "state the owner of each connector and SQL file instead")
        if self._folder.owner is not None:
            raise node.error("the folder's `owner` is repeated")
        self._folder.owner = read_owner(node)

    def _add_prefixes(self, section: Node, variables: Variables) -> None:
        for kind, node in section.fields(self._folder.prefixes).items():
            # Only `*` selects every name, so that an empty variable cannot.
            self._folder.prefixes[kind] += tuple("" if one.value == "*" else _prefix(variables.in_yaml(one)) for one in node.elements())

    def _add_resources(self, kind: str, section: Node) -> None:
        for name, node in [("", one) for one in section.elements()] if kind in _LISTS else section.entries().items():
            with self._plan.checking():
                if kind not in _LISTS:
                    add_entry(self._names[kind], name, node)
                self._add_resource(kind, name, node)

    def _add_resource(self, kind: str, name: str, node: Node) -> None:
        folder = self._folder
        match kind:
            case "topics":
                folder.topics[name] = read_topic(node)
            case "users":
                folder.users[name] = read_user(name, node, self._path)
            case "roles":
                role = folder.roles[ROLE_PREFIX + name] = read_role(node)
                folder.acls |= {acl: node for prefix in role.prefixes for acl in team_acls(ROLE_PREFIX + name, prefix)}
            case "acls":
                folder.acls |= dict.fromkeys(read_acls(node), node)
            case "quotas":
                quota = read_quota(node)
                if (first := folder.quotas.setdefault(quota.entity, quota)) is not quota:
                    raise node.error("the quota is repeated", f"merge it with the one at {first.node.location}")
            case "connectors":
                folder.connectors[name] = read_connector(name, node, self._path)
            case "subjects":
                if name not in folder.schemas:
                    raise node.error(f"{name!r} has no file in {SCHEMAS}{did_you_mean(name, folder.schemas)}")
                level = node.fields(["compatibility"], required=["compatibility"])["compatibility"]
                folder.compatibility[name] = level.choice({one.value: one.value for one in CompatibilityLevel})


def _prefix(node: Node) -> str:
    if "*" in node.name():
        raise node.error("a prefix is not a pattern", 'remove the *, or write "*" alone for every name')
    return node.text()


def _documents(file: Path) -> list[Node]:
    return parse_documents(read_text(file, FILE_BYTES_MAX, "YAML file"), file)


def _is_definition(file: PurePath) -> bool:
    return not file.name.lower().endswith(_SKIPPED) and (file.suffix.lower() in (".yaml", ".yml", ".sql") or _is_schema(file))


def _is_schema(file: PurePath) -> bool:
    return file.parent.name.lower() == SCHEMAS and file.suffix.lower() in TYPE_BY_ENDING


def _files(directory: Path, depth: int, doubts: list[str]) -> Iterator[Path]:
    """Git stores no empty folders, so one is a doubt: it is what a submodule leaves that was not checked out."""
    if depth > FOLDER_DEPTH_MAX:
        raise invalid(directory, f"folders are nested more than {FOLDER_DEPTH_MAX} levels deep")
    try:
        entries = list(directory.iterdir())
        if depth > 1 and all(entry.name == ".git" for entry in entries):
            doubts.append(f"{directory} is an empty folder")
        for path in sorted(entry for entry in entries if not entry.name.startswith(".")):
            if is_directory(path):
                yield from _files(path, depth + 1, doubts)
            elif is_regular_file(path):
                yield path
            else:
                raise invalid(path, "this is a broken link or not a regular file")
    except OSError as error:
        raise invalid(directory, f"cannot read the folder: {error.strerror}") from error
