"""Resolves type names in a file and its imports.

A name without a leading dot is looked up from the innermost message outwards. Every name that protoc resolves is resolved here too. protoc
fails if only the first part of a name matches in an inner scope; this module continues outwards, like Confluent's registry. A file sees its
imports and their public imports.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import TypeVar

from odradek.schema.protobuf.elements import Enum, Field, File, Message

OWN_PATH = ""


@dataclass(frozen=True, slots=True)
class Declaration:
    """A message or an enum; `path` is that of its file, and empty for the schema's own."""

    full_name: str
    element: Message | Enum
    path: str


@dataclass(frozen=True, slots=True)
class Extension:
    """A field that was added to the message `extendee`. `scope` is the full name of the message or package that it was declared in."""

    full_name: str
    extendee: str
    field: Field
    path: str
    scope: str


class Names:
    """The names that are visible in one file."""

    def __init__(self, path: str, files: Mapping[str, File], library: Library) -> None:
        """`files` are the file at `path` and those that it sees."""
        self._path = path
        self._files = files
        self._library = library
        self._types: dict[str, Declaration] = {}
        for seen_path, file in files.items():
            self._declare(file, file.package, seen_path)

    def _declare(self, place: File | Message, scope: str, path: str) -> None:
        for enum in place.enums:
            self._types.setdefault(joined(scope, enum.name), Declaration(joined(scope, enum.name), enum, path))
        for message in messages_inside(place):
            full_name = joined(scope, message.name)
            self._types.setdefault(full_name, Declaration(full_name, message, path))
            self._declare(message, full_name, path)

    def type_called(self, full_name: str) -> Declaration | None:
        """Looks up a type by its full name without the leading dot."""
        return self._types.get(full_name)

    def find(self, name: str, scope: str) -> Declaration | None:
        """The type that `name` means inside `scope`, the full name of a message or a package."""
        return _found(name, scope, self._types)

    def find_extension(self, name: str, scope: str) -> Extension | None:
        """The extension that `name` means inside `scope`."""
        return _found(name, scope, self.extensions)

    @cached_property
    def extensions(self) -> Mapping[str, Extension]:
        """The visible extensions by full name. Each extendee is resolved in the declaring file, and need not be visible in this one."""
        return {
            each.full_name: each
            for path in self._files
            for each in (self if path == self._path else self._library.names_in(path))._own_extensions()
        }

    def _own_extensions(self) -> Iterator[Extension]:
        file = self._files[self._path]
        waiting: list[tuple[File | Message, str]] = [(file, file.package)]
        while waiting:
            place, scope = waiting.pop()
            waiting += [(message, joined(scope, message.name)) for message in messages_inside(place)]
            for extend in place.extends:
                extendee = self.find(extend.type, scope)
                if extendee is not None:
                    for field in (*extend.fields, *extend.groups):
                        yield Extension(joined(scope, field.name), extendee.full_name, field, self._path, scope)


_Found = TypeVar("_Found")


def _found(name: str, scope: str, by_full_name: Mapping[str, _Found]) -> _Found | None:
    if name.startswith("."):
        return by_full_name.get(name[1:])
    while True:
        found = by_full_name.get(joined(scope, name))
        if found is not None or not scope:
            return found
        scope = scope.rpartition(".")[0]


class Library:
    """The main file and all importable files, which are parsed on demand."""

    def __init__(self, read: Callable[[str], File | None]) -> None:
        """`read` gives the file of an import path, or None if there is none."""
        self._read = read
        self._files: dict[str, File | None] = {}
        self._names: dict[str, Names] = {}

    def put(self, path: str, file: File) -> None:
        """Sets or replaces the file at `path`."""
        self._files[path] = file
        self._names.pop(path, None)

    def with_own_file(self, file: File) -> Library:
        """The same imports for another file."""
        library = Library(self.file)
        library.put(OWN_PATH, file)
        return library

    def file(self, path: str) -> File | None:
        if path not in self._files:
            # Reading a descriptor loads its imports. A descriptor that imports itself sees an empty file.
            self._files[path] = None
            self._files[path] = self._read(path)
        return self._files[path]

    def names_in(self, path: str) -> Names:
        """The names that are visible in the file at `path`."""
        if path not in self._names:
            self._names[path] = Names(path, {path: self.file(path) or File(), **dict(self._seen_from(path))}, self)
        return self._names[path]

    def _seen_from(self, path: str) -> Iterator[tuple[str, File]]:
        """The file's imports, and their transitive public imports."""
        file = self.file(path)
        waiting = [each.path for each in file.imports] if file else []
        visited = {path}
        while waiting:
            imported_path = waiting.pop()
            if imported_path in visited:
                continue
            visited.add(imported_path)
            imported = self.file(imported_path)
            if imported is not None:
                yield imported_path, imported
                waiting += [each.path for each in imported.imports if each.kind == "public"]


def joined(scope: str, name: str) -> str:
    return f"{scope}.{name}" if scope else name


def messages_inside(place: File | Message) -> Iterator[Message]:
    """The messages declared in a file or message, including groups."""
    yield from place.messages
    if isinstance(place, Message):
        yield from (field.body for field, _ in place.all_fields() if field.body is not None)
    for extend in place.extends:
        yield from (group.body for group in extend.groups if group.body is not None)
