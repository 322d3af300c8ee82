"""Lists every reason why a registry would reject a schema as the next version of a subject.

The registry makes the decision, so that its settings and rules apply. It reports only the first incompatible version, so this module
compares the earlier versions locally.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from odradek.schema.compatibility import CompatibilityLevel, Incompatibility, incompatibilities
from odradek.schema.formats import under_policy
from odradek.serde.errors import SubjectError
from odradek.serde.registered_schema import Refusal, Schema
from odradek.serde.registry_client import RegistryClient, registry_path
from odradek.serde.subjects.versions import earlier_schemas, parsed, settings_of_subject

# The registry's `error_code` for an invalid schema and for an unknown subject.
INVALID_SCHEMA: Final = 42201
NO_SUBJECT: Final = 40401


@dataclass(frozen=True, slots=True, kw_only=True)
class Reason:
    """One reason for a rejection. `version` is the incompatible version, and `reader` is the schema that cannot read the other: `new` or
    `old`.
    """

    kind: str
    explanation: str
    version: int | None = None
    reader: str | None = None
    path: str | None = None

    def __str__(self) -> str:
        if self.version is None:
            return f"{self.explanation} [{self.kind}]"
        side = f"cannot read version {self.version}" if self.reader == "new" else f"version {self.version} cannot read it"
        return f"{side}: {self.path}: {self.explanation} [{self.kind}]"


def refusal_reasons(registry: RegistryClient, subject: str, schema: Schema, name: str) -> list[Reason]:
    """Return the reasons why the registry would reject a schema, if any. `name` identifies its source in messages.

    Raises:
        SubjectError: the registry's compatibility check fails with an error.
    """
    if registered_version(registry, subject, schema) is not None:
        # The schema is already registered and keeps its version.
        return []
    reasons = list(_mode_reasons(registry, subject))
    answer = registry.ask("POST", registry_path("compatibility", "subjects", subject, "versions") + "?verbose=true", schema.as_json())
    if isinstance(answer, Refusal):
        if answer.code == NO_SUBJECT:
            return reasons
        if answer.code != INVALID_SCHEMA:
            raise SubjectError(f"the registry cannot check {name}: {answer}")
        return [*reasons, Reason(kind="INVALID_SCHEMA", explanation=answer.message)]
    if answer["is_compatible"]:
        return reasons
    said = [Reason(kind="REFUSED", explanation=str(one)) for one in answer.get("messages") or ["the registry gives no reason"]]
    return [*reasons, *(_every_reason(registry, subject, schema, name) or said)]


def registered_version(registry: RegistryClient, subject: str, schema: Schema) -> int | None:
    """Return the version under which the schema is already registered in the subject, or None."""
    answer = registry.ask("POST", registry_path("subjects", subject), schema.as_json())
    return None if isinstance(answer, Refusal) else int(answer["version"])


def _mode_reasons(registry: RegistryClient, subject: str) -> Iterator[Reason]:
    answer = registry.ask("GET", registry_path("mode", subject) + "?defaultToGlobal=true")
    # Not every registry has modes.
    mode = "" if isinstance(answer, Refusal) else answer["mode"]
    if "READONLY" in mode:
        yield Reason(kind="READ_ONLY", explanation=f"{subject} accepts no new versions: its mode is {mode}")
    elif mode == "IMPORT":
        yield Reason(kind="IMPORT", explanation=f"{subject} accepts only schemas with ids: its mode is IMPORT")


def _every_reason(registry: RegistryClient, subject: str, schema: Schema, name: str) -> list[Reason]:
    level, policy = settings_of_subject(registry, subject)
    try:
        new = under_policy(parsed(registry, schema, name), policy)
    except SubjectError as invalid:
        return [Reason(kind="INVALID_SCHEMA", explanation=str(invalid))]
    earlier = earlier_schemas(registry, subject, policy)
    return [reason for one in incompatibilities(new, earlier, CompatibilityLevel(level)) for reason in reasons_of(one)]


def reasons_of(found: Incompatibility) -> Iterator[Reason]:
    """Yield one reason per difference between the new schema and an earlier version."""
    for reader, differences in (("new", found.new_cannot_read), ("old", found.old_cannot_read)):
        for one in differences:
            yield Reason(kind=one.kind, explanation=one.explanation, version=found.version, reader=reader, path=one.path)
