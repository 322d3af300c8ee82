"""The requests and responses of the routes under /definitions. A client imports them without the engine."""

from __future__ import annotations

from typing import Literal

from msgspec import Struct

from odradek.serde.registered_schema import Schema


class Folder(Struct, forbid_unknown_fields=True):
    """When the steps run, `topics` will have these partition counts and `configs`, and the `truncated` ones will have lost records."""

    files: dict[str, str]
    prefixes: list[str] = []
    prune: bool = False
    topics: dict[str, int] = {}
    configs: dict[str, dict[str, str]] = {}
    truncated: list[str] = []
    schemas: dict[str, Schema] = {}


class Step(Struct):
    action: Literal["create", "update", "delete"]
    kind: str
    name: str
    settings: dict[str, str] = {}
    statements: list[str] = []
    costs: list[str] = []
    loses_records: bool = False
    deleted_topic: str | None = None


class Footprint(Struct):
    """The topics that SQL manages, and for each topic the definitions that need it."""

    internal_prefix: str
    owned: set[str]
    readers: dict[str, list[str]]
    # Two subsets of `owned`: what queries write, and what the plan deletes.
    sinks: set[str]
    deleted: set[str]

    def owns(self, topic: str) -> bool:
        return topic in self.owned or topic.startswith(self.internal_prefix)


class FolderPlan(Struct):
    """A problem is a message, its hint, and whether a statement is invalid. The footprint is that after the steps."""

    steps: list[Step]
    problems: list[tuple[str, str | None, bool]]
    notes: list[str]
    footprint: Footprint


class Export(Struct):
    files: dict[str, str]
    footprint: Footprint
    notes: list[str]
