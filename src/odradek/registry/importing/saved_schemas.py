"""Schemas out of a registry in one form, whichever file they come from.

A version has the id under which records name it; None where the form has none that another registry could keep.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

from odradek.base.json_value import JsonObject
from odradek.registry.core.schema_version import SchemaVersion
from odradek.registry.core.state import State
from odradek.registry.core.topic_records import UnreadableRecord

# So many versions are no mistake any more.
VERSIONS_MAX: Final = 1_000_000


@dataclass(frozen=True, slots=True, kw_only=True)
class SavedVersion:
    """`body` is what registers it: `schema`, and what else its registry has said of it."""

    subject: str
    version: int
    id: int | None
    body: JsonObject
    is_deleted: bool = False

    @property
    def references(self) -> list[tuple[str, int]]:
        """Subject and version of what it refers to."""
        found = self.body.get("references")
        rows = found if isinstance(found, list) else []
        return [(str(one.get("subject")), int(str(one.get("version")))) for one in rows if isinstance(one, dict)]


@dataclass(frozen=True, slots=True)
class SavedSchemas:
    """`configs` are the settings of subjects; None is what holds for those without any. `skipped` says what was left out."""

    versions: list[SavedVersion]
    configs: Mapping[str | None, JsonObject] = field(default_factory=dict)
    skipped: list[str] = field(default_factory=list)


def schemas_in_records(records: Iterable[tuple[bytes, bytes | None]]) -> SavedSchemas:
    """What the records of a topic of schemas come to, as a registry reads them."""
    state, skipped = State(), []
    for key, value in records:
        try:
            state.replay(key, value)
        except UnreadableRecord as error:
            skipped.append(f"{key.decode(errors='replace')}: {error}")
    versions = [saved(one) for subject in sorted(state.subjects()) for one in state.versions(subject, deleted=True)]
    return SavedSchemas(versions, {subject: config.json() for subject, config in state.configs.items()}, skipped)


def saved(version: SchemaVersion) -> SavedVersion:
    body: JsonObject = {"schemaType": version.content.schema_type, **version.content.json(), "schema": version.content.schema}
    return SavedVersion(subject=version.subject, version=version.version, id=version.id, body=body, is_deleted=version.is_deleted)
