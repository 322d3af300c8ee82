"""Selects the earlier versions against which a new schema is checked, and formats the incompatibility messages."""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import Final

from odradek.registry.core.contracts import Metadata
from odradek.registry.core.schema_version import AVRO, Content, SchemaVersion
from odradek.registry.core.subject_config import SubjectConfig
from odradek.schema.compatibility import CompatibilityLevel, compared_versions
from odradek.schema.json_schema.unchecked import unchecked_changes
from odradek.schema.parsed_schema import Difference

OLD_SCHEMA_LENGTH_MAX: Final = 10 * 1024
UNCHECKED_PATHS_LENGTH_MAX: Final = 1_000


def compared_with(versions: Sequence[SchemaVersion], content: Content, config: SubjectConfig) -> Sequence[SchemaVersion]:
    """The live versions that the subject's compatibility level covers, newest first."""
    return compared_versions(level_of(config), in_same_group(versions, content, config))


def in_same_group(versions: Sequence[SchemaVersion], content: Content, config: SubjectConfig) -> Sequence[SchemaVersion]:
    """The versions in the compatibility group of `content`, or all if the subject has no groups."""
    group = config.compatibility_group
    if not group:
        return versions
    wanted = _property(content.metadata, group)
    return [one for one in versions if _property(one.content.metadata, group) == wanted]


def unchecked_paths(versions: Sequence[SchemaVersion], content: Content, config: SubjectConfig) -> str:
    """List what a JSON Schema changes since the previous version without a compatibility check. Empty if there is nothing."""
    compared = compared_with(versions, content, config)
    if compared and compared[0].content.schema_type == content.schema_type == "JSON":
        # Another registry may have stored text that only its own parser accepts.
        with suppress(ValueError, RecursionError):
            changes = unchecked_changes(json.loads(compared[0].content.schema), json.loads(content.schema))
            return " ".join(sorted(changes))[:UNCHECKED_PATHS_LENGTH_MAX]
    return ""


def level_of(config: SubjectConfig) -> CompatibilityLevel:
    """The compatibility level of an effective configuration, which always has one."""
    return CompatibilityLevel(config.compatibility_level or CompatibilityLevel.BACKWARD)


def _property(metadata: Metadata | None, name: str) -> str | None:
    return None if metadata is None else metadata.properties.get(name)


def told(schema_type: str, differences: Iterable[Difference]) -> list[str]:
    """Format differences as Confluent's registry does, because programs parse the error type and the path."""
    if schema_type == AVRO:
        return [f"{{errorType:'{one.kind}', description:'{one.explanation}', additionalInfo:'{one.path}'}}" for one in differences]
    return [f'{{errorType:"{one.kind}", description:"{one.explanation} at path \'{one.path}\'"}}' for one in differences]


def messages_for(old: SchemaVersion, differences: Sequence[Difference], config: SubjectConfig) -> list[str]:
    """Describe the incompatibilities with an earlier version, and identify that version."""
    text = old.content.schema
    text = text if len(text) <= OLD_SCHEMA_LENGTH_MAX else f"{text[:OLD_SCHEMA_LENGTH_MAX]}..."
    validates = str(bool(config.validate_fields)).lower()
    return [
        *told(old.content.schema_type, differences),
        f"{{oldSchemaVersion: {old.version}}}",
        f"{{oldSchema: '{text}'}}",
        f"{{validateFields: '{validates}', compatibility: '{config.compatibility_level}'}}",
    ]
