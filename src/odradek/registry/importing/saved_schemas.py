"""A common representation of exported schemas, independent of the file format.

A version's ID is the one that records refer to. It is None if the format has no ID that another registry could keep.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

from odradek.base.json_value import JsonObject
from odradek.registry.core.schema_version import SchemaVersion
from odradek.registry.core.state import State
from odradek.registry.core.topic_records import UnreadableRecord

# No real registry has more versions than this.
VERSIONS_MAX: Final = 1_000_000


@dataclass(frozen=True, slots=True, kw_only=True)
class SavedVersion:
    """`body` is the registration request: `schema` and any other exported fields."""

    subject: str
    version: int
    id: int | None
    body: JsonObject
    is_deleted: bool = False

    @property
    def references(self) -> list[tuple[str, int]]:
        """The subject and version of each reference."""
        found = self.body.get("references")
        rows = found if isinstance(found, list) else []
        return [(str(one.get("subject")), int(str(one.get("version")))) for one in rows if isinstance(one, dict)]


@dataclass(frozen=True, slots=True)
class SavedSchemas:
    """`configs` holds the configuration of each subject, and the global one under None. `skipped` explains what was omitted."""

    versions: list[SavedVersion]
    configs: Mapping[str | None, JsonObject] = field(default_factory=dict)
    skipped: list[str] = field(default_factory=list)


def schemas_in_records(records: Iterable[tuple[bytes, bytes | None]]) -> SavedSchemas:
    """Replay the records of a schemas topic, as a registry does, and return the resulting schemas."""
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
